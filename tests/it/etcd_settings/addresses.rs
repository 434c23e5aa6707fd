//! Several listen URLs, their schemes, and the restrictions on requests.

use super::{CLIENT_TLS, Place, Site, http, wait_for_page};
use crate::support::{free_addresses, needs};

#[test]
fn every_url_is_served_as_its_scheme_says() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::with_certificates("schemes");
    let a = Place::new("a");
    let [secure, both, web, peer, metrics, secure_metrics] = free_addresses(6).try_into().unwrap();
    let process = site.start(&format!(
        "etcd {} {CLIENT_TLS} --listen-client-urls=https://{secure},http://{},http://{both},https://{both} \
         --listen-client-http-urls=http://{web} --listen-peer-urls=http://{},http://{peer} \
         --listen-metrics-urls=https://{secure_metrics},http://{metrics}",
        a.flags("http"), a.client, a.peer,
    ));
    for url in [
        format!("https://{secure}"),
        format!("https://{both}"),
        both.clone(),
        a.client.clone(),
    ] {
        site.insist(&url, "put key value");
    }
    wait_for_page(&web, "/version");
    wait_for_page(&metrics, "/livez");
    wait_for_page(&peer, "/sisyphus/members");
    for encrypted in [&secure, &secure_metrics] {
        assert_ne!(http(encrypted, "GET /livez", "a").0, 200);
    }
    assert!(
        process
            .logged("neither encryption nor certificates")
            .contains(&a.client)
    );
    super::wait_for("the advertised scheme", || {
        let list = site.etcdctl(&a.client, "member list")?;
        list.contains(&format!("http://{}", a.client))
            .then_some(())
            .ok_or(list)
    });
}

#[test]
fn our_own_members_can_have_several_addresses() {
    let site = Site::new("own-urls");
    let (a, other) = (Place::new("a"), Place::new("b").client);
    let Place { peer, client, .. } = &a;
    let line = format!(
        "sisyphus serve --node 1 --member 1={peer},{client} --listen-client-urls http://{client},http://{other}"
    );
    site.assert_refused(
        &format!("{line} --listen-client {other}"),
        "conflicts with listen.client",
    );
    let _process = site.start(&line);
    assert_eq!(a.config()["cluster"], "sisyphus");
    wait_for_page(&other, "/readyz");
}

#[test]
fn a_certificate_is_never_ignored_silently() {
    let site = Site::with_certificates("unused");
    let a = Place::new("a");
    let variables = "ETCD_CERT_FILE=pki/server.pem ETCD_KEY_FILE=pki/server-key.pem";
    site.assert_refused(&format!("{variables} etcd"), "would not use cert-file");
    site.assert_refused(&format!("etcd {}", a.flags("https")), "https");
    let process = site.start(&format!(
        "{variables} etcd {} --log-level=error",
        a.flags("http")
    ));
    assert!(
        process
            .logged("neither encryption nor certificates")
            .contains("cert-file")
    );
}

#[test]
fn the_common_name_is_a_user_only_with_client_cert_auth() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::with_certificates("common-name");
    let a = Place::new("a");
    let url = format!("https://{}", a.client);
    let line = format!(
        "etcd {} {CLIENT_TLS} --listen-client-urls={url} --advertise-client-urls={url} --bcrypt-cost=4",
        a.flags("http")
    );
    let process = site.start(&line);
    for command in [
        "user add root:pass",
        "user grant-role root root",
        "auth enable",
    ] {
        site.insist(&url, command);
    }
    let error = site.etcdctl(&url, "put key value").unwrap_err();
    assert!(error.contains("user name is empty"), "{error}");
    drop(process);
    let _process = site.start(&format!("{line} --client-cert-auth"));
    site.insist(&url, "--user root:pass get key");
    let error = site.etcdctl(&url, "put key value").unwrap_err();
    assert!(error.contains("permission denied"), "{error}");
}

#[test]
fn hosts_and_the_json_api_can_be_restricted() {
    let site = Site::new("filter");
    let a = Place::new("a");
    let _process = site.start(&format!(
        "etcd {} --host-whitelist=127.0.0.1,db --enable-grpc-gateway=false",
        a.flags("http")
    ));
    wait_for_page(&a.client, "/readyz");
    assert_eq!(http(&a.client, "GET /version", "db:1").0, 200);
    assert_eq!(http(&a.client, "GET /version", "other").0, 421);
    assert_eq!(http(&a.client, "POST /v3/maintenance/status", "db").0, 404);
}

/// The requests that show or change keys, members or the configuration, apart from those of the JSON API.
const DATA_REQUESTS: [&str; 9] = [
    "GET /v1/kv/key",
    "PUT /v1/kv/key",
    "GET /v1/kv?prefix=",
    "GET /get?key=key",
    "GET /put?key=key&val=1",
    "GET /delete?key=key",
    "GET /v1/config",
    "GET /v1/members/1/status",
    "GET /ui",
];

#[test]
fn the_listeners_for_http_and_metrics_serve_data_only_where_those_of_etcd_do() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::with_certificates("http-only");
    let a = Place::new("a");
    let [web, metrics] = free_addresses(2).try_into().unwrap();
    let url = format!("https://{}", a.client);
    let line = format!(
        "etcd {} {CLIENT_TLS} --client-cert-auth --listen-client-urls={url} --advertise-client-urls={url} \
         --listen-metrics-urls=http://{metrics}",
        a.flags("http")
    );
    let shared = format!("{line} --listen-client-http-urls=http://{}", a.client);
    site.assert_refused(&shared, "is also in listen-client-urls");
    for (flags, json_status) in [
        ("--enable-grpc-gateway=false", 404),
        ("", 200),
        // The node's own certificate is then not that of a client.
        ("--client-cert-allowed-hostname=elsewhere", 403),
    ] {
        let _process = site.start(&format!(
            "{line} --listen-client-http-urls=http://{web} {flags}"
        ));
        wait_for_page(&web, "/readyz");
        if json_status != 403 {
            site.insist(&url, "put key value");
        }
        for (address, json_status) in [(&web, json_status), (&metrics, 404)] {
            wait_for_page(address, "/metrics");
            for request in DATA_REQUESTS {
                assert_eq!(http(address, request, address).0, 404, "{request}");
            }
            for path in ["/v3/cluster/member/list", "/v3beta/maintenance/status"] {
                let (status, body) = http(address, &format!("POST {path}"), address);
                assert_eq!(status, json_status, "{flags} {path}: {body}");
            }
            assert!(
                site.etcdctl(address, "get key --command-timeout=1s")
                    .is_err()
            );
        }
    }
}
