//! The rule that `docs/openapi.json` has all routes of the HTTP API. `tests/it/api` compares the rest of it with a real node.

use std::collections::BTreeSet;

use crate::{root, sources};

#[test]
fn every_http_route_is_described() {
    let text = std::fs::read_to_string(root().join("docs/openapi.json")).unwrap();
    let description: serde_json::Value = serde_json::from_str(&text).unwrap();
    let described = description["paths"].as_object().unwrap().keys().cloned();
    // The methods of etcd's JSON API share one route; the description has some of them.
    let described = described.filter(|path| !path.starts_with("/v3/"));
    let mut routes = BTreeSet::new();
    for text in sources(&["src/server"]).values() {
        for rest in text.split(".route(").skip(1) {
            let path = rest.split('"').nth(1).expect("a path follows");
            routes.insert(path.trim_end_matches('/').replace("{*", "{"));
        }
    }
    assert!(routes.remove("/v3/{method}"), "{routes:?}");
    assert_eq!(routes, described.collect::<BTreeSet<_>>());
}
