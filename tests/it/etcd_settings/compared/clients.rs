//! Experiments about requests, users, history and the log.

use std::{fs, thread::sleep, time::Duration};

use serde_json::Value;

use crate::{
    etcd_settings::{Place, Site, wait_for},
    support::free_addresses,
};

/// Returns the arguments of curl for a method of the JSON API. The body has no spaces.
pub fn call(place: &Place, method: &str, body: &str) -> String {
    format!("--data {body} http://{}/v3/{method}", place.client)
}

pub fn requests_are_limited(site: &Site) {
    let a = Place::new("a");
    let _process = site.serve(&a, "--max-txn-ops=2 --max-request-bytes=1000");
    site.insist(&a.client, &format!("put key {}", "v".repeat(900)));
    let error = site.etcdctl(&a.client, &format!("put key {}", "v".repeat(1_001)));
    assert!(
        error
            .unwrap_err()
            .ends_with("Error: etcdserver: request is too large\n")
    );
    for (reads, expected) in [(2, " 200"), (3, "too many operations in txn request")] {
        let reads = vec![r#"{"request_range":{"key":"YQ=="}}"#; reads].join(",");
        site.await_response(
            &call(&a, "kv/txn", &format!(r#"{{"success":[{reads}]}}"#)),
            expected,
        );
    }
}

pub fn http_is_restricted(site: &Site) {
    let a = Place::new("a");
    let _process = site.serve(&a, "--host-whitelist=good --enable-grpc-gateway=false");
    for (host, path, status) in [
        ("good", "health", " 200"),
        ("bad", "health", " 421"),
        ("good", "v3/kv/range", " 404"),
    ] {
        site.await_response(
            &format!("--header Host:{host} http://{}/{path}", a.client),
            status,
        );
    }
}

pub fn http_has_a_port_of_its_own(site: &Site) {
    let a = Place::new("a");
    let http = Place {
        client: free_addresses(1).remove(0),
        ..a.clone()
    };
    let _process = site.serve(
        &a,
        &format!("--listen-client-http-urls=http://{}", http.client),
    );
    site.insist(&a.client, "put a value");
    site.await_response(&call(&http, "kv/range", r#"{"key":"YQ=="}"#), "dmFsdWU=");
    assert!(
        site.etcdctl(&http.client, "--command-timeout=1s get a")
            .is_err()
    );
}

/// Creates the user `root`, and requires a login.
pub fn enable_users(site: &Site, url: &str, options: &str) {
    for command in [
        "user add root:secret",
        "role add root",
        "user grant-role root root",
        "auth enable",
    ] {
        site.insist(url, &format!("{options} {command}"));
    }
}

fn log_in(site: &Site, place: &Place) -> String {
    let login = call(
        place,
        "auth/authenticate",
        r#"{"name":"root","password":"secret"}"#,
    );
    let response = site.await_response(&login, " 200");
    let response: Value = serde_json::from_str(response.trim_end_matches("200")).unwrap();
    response["token"].as_str().unwrap().to_owned()
}

pub fn a_token_has_the_chosen_kind(site: &Site) {
    let a = Place::new("a");
    site.write("key", &"k".repeat(32));
    let _process = site.serve(
        &a,
        "--auth-token=jwt,sign-method=HS256,priv-key=key --bcrypt-cost=5",
    );
    enable_users(site, &a.client, "");
    let token = log_in(site, &a);
    assert!(
        token.starts_with("eyJ") && token.split('.').count() == 3,
        "{token}"
    );
    site.insist(&a.client, "--user=root:secret auth disable");
    wait_for("the hash in a snapshot", || {
        site.etcdctl(&a.client, "snapshot save db")?;
        let snapshot = fs::read(site.0.join("db")).unwrap();
        let has_cost = snapshot.windows(4).any(|bytes| bytes == b"$05$");
        has_cost.then_some(()).ok_or_else(String::new)
    });
}

pub fn an_unused_token_expires(site: &Site) {
    let a = Place::new("a");
    let _process = site.serve(&a, "--auth-token-ttl=2 --bcrypt-cost=4");
    enable_users(site, &a.client, "");
    let read = |token: &str| {
        let range = call(&a, "kv/range", r#"{"key":"YQ=="}"#);
        site.curl(&format!("--header Authorization:{token} {range}"))
            .unwrap()
    };
    let token = wait_for("a valid token", || {
        let token = log_in(site, &a);
        let response = read(&token);
        response.ends_with(" 200").then_some(token).ok_or(response)
    });
    wait_for("its end", || {
        // Each use renews it.
        sleep(Duration::from_secs(4));
        let response = read(&token);
        response
            .contains("invalid auth token")
            .then_some(())
            .ok_or(response)
    });
}

pub fn an_idle_watch_gets_progress(site: &Site) {
    let a = Place::new("a");
    let _process = site.serve(&a, "--experimental-watch-progress-notify-interval=200ms");
    site.insist(&a.client, "put key value");
    let watch = call(
        &a,
        "watch",
        r#"{"create_request":{"key":"YQ==","progress_notify":true}}"#,
    );
    wait_for("three notifications", || {
        let _ = site.curl(&format!("--no-buffer --max-time 2 --output lines {watch}"));
        let lines = fs::read_to_string(site.0.join("lines")).unwrap_or_default();
        (lines.matches("\"header\"").count() > 3)
            .then_some(())
            .ok_or(lines)
    });
}

pub fn history_is_compacted_by_its_mode(site: &Site) {
    let [periodic, counted] = ["periodic", "counted"].map(Place::new);
    let _counted = site.serve(
        &counted,
        "--auto-compaction-mode=revision --auto-compaction-retention=1",
    );
    let _periodic = site.serve(
        &periodic,
        "--auto-compaction-mode=periodic --auto-compaction-retention=2s",
    );
    wait_for("a compaction", || {
        site.insist(&counted.client, "put key value");
        site.insist(&periodic.client, "put key value");
        match site.etcdctl(&periodic.client, "get key --rev=2") {
            Err(error) if error.contains("compacted") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    site.etcdctl(&counted.client, "get key --rev=2").unwrap();
}

pub fn the_log_has_the_chosen_level(site: &Site) {
    let a = Place::new("a");
    for (level, has_info) in [("info", true), ("error", false)] {
        let process = site.serve(&a, &format!("--logger=zap --log-level={level}"));
        site.insist(&a.client, "put key value");
        let log = process.log();
        assert_eq!(
            log.contains("INFO") || log.contains(r#""level":"info""#),
            has_info,
            "{log}"
        );
    }
}

pub fn a_slow_request_is_logged(site: &Site) {
    let a = Place::new("a");
    for (duration, is_logged) in [("10m", false), ("1ms", true)] {
        let process = site.serve(&a, &format!("--warning-unary-request-duration={duration}"));
        wait_for("the log", || {
            site.insist(&a.client, &format!("put key {}", "v".repeat(100_000)));
            let log = process.log();
            let has_line = log.contains("request stats") || log.contains("a write took");
            (has_line == is_logged).then_some(()).ok_or(log)
        });
    }
}
