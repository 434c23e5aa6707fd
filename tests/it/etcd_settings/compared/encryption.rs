//! Experiments about certificates.

use std::process::Command;

use super::clients::{call, enable_users};
use crate::{
    certificates::{
        openssl::{FOR_CLIENTS, prepared},
        settings::REVOKED,
    },
    etcd_settings::{Place, Site, members::initial_cluster},
    support::free_addresses,
};

/// Creates certificates beside `ca`, `node`, `user` and `gone`. The list `some.crl` revokes the last one; its number makes it one of
/// version 2, which etcd 3.6 requires.
const FURTHER: &str = r#"
issue root ca $HOST; issue stranger stranger $HOST; issue elsewhere ca subjectAltName=IP:192.0.2.1
issue serving ca ${HOST}extendedKeyUsage=serverAuth
echo 01 >number; echo crlnumber=number >>ca.cnf; ca -gencrl | openssl crl -outform der -out some.crl"#;

/// The options of etcdctl for the certificate `root`.
const AS_ROOT: &str = "--cacert=ca.crt --cert=root.crt --key=root.key";

/// Returns a site with the same program and with certificates. `None` if the test is skipped for lack of OpenSSL.
fn with_certificates(site: &Site) -> Option<Site> {
    let name = format!("{}-pki", site.0.file_name()?.to_str()?);
    let cluster = prepared(&name, 0, &format!("{REVOKED}{FURTHER}"))?;
    Some(Site(cluster.dir().to_owned(), site.1.clone()))
}

/// Returns the flags that encrypt both ports with `node`.
fn both_ports() -> String {
    format!("{FOR_CLIENTS} {}", FOR_CLIENTS.replace("--", "--peer-"))
}

/// Returns the options of curl that present a certificate, unless its name is empty.
fn presenting(name: &str) -> String {
    match name {
        "" => "--cacert ca.crt".to_owned(),
        name => format!("--cacert ca.crt --cert {name}.crt --key {name}.key"),
    }
}

/// Asserts that a port answers curl with the `accepted` options, and not with any of the `refused` ones.
fn assert_admits(site: &Site, address: &str, accepted: &str, refused: &[String]) {
    let request = |options| format!("--http1.1 {options} https://{address}/version");
    site.await_response(&request(accepted), " ");
    for options in refused {
        let response = site.curl(&request(options));
        assert!(response.is_err(), "{options}: {response:?}");
    }
}

/// Starts a member for each case: its flags, a certificate that `port` accepts, and those that it refuses.
fn assert_certificates(site: &Site, port: fn(&Place) -> &str, cases: &[(&str, &str, &[&str])]) {
    let Some(site) = with_certificates(site) else {
        return;
    };
    let a = Place::new("a");
    for (flags, accepted, refused) in cases {
        let _process = site.serve_with(&a, "https", &format!("{} {flags}", both_ports()));
        let refused = Vec::from_iter(refused.iter().map(|name| presenting(name)));
        assert_admits(&site, port(&a), &presenting(accepted), &refused);
    }
}

pub fn clients_need_a_valid_certificate(site: &Site) {
    let cases = [
        ("", "user", &["", "stranger"][..]),
        ("--client-crl-file=some.crl", "node", &["gone"]),
        (
            "--client-cert-allowed-hostname=127.0.0.1",
            "node",
            &["elsewhere"],
        ),
    ];
    assert_certificates(site, |place| &place.client, &cases);
}

pub fn a_certificate_names_a_user(site: &Site) {
    let Some(site) = with_certificates(site) else {
        return;
    };
    let a = Place::new("a");
    let url = format!("https://{}", a.client);
    let first = site.serve_with(
        &a,
        "https",
        &format!("{} --client-cert-auth --bcrypt-cost=4", both_ports()),
    );
    enable_users(&site, &url, AS_ROOT);
    site.insist(&url, &format!("{AS_ROOT} put key value"));
    drop(first);
    let _process = site.serve_with(&a, "https", &both_ports());
    site.insist(&url, &format!("{AS_ROOT} --user=root:secret get key"));
    let error = site
        .etcdctl(&url, &format!("{AS_ROOT} get key"))
        .unwrap_err();
    assert!(error.contains("user name is empty"), "{error}");
}

