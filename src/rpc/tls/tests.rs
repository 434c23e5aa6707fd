//! Handshakes over real sockets, with certificates made for the test.

#![expect(clippy::disallowed_methods, reason = "the tests write certificates")]

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use super::*;
use crate::env::task::spawn;

/// A directory with the certificates of one authority, removed when dropped.
struct Authority {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let dir = TempDir::new().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        std::fs::write(dir.path().join("ca.pem"), certificate.pem()).unwrap();
        let issuer = Issuer::new(params, key);
        Authority { dir, issuer }
    }

    /// Issues a certificate for `host` that is valid until a year.
    fn issue(&self, host: &str, until: i32) -> TlsFiles {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let files = self.files(host);
        std::fs::write(files.cert_file.as_ref().unwrap(), certificate.pem()).unwrap();
        std::fs::write(files.key_file.as_ref().unwrap(), key.serialize_pem()).unwrap();
        files
    }

    fn files(&self, host: &str) -> TlsFiles {
        TlsFiles {
            cert_file: Some(self.dir.path().join(format!("{host}.pem"))),
            key_file: Some(self.dir.path().join(format!("{host}-key.pem"))),
            trusted_ca_file: Some(self.dir.path().join("ca.pem")),
            ..TlsFiles::default()
        }
    }
}

async fn load(files: &TlsFiles) -> TlsContext {
    let loaded = TlsContext::load("tls.peer", files, Vec::new(), Clock::system()).await;
    loaded.unwrap()
}

/// Connects two contexts, with `host` as the dialled name. Returns the results of both sides.
async fn handshake(
    server: &TlsContext,
    client: &TlsContext,
    host: &str,
) -> [Result<(), String>; 2] {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = server.clone();
    let accepted = spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        server.accept(stream).await.map(drop)
    });
    let stream = TcpStream::connect(address).await.unwrap();
    let connected = client.secure(host, stream).await.map(drop);
    [accepted.await.unwrap(), connected].map(|result| result.map_err(|error| explain(&error)))
}

#[tokio::test]
async fn a_wildcard_certificate_serves_all_members() {
    let authority = Authority::new();
    let member = load(&authority.issue("*.peers.svc", 3000)).await;
    assert_eq!(
        handshake(&member, &member, "db-0.peers.svc").await,
        [Ok(()), Ok(())]
    );
    let [_, refused] = handshake(&member, &member, "db-0.other.svc").await;
    let error = refused.unwrap_err();
    assert!(
        error.contains("db-0.other.svc") && error.contains("*.peers.svc"),
        "{error}"
    );
}

#[tokio::test]
async fn the_cause_of_a_failed_handshake_is_named() {
    let (ours, other) = (Authority::new(), Authority::new());
    let member = load(&ours.issue("localhost", 3000)).await;
    let expired = load(&ours.issue("old", 2001)).await;
    let stranger = load(&other.issue("localhost", 3000)).await;
    let [_, error] = handshake(&expired, &member, "old").await;
    assert!(error.unwrap_err().contains("has expired"));
    let [_, error] = handshake(&stranger, &member, "localhost").await;
    assert!(error.unwrap_err().contains("not in trusted_ca_file"));
    let nobody = load(&TlsFiles {
        trusted_ca_file: ours.files("").trusted_ca_file,
        ..TlsFiles::default()
    })
    .await;
    let [error, _] = handshake(&member, &nobody, "localhost").await;
    assert!(error.unwrap_err().contains("presented no certificate"));
}

#[tokio::test]
async fn changed_files_are_used_without_a_restart_unless_they_are_incomplete() {
    let authority = Authority::new();
    let files = authority.issue("localhost", 2001);
    let member = load(&files).await;
    let client = load(&authority.issue("client", 3000)).await;
    let expired = handshake(&member, &client, "localhost").await;
    assert!(expired[1].is_err());
    let check_again = || {
        let shared = &member.shared;
        shared.current.lock().checked_us = 0;
        shared.clock.jump(Duration::from_micros(CHECK_INTERVAL_US));
    };
    authority.issue("localhost", 3000);
    check_again();
    assert_eq!(
        handshake(&member, &client, "localhost").await,
        [Ok(()), Ok(())]
    );
    std::fs::write(files.key_file.as_deref().unwrap_or(Path::new("")), "").unwrap();
    check_again();
    assert_eq!(
        handshake(&member, &client, "localhost").await,
        [Ok(()), Ok(())]
    );
}

#[tokio::test]
async fn an_unusable_file_is_named_with_its_field() {
    let authority = Authority::new();
    let mut files = authority.issue("localhost", 3000);
    let error = |files: TlsFiles| async move {
        let loaded = TlsContext::load("tls.peer", &files, Vec::new(), Clock::system()).await;
        loaded.map(drop).unwrap_err().to_string()
    };
    files.key_file = files.cert_file.clone();
    let text = error(files.clone()).await;
    assert!(
        text.contains("tls.peer.key_file") && text.contains("localhost.pem"),
        "{text}"
    );
    files.cert_file = Some("/nowhere".into());
    let text = error(files).await;
    assert!(
        text.contains("tls.peer.cert_file") && text.contains("No such file"),
        "{text}"
    );
}

/// Fetches a path from a server that sends `response`. Returns the result, and the head of the request in lower case.
async fn fetch_from(
    server: &TlsContext,
    client: &TlsContext,
    response: String,
) -> (Result<(u16, bytes::Bytes), String>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string().parse().unwrap();
    let serve = async {
        let (stream, _) = listener.accept().await?;
        let mut stream = BufReader::new(server.accept(stream).await?);
        let mut head = String::new();
        while stream.read_line(&mut head).await? > "\r\n".len() {}
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await?;
        io::Result::Ok(head.to_lowercase())
    };
    let (fetched, head) = tokio::join!(fetch(client, &endpoint, "/pods?limit=1", "abc"), serve);
    (fetched, head.unwrap_or_default())
}

#[tokio::test]
async fn a_request_has_its_token_and_follows_no_redirect() {
    let authority = Authority::new();
    let member = load(&authority.issue("127.0.0.1", 3000)).await;
    let redirect = "HTTP/1.1 307 Moved\r\nlocation: /other\r\ncontent-length: 5\r\n\r\nmoved";
    let (fetched, head) = fetch_from(&member, &member, redirect.to_owned()).await;
    assert_eq!(fetched, Ok((307, "moved".into())));
    for line in [
        "get /pods?limit=1 http/1.1",
        "authorization: bearer abc",
        "host: 127.0.0.1:",
    ] {
        assert!(head.contains(line), "{head}");
    }
}

#[tokio::test]
async fn the_cause_of_a_failed_request_is_named() {
    let authority = Authority::new();
    let member = load(&authority.issue("127.0.0.1", 3000)).await;
    let large = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat((1 << 20) + 1));
    let (fetched, _) = fetch_from(&member, &member, large).await;
    assert_eq!(fetched.unwrap_err(), "length limit exceeded");
    let other = Authority::new();
    let stranger = load(&other.issue("127.0.0.1", 3000)).await;
    let (fetched, _) = fetch_from(&stranger, &member, String::new()).await;
    assert!(fetched.unwrap_err().contains("not in trusted_ca_file"));
}
