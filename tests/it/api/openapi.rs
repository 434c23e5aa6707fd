//! Comparison of `docs/openapi.json` with the responses of a real node.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::api::{
    client::{HttpResponse, send},
    node::SingleNode,
    users::with_users,
};

/// The methods that the description distinguishes.
const METHODS: [&str; 4] = ["get", "put", "post", "delete"];

/// Requests with their expected status, in an order in which they work: request line, header, body.
const REQUESTS: [(&str, &str, &str, u16); 47] = [
    ("PUT /v1/kv/a%2Fb", "", "value", 200),
    ("PUT /v1/kv/%FF", "if-none-match: *", "\0", 200),
    ("PUT /v1/kv/%FF", "if-none-match: *", "", 412),
    ("PUT /v1/kv/a", "if-match: 1.5", "", 400),
    ("PUT /v1/kv/a", "sisyphus-client-id: 7", "", 400),
    ("GET /v1/kv/a%2Fb", "", "", 200),
    ("GET /v1/kv/a%2Fb?stale=true", "", "", 200),
    ("GET /v1/kv/a%2Fb?revision=x", "", "", 400),
    ("GET /v1/kv/other", "", "", 404),
    ("GET /v1/kv", "", "", 200),
    ("GET /v1/kv?prefix=a&limit=1&stale=true", "", "", 200),
    ("GET /v1/kv?limit=-1", "", "", 400),
    ("DELETE /v1/kv/a%2Fb", "if-match: \"1\"", "", 412),
    ("DELETE /v1/kv/a%2Fb", "", "", 200),
    ("DELETE /v1/kv/a%2Fb", "", "", 404),
    ("GET /put?key=a&val=1", "", "", 200),
    ("POST /put?key=a", "", "", 400),
    ("GET /get?key=a", "", "", 200),
    ("POST /get?key=b", "", "", 404),
    ("GET /delete?key=a", "", "", 200),
    ("POST /delete?key=a", "", "", 404),
    ("GET /livez", "", "", 200),
    ("GET /readyz", "", "", 200),
    ("GET /livez/serializable_read", "", "", 200),
    ("GET /readyz/linearizable_read?verbose", "", "", 200),
    ("GET /readyz/other", "", "", 404),
    ("GET /startupz", "", "", 200),
    ("GET /metrics", "", "", 200),
    ("GET /health", "", "", 200),
    ("GET /version", "", "", 200),
    ("GET /ui", "", "", 200),
    ("GET /v1/status", "", "", 200),
    ("GET /v1/health", "", "", 200),
    ("GET /v1/config", "", "", 200),
    ("GET /v1/events?limit=5", "", "", 200),
    ("GET /v1/prefixes", "", "", 200),
    ("GET /v1/members/1/health", "", "", 200),
    ("GET /v1/members/1/events", "", "", 200),
    ("GET /v1/members/1/charts", "", "", 200),
    ("GET /v1/members/1/config", "", "", 200),
    ("GET /v1/members/1/traffic", "", "", 200),
    ("GET /v1/members/1/clients", "", "", 200),
    ("GET /v1/members/1/status", "", "", 200),
    ("GET /v1/members/1/metrics", "", "", 200),
    ("GET /v1/members/9/status", "", "", 404),
    ("POST /v3/cluster/member/list", "", "{}", 200),
    ("POST /v3/auth/authenticate", "", "{\"name\":\"x\"}", 400),
];

/// The description of the HTTP API.
struct Description(Value);

impl Description {
    fn read() -> Description {
        let text = include_str!("../../../docs/openapi.json");
        Description(serde_json::from_str(text).expect("the file is JSON"))
    }

    fn paths(&self) -> &Map<String, Value> {
        self.0["paths"].as_object().expect("paths by name")
    }

    /// Returns the operation of a request line, with its path and method.
    fn operation(&self, line: &str) -> (String, &Value) {
        let (method, target) = line.split_once(' ').unwrap();
        let path = target.split('?').next().unwrap_or_default();
        let is_equal =
            |(described, given): (&str, &str)| described == given || described.starts_with('{');
        let found = self.paths().keys().find(|described| {
            let parts = described.split('/').zip(path.split('/'));
            described.split('/').count() == path.split('/').count() && parts.clone().all(is_equal)
        });
        let found = found.unwrap_or_else(|| panic!("{path} is not described"));
        let method = method.to_lowercase();
        (format!("{method} {found}"), &self.paths()[found][&method])
    }