pub fn peers_need_a_valid_certificate(site: &Site) {
    let cases = [
        (
            "--peer-client-cert-auth",
            "root",
            &["", "stranger", "elsewhere"][..],
        ),
        ("--peer-crl-file=some.crl", "root", &["gone"]),
        ("--peer-cert-allowed-cn=node", "node", &["root"]),
        (
            "--peer-cert-allowed-hostname=127.0.0.1 --experimental-peer-skip-client-san-verification",
            "root",
            &["elsewhere"],
        ),
        (
            "--experimental-peer-skip-client-san-verification",
            "elsewhere",
            &["stranger"],
        ),
    ];
    assert_certificates(site, |place| &place.peer, &cases);
}

/// The certificate of both ports is not valid for a client.
pub fn outgoing_connections_have_their_own_certificate(site: &Site) {
    let Some(site) = with_certificates(site) else {
        return;
    };
    let [a, b] = ["a", "b"].map(Place::new);
    let http = Place {
        client: free_addresses(1).remove(0),
        ..a.clone()
    };
    let outgoing = "--client-cert-file=node.crt --client-key-file=node.key";
    let flags = format!(
        "{} {outgoing} {} {}",
        both_ports().replace("node.", "serving."),
        outgoing.replace("--", "--peer-"),
        initial_cluster("https", &[&a, &b])
    );
    let plain = format!("--listen-client-http-urls=http://{}", http.client);
    let _first = site.start(&format!("etcd {} {flags} {plain}", a.flags("https")));
    let _second = site.start(&format!("etcd {} {flags}", b.flags("https")));
    site.insist(
        &format!("https://{}", b.client),
        &format!("{AS_ROOT} put a value"),
    );
    site.await_response(&call(&http, "kv/range", r#"{"key":"YQ=="}"#), "dmFsdWU=");
}

/// Asserts that with `flags` a client with the `accepted` options of curl is served, and one with the `refused` ones is not.
fn assert_handshakes(site: &Site, flags: &str, accepted: &str, refused: &str) {
    let a = Place::new("a");
    let _process = site.serve_with(
        &a,
        "https",
        &format!("{} {flags} --data-dir={}", both_ports(), a.peer),
    );
    let options = |further| format!("{} {further}", presenting("node"));
    assert_admits(site, &a.client, &options(accepted), &[options(refused)]);
}

pub fn versions_are_restricted(site: &Site) {
    let Some(site) = with_certificates(site) else {
        return;
    };
    assert_handshakes(
        &site,
        "--tls-min-version=TLS1.3",
        "--tlsv1.3",
        "--tls-max 1.2",
    );
    assert_handshakes(
        &site,
        "--tls-max-version=TLS1.2",
        "--tls-max 1.2",
        "--tlsv1.3",
    );
}

pub fn suites_are_restricted(site: &Site) {
    let Some(site) = with_certificates(site) else {
        return;
    };
    let flags = "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    let offering = |suite| format!("--tls-max 1.2 --ciphers ECDHE-ECDSA-{suite}");
    assert_handshakes(
        &site,
        flags,
        &offering("AES128-GCM-SHA256"),
        &offering("AES256-GCM-SHA384"),
    );
}

pub fn certificates_are_generated(site: &Site) {
    let [a, b] = ["a", "b"].map(Place::new);
    let flags = format!(
        "--auto-tls --peer-auto-tls {}",
        initial_cluster("https", &[&a, &b])
    );
    let start = |place: &Place| site.start(&format!("etcd {} {flags}", place.flags("https")));
    let [first, _second] = [&a, &b].map(start);
    let url = format!("https://{}", a.client);
    site.insist(
        &url,
        "--insecure-transport=false --insecure-skip-tls-verify put key value",
    );
    std::fs::copy(
        site.0.join("a.etcd/fixtures/client/cert.pem"),
        site.0.join("pinned.pem"),
    )
    .unwrap();
    drop(first);
    let _restarted = start(&a);
    assert_eq!(
        site.insist(&url, "--cacert=pinned.pem get key"),
        "key\nvalue\n"
    );
}

pub fn a_generated_certificate_has_the_chosen_validity(site: &Site) {
    let a = Place::new("a");
    let _process = site.serve_with(
        &a,
        "https",
        "--auto-tls --peer-auto-tls --self-signed-cert-validity=3",
    );
    site.await_response(&format!("--insecure https://{}/version", a.client), " 200");
    let outlasts = |days: u32| {
        let check = format!(
            "x509 -in a.etcd/fixtures/peer/cert.pem -checkend {}",
            days * 86_400
        );
        site.run(Command::new("openssl"), &check).is_ok()
    };
    assert_eq!([3 * 365 - 1, 3 * 365 + 1].map(outlasts), [true, false]);
}
