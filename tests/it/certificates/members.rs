//! The certificates that the port for peers accepts, when one authority signs those of members and of clients.

use super::{
    logged,
    openssl::{FOR_CLIENTS, assert_refused, is_served, prepared, presenting, serve, sicli},
    start, write_through_all,
};

const FOR_PEERS: &str =
    "--peer-cert-file node.crt --peer-key-file node.key --peer-trusted-ca-file ca.crt";

/// Creates certificates of clients, and some that members could have.
const CERTIFICATES: &str = r#"
issue local-user ca ${HOST}extendedKeyUsage=clientAuth; issue v1 ca ''
issue nameless ca extendedKeyUsage=clientAuth,serverAuth
issue elsewhere ca subjectAltName=IP:192.0.2.7
issue moved ca subjectAltName=DNS:localhost
issue pod ca 'subjectAltName=DNS:*.peers'"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_of_a_client_is_not_valid_as_that_of_a_peer() {
    let Some(mut cluster) = prepared("members-clients", 1, CERTIFICATES) else {
        return;
    };
    serve(&mut cluster, &format!("{FOR_CLIENTS} {FOR_PEERS}")).await;
    for (name, reason) in [
        ("user", "not valid for a server"),
        ("local-user", "not valid for a server"),
        ("v1", "names no host"),
        ("nameless", "names no host"),
        ("elsewhere", "neither for the host of a member"),
        ("pod", "neither for the host of a member"),
    ] {
        assert!(
            is_served(&cluster, cluster.address(0), &presenting(name)),
            "{name}"
        );
        assert_refused(&cluster, cluster.peer(0), &presenting(name), reason).await;
    }
    // The second one names no member, but the address of the connection.
    for name in ["node", "moved"] {
        assert!(
            is_served(&cluster, cluster.peer(0), &presenting(name)),
            "{name}"
        );
    }
    serve(
        &mut cluster,
        &format!("{FOR_PEERS} --peer-skip-client-san-verification"),
    )
    .await;
    assert!(is_served(
        &cluster,
        cluster.peer(0),
        &presenting("elsewhere")
    ));
    assert!(!is_served(&cluster, cluster.peer(0), &presenting("user")));

    assert_eq!(sicli(&cluster, "cert trial").0, 0);
    let trial = "--peer-cert-file trial/server.pem --peer-key-file trial/server-key.pem \
                 --peer-trusted-ca-file trial/ca.pem";
    serve(&mut cluster, trial).await;
    let client = "-cert trial/client.pem -key trial/client-key.pem";
    assert_refused(&cluster, cluster.peer(0), client, "is a client's").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_host_of_a_member_counts_whatever_address_it_connects_from() {
    let Some(mut cluster) = prepared(
        "members-hosts",
        1,
        "issue far ca subjectAltName=IP:127.0.0.9",
    ) else {
        return;
    };
    if !crate::support::needs::linux("further loopback addresses") {
        return;
    }
    let far = std::net::TcpListener::bind("127.0.0.9:0").unwrap();
    serve(&mut cluster, FOR_PEERS).await;
    assert!(!is_served(&cluster, cluster.peer(0), &presenting("far")));
    let add = format!("cluster add far {} --learner", far.local_addr().unwrap());
    let (code, text) = sicli(&cluster, &add);
    assert_eq!(code, 0, "{text}");
    super::wait_until("the new member is accepted", || {
        is_served(&cluster, cluster.peer(0), &presenting("far"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn allowed_names_alone_decide() {
    let Some(mut cluster) = prepared("members-allowed", 1, CERTIFICATES) else {
        return;
    };
    for (flag, allowed) in [
        ("--peer-cert-allowed-cn other,elsewhere", "elsewhere"),
        ("--peer-cert-allowed-cn user", "user"),
        ("--peer-cert-allowed-hostname DB-0.peers", "pod"),
        ("--peer-cert-allowed-hostname *.peers", "pod"),
        (
            "--peer-cert-allowed-hostname a.b.peers,192.0.2.7",
            "elsewhere",
        ),
    ] {
        serve(&mut cluster, &format!("{FOR_PEERS} {flag}")).await;
        for name in ["node", "user", "pod", "elsewhere"] {
            let is_accepted = is_served(&cluster, cluster.peer(0), &presenting(name));
            assert_eq!(is_accepted, name == allowed, "{flag}: {name}");
        }
    }
    logged(&cluster, 0, "has none of the allowed hosts").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_connect_with_a_certificate_of_their_own() {
    let script = r#"issue server ca ${HOST}extendedKeyUsage=serverAuth
for name in out0 out1; do CN=member issue $name ca extendedKeyUsage=clientAuth; done"#;
    let Some(mut cluster) = prepared("members-outgoing", 2, script) else {
        return;
    };
    for at in 0..2 {
        let outgoing =
            format!("--peer-client-cert-file out{at}.crt --peer-client-key-file out{at}.key");
        let clients =
            format!("--allow-plain --client-cert-file out{at}.crt --client-key-file out{at}.key");
        let arguments = format!("{FOR_CLIENTS} {FOR_PEERS} {outgoing} {clients}");
        start(&mut cluster, at, &arguments.replace("node.", "server."));
    }
    write_through_all(&cluster).await;
    assert_refused(
        &cluster,
        cluster.peer(0),
        &presenting("user"),
        "names no host",
    )
    .await;
}