    /// Follows a reference.
    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(place) => self
                .0
                .pointer(&place[1..])
                .unwrap_or_else(|| panic!("{place} is missing")),
            None => value,
        }
    }

    /// Panics if a response differs from its description.
    fn check(&self, line: &str, response: &HttpResponse) {
        let (name, operation) = self.operation(line);
        let described = &operation["responses"][response.status.to_string()];
        assert!(
            described.is_object(),
            "{name}: the status {} is not described",
            response.status
        );
        let described = self.resolve(described);
        for header in response
            .headers
            .keys()
            .filter(|name| name.starts_with("sisyphus") || *name == "etag")
        {
            let mut headers = described["headers"].as_object().into_iter().flatten();
            let is_described = headers.any(|(name, _)| name.eq_ignore_ascii_case(header));
            assert!(
                is_described,
                "{name}, {}: the header {header} is not described",
                response.status
            );
        }
        let content = described["content"]
            .as_object()
            .expect("every response has a body");
        let format = response.header("content-type");
        let content = content
            .get(format)
            .unwrap_or_else(|| panic!("{name}: the format {format} is not described"));
        let place = format!("{name}, {}", response.status);
        match format {
            "application/json" => self.check_value(&content["schema"], &response.json(), &place),
            "application/x-ndjson" => {
                for line in response.text().lines() {
                    let value = serde_json::from_str(line).expect("each line is JSON");
                    self.check_value(&content["schema"], &value, &place);
                }
            }
            _ => assert_eq!(content["schema"]["type"], "string", "{place}"),
        }
    }

    /// Panics if a value differs from its schema. A field that is not described is an error as well, unless the schema
    /// permits further ones.
    fn check_value(&self, schema: &Value, value: &Value, place: &str) {
        let schema = self.resolve(schema);
        if let Some(allowed) = schema["enum"].as_array() {
            assert!(
                allowed.contains(value),
                "{place}: {value} is none of {allowed:?}"
            );
        }
        let types = match &schema["type"] {
            Value::Array(types) => types.clone(),
            one => vec![one.clone()],
        };
        let is = |name: &str| match name {
            "object" => value.is_object(),
            "array" => value.is_array(),
            "string" => value.is_string(),
            "integer" => value.is_u64(),
            "boolean" => value.is_boolean(),
            "null" => value.is_null(),
            other => panic!("{place}: unknown type {other:?}"),
        };
        assert!(
            types.iter().any(|name| is(name.as_str().unwrap_or("none"))),
            "{place}: {value} is not {types:?}"
        );
        for item in value.as_array().into_iter().flatten() {
            self.check_value(&schema["items"], item, &format!("{place}[]"));
        }
        let Some(fields) = value.as_object() else {
            return;
        };
        for required in schema["required"].as_array().into_iter().flatten() {
            assert!(
                fields.contains_key(required.as_str().unwrap()),
                "{place}: {required} is missing"
            );
        }
        for (name, field) in fields {
            let place = format!("{place}.{name}");
            match (&schema["properties"][name], &schema["additionalProperties"]) {
                (Value::Null, Value::Bool(true)) => {}
                (Value::Null, Value::Null) => panic!("{place} is not described"),
                (Value::Null, further) => self.check_value(further, field, &place),
                (described, _) => self.check_value(described, field, &place),
            }
        }
    }
}

/// Sends a request with at most one header.
async fn exchange(node: &SingleNode, line: &str, header: &str, body: &str) -> HttpResponse {
    let headers = [header];
    let headers = if header.is_empty() { &[][..] } else { &headers };
    send(node.addresses.client, line, headers, body.as_bytes()).await
}

#[tokio::test]
async fn the_description_of_the_api_matches_the_responses() {
    let node = SingleNode::start().await;
    let description = Description::read();
    let version = &description.0["info"]["version"];
    assert_eq!(
        version,
        env!("CARGO_PKG_VERSION"),
        "docs/openapi.json names the release"
    );
    let mut tried = BTreeSet::new();
    for (line, header, body, status) in REQUESTS {
        let response = exchange(&node, line, header, body).await;
        assert_eq!(response.status, status, "{line}: {response:?}");
        description.check(line, &response);
        tried.insert(description.operation(line).0);
    }
    let too_large = "x".repeat(65 << 10);
    let response = exchange(&node, "PUT /v1/kv/a", "", &too_large).await;
    description.check("PUT /v1/kv/a", &response);
    for (path, methods) in description.paths() {
        let methods = methods
            .as_object()
            .unwrap()
            .keys()
            .filter(|name| METHODS.contains(&name.as_str()));
        for method in methods {
            assert!(
                tried.contains(&format!("{method} {path}")),
                "no request tries {method} {path}"
            );
        }
    }
}

#[tokio::test]
async fn the_description_of_the_api_has_all_methods() {
    let node = SingleNode::start().await;
    for (path, described) in Description::read().paths() {
        let target = path.replace("{id}", "1").replace("{key}", "a");
        for method in METHODS {
            let line = format!("{} {target}", method.to_uppercase());
            let response = exchange(&node, &line, "", "{}").await;
            let is_supported = ![405, 501].contains(&response.status);
            // The simple routes accept every method; the description has those that clients use.
            let is_described = described[method].is_object()
                || ["/put", "/get", "/delete"].contains(&path.as_str());
            assert_eq!(is_supported, is_described, "{line}: {response:?}");
        }
    }
}

#[tokio::test]
async fn the_description_of_the_api_says_which_requests_need_a_user() {
    let node = with_users().await;
    let description = Description::read();
    // Some invalid requests are refused before the login.
    for (line, _, body, _) in REQUESTS.iter().filter(|(.., status)| *status != 400) {
        let response = exchange(&node, line, "", body).await;
        let (name, operation) = description.operation(line);
        // Without `security`, the operation has that of the whole API.
        let is_open = operation["security"].is_array();
        assert_eq!(response.status == 401, !is_open, "{name}: {response:?}");
        if !is_open {
            description.check(line, &response);
        }
    }
    let line = "POST /v3/auth/authenticate";
    let login = exchange(&node, line, "", "{\"name\":\"root\",\"password\":\"pw\"}").await;
    assert_eq!(login.status, 200, "{login:?}");
    description.check(line, &login);
    // Joe's password, but no permission.
    let denied = exchange(&node, "GET /v1/config", "authorization: Basic am9lOnB3", "").await;
    assert_eq!(denied.status, 403, "{denied:?}");
    description.check("GET /v1/config", &denied);
}
