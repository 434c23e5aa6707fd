//! Revocation lists, allowed names of clients, versions of TLS, cipher suites, and the log of refused handshakes.

use std::net::TcpStream;

use super::{
    assert_invalid, logged,
    openssl::{FOR_CLIENTS, assert_refused, is_served, prepared, presenting, serve},
    start, wait_until, write_through_all,
};

/// Creates the lists `none.crl` (PEM) and `some.crl` (DER), which revokes `gone` and the authority of `below`.
pub const REVOKED: &str = r#"
issue gone ca $HOST; issue middle ca $AUTHORITY; issue below middle $HOST; cat middle.crt >>below.crt
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' >ca.cnf; : >index
ca() { openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key "$@"; }
ca -gencrl -out none.crl; ca -revoke gone.crt; ca -revoke middle.crt
ca -gencrl | openssl crl -outform der -out some.crl; cp none.crl current.crl"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_revocation_list_applies_without_a_restart() {
    let Some(mut cluster) = prepared("settings-crl", 1, REVOKED) else {
        return;
    };
    let peers = FOR_CLIENTS.replace("--", "--peer-");
    serve(
        &mut cluster,
        &format!("{FOR_CLIENTS} {peers} --client-crl-file current.crl --peer-crl-file current.crl"),
    )
    .await;
    let ports = [cluster.address(0), cluster.peer(0)];
    let accepted = |name| ports.map(|port| is_served(&cluster, port, &presenting(name)));
    assert_eq!(["gone", "below"].map(accepted), [[true; 2]; 2]);
    let current = cluster.dir().join("current.crl");
    std::fs::copy(cluster.dir().join("some.crl"), &current).unwrap();
    wait_until("it is revoked", || accepted("gone") == [false; 2]).await;
    logged(&cluster, 0, "certificate is revoked").await;
    assert_eq!(["below", "node"].map(accepted), [[false; 2], [true; 2]]);
    // A damaged list does not undo a revocation.
    std::fs::write(&current, "").unwrap();
    wait_until("the damage is reported", || {
        assert_eq!(accepted("gone"), [false; 2]);
        cluster.log(0).contains("it is no revocation list")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_to_a_revoked_member() {
    let Some(mut cluster) = prepared("settings-revoked", 2, REVOKED) else {
        return;
    };
    let peers = FOR_CLIENTS.replace("--", "--peer-");
    start(
        &mut cluster,
        0,
        &format!("{peers} --peer-crl-file some.crl"),
    );
    start(&mut cluster, 1, &peers.replace("node.", "gone."));
    logged(
        &cluster,
        1,
        "rejected the certificate of this one: it is revoked",
    )
    .await;
    logged(
        &cluster,
        0,
        "not connected: the other side's certificate is revoked",
    )
    .await;
    start(&mut cluster, 1, &peers);
    write_through_all(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn names_versions_and_suites_restrict_clients() {
    let Some(mut cluster) = prepared("settings-protocols", 1, "") else {
        return;
    };
    let (aes, chacha) = (
        "-cipher ECDHE-ECDSA-AES128-GCM-SHA256",
        "-cipher ECDHE-ECDSA-CHACHA20-POLY1305",
    );
    let clients = [
        format!("-tls1_2 {aes}"),
        format!("-tls1_2 {chacha}"),
        "-tls1_3".to_owned(),
    ];
    for (flags, expected) in [
        (
            "--client-cert-auth=true --client-cert-allowed-hostname=",
            [true; 3],
        ),
        ("--client-cert-allowed-hostname other,127.0.0.1", [true; 3]),
        ("--client-cert-allowed-hostname node", [false; 3]),
        ("--tls-min-version TLS1.3", [false, false, true]),
        ("--tls-max-version TLS1.2", [true, true, false]),
        (
            "--cipher-suites TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
            [false, true, true],
        ),
        (
            "--cipher-suites TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_AES_128_GCM_SHA256",
            [true, false, true],
        ),
        (
            "--cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA",
            [false, false, true],
        ),
    ] {
        serve(&mut cluster, &format!("{FOR_CLIENTS} {flags}")).await;
        let served = |options| {
            is_served(
                &cluster,
                cluster.address(0),
                &format!("-cert node.crt -key node.key {options}"),
            )
        };
        assert_eq!(clients.each_ref().map(served), expected, "{flags}");
    }
    logged(&cluster, 0, "are not offered: TLS_RSA_WITH_AES_128_CBC_SHA").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_setting_is_silently_without_effect() {
    let Some(mut cluster) = prepared("settings-invalid", 1, "") else {
        return;
    };
    for flags in [
        "--client-crl-file f",
        "--cert-file node.crt --key-file node.key --client-cert-allowed-hostname a",
        "--client-cert-file f --client-key-file f",
        "--peer-crl-file f",
        "--peer-cert-allowed-cn a",
        "--peer-cert-allowed-hostname a",
        "--peer-client-cert-file f --peer-client-key-file f",
    ] {
        assert_invalid(&mut cluster, flags, "has no effect without").await;
    }
    let both = format!("{FOR_CLIENTS} {}", FOR_CLIENTS.replace("--", "--peer-"));
    for (flags, reason) in [
        ("--client-crl-file missing", "security.client_crl_file"),
        ("--peer-crl-file ca.crt", "is no revocation list"),
        ("--client-key-file f", "--client-cert-file"),
        (
            "--peer-client-cert-file user.crt --peer-client-key-file node.key",
            "security.peer_client_cert_file",
        ),
        (
            "--peer-cert-allowed-cn a --peer-cert-allowed-hostname a",
            "exclude each other",
        ),
        ("--tls-min-version TLS1.1", "use TLS1.2 or TLS1.3"),
        (
            "--tls-min-version TLS1.3 --tls-max-version TLS1.2",
            "above the maximum",
        ),
        (
            "--tls-min-version TLS1.3 --cipher-suites TLS_AES_128_GCM_SHA256",
            "TLS 1.2 only",
        ),
        (
            "--tls-max-version TLS1.2 --cipher-suites TLS_RSA_WITH_RC4_128_SHA",
            "no supported suite",
        ),
        ("--cipher-suites AES", "is no cipher suite"),
    ] {
        assert_invalid(&mut cluster, &format!("{both} {flags}"), reason).await;
    }
    serve(
        &mut cluster,
        "--tls-min-version TLS1.3 --trusted-ca-file ca.crt",
    )
    .await;
    logged(&cluster, 0, "--tls-min-version has no effect").await;
    logged(&cluster, 0, "--trusted-ca-file has no effect").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_handshakes_are_logged_within_a_limit_and_probes_are_not() {
    let Some(mut cluster) = prepared("settings-log", 1, "") else {
        return;
    };
    serve(&mut cluster, FOR_CLIENTS).await;
    let address = cluster.address(0);
    (0..20).for_each(|_| drop(TcpStream::connect(address).unwrap()));
    assert!(is_served(&cluster, address, &presenting("user")));
    assert_refused(&cluster, address, "", "presented no certificate").await;
    let refusals = || -> Vec<String> {
        let log = cluster.log(0);
        log.lines()
            .filter(|line| line.contains("handshake refused"))
            .map(str::to_owned)
            .collect()
    };
    let [line] = refusals().try_into().unwrap();
    assert!(
        line.contains("WARN") && line.contains("remote=127.0.0.1:"),
        "{line}"
    );
    (0..15).for_each(|_| assert!(!is_served(&cluster, address, "")));
    wait_until("ten are logged", || refusals().len() == 10).await;
}
