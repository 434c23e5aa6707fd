//! Limits that are lower than the stored data.

use super::{Place, Site, http};
use crate::{
    etcd::migration::run,
    etcd_snapshots::restore,
    resp::client::Redis,
    support::{free_addresses, needs},
};

#[test]
fn stored_keys_are_restored_read_and_deleted_whatever_the_limits_are() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("lowered-limits");
    let a = Place::new("a");
    let keys = ["a", "b", "c"].map(|letter| letter.repeat(200));
    let value = "v".repeat(100_000);
    let first = site.start(&format!("etcd {}", a.flags("http")));
    for key in &keys {
        site.insist(&a.client, &format!("put {key} {value}"));
    }
    site.insist(&a.client, "snapshot save snapshot.db");
    drop(first);
    run(&mut restore(
        &site.0.join("snapshot.db"),
        &site.0.join("restored"),
    ));

    for dir in ["a.etcd", "restored"] {
        let redis = &free_addresses(1)[0];
        let _process = site.start(&format!(
            "etcd {} --data-dir={dir} --max-request-bytes=1000 --limit key_bytes_max=100 --listen-resp={redis}",
            a.flags("http")
        ));
        let [first, second, third] = &keys;
        assert!(
            site.insist(&a.client, &format!("get {first}"))
                .contains(&value)
        );
        let error = site
            .etcdctl(&a.client, &format!("put {first} v"))
            .unwrap_err();
        assert!(error.contains("limits.key_bytes_max"), "{error}");
        assert_eq!(site.insist(&a.client, &format!("del {first}")), "1\n");

        let over_http = |method| http(&a.client, &format!("{method} /v1/kv/{second}"), &a.client);
        assert_eq!(over_http("GET"), (200, value.clone()));
        assert_eq!(over_http("DELETE").0 / 100, 2);

        let mut redis = Redis::connect(redis);
        assert!(redis.succeed(&format!("GET|{third}")).contains(&value));
        redis.expect(&format!("SET|{third}|v"), "-ERR a key has 1 to 100 bytes");
        assert_eq!(redis.number(&format!("DEL|{third}")), 1);
        assert_eq!(redis.number("DBSIZE"), 0);
    }
}
