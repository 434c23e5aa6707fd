//! The guard against foreign pages lets programs and configured proxies pass.

use std::{net::SocketAddr, process::Command};

use tokio::{io::AsyncWriteExt, net::TcpStream};

use super::ready;
use crate::{api::client::finish, support::Cluster};

const FIREFOX: &str = "user-agent: Mozilla/5.0 (X11; rv:128.0) Gecko/20100101 Firefox/128.0";

/// Returns the status of a write with exactly these headers.
async fn put(to: SocketAddr, host: &str, headers: &[&str]) -> u16 {
    let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
    let request = format!(
        "PUT /v1/kv/k HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: 0\r\n{headers}\r\n"
    );
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    finish(stream).await.status
}

#[tokio::test]
async fn a_program_whose_agent_begins_like_that_of_a_browser_is_served() {
    let cluster = Cluster::start("agents", 1);
    let to = ready(&cluster, 0).await;
    for (agent, status) in [
        (
            "(Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1.19041.1",
            200,
        ),
        ("(Linux; Ubuntu 24.04; en-US) PowerShell/7.4.6", 200),
        ("(compatible; monitor/2.0)", 200),
        ("(compatible; MSIE 10.0; Windows NT 6.1; Trident/6.0)", 403),
        ("(X11)", 403),
    ] {
        let agent = format!("user-agent: Mozilla/5.0 {agent}");
        assert_eq!(put(to, "db.example", &[&agent]).await, status, "{agent}");
        let page = [&agent, "origin: http://other.example"];
        assert_eq!(put(to, "127.0.0.1", &page).await, 403, "{agent}");
    }
}

#[tokio::test]
async fn the_console_works_behind_the_named_proxies_alone() {
    let flags = [
        "--console-host=a.example,B.example",
        "--console-host=c.example:8443",
    ];
    let cluster = Cluster::start_with("console-hosts", 1, &flags);
    let to = ready(&cluster, 0).await;
    for (host, page, site, status) in [
        ("a.example", "https://a.example", "same-origin", 200),
        ("b.example", "http://b.example", "", 200),
        (
            "c.example:8443",
            "https://c.example:8443",
            "same-origin",
            200,
        ),
        // The proxy has changed the host.
        ("a.example:443", "https://a.example", "same-origin", 200),
        ("c.example", "https://c.example:8443", "same-origin", 200),
        ("10.0.0.7:2379", "https://a.example", "same-origin", 200),
        // Pages of other servers.
        ("a.example", "https://other.example", "", 403),
        ("a.example", "https://a.example.other.example", "", 403),
        ("a.example", "http://a.example:8080", "", 403),
        ("a.example", "https://b.example", "cross-site", 403),
        ("other.example", "http://other.example", "same-origin", 403),
        ("x.a.example", "http://x.a.example", "same-origin", 403),
    ] {
        let (origin, fetch_site) = (format!("origin: {page}"), format!("sec-fetch-site: {site}"));
        let headers = [FIREFOX, &origin, &fetch_site];
        let headers = &headers[..if site.is_empty() { 2 } else { 3 }];
        assert_eq!(put(to, host, headers).await, status, "{page} to {host}");
    }
    assert_eq!(put(to, "a.example", &[FIREFOX]).await, 403, "no page");
}

#[test]
fn a_console_host_must_be_a_name() {
    let cluster = Cluster::reserve("console-host-names", 1);
    for wrong in ["*", "*.example", "https://a.example", "a.example/ui"] {
        let mut serve = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
        serve.arg("serve").args(cluster.arguments(0));
        let output = serve.env("SISYPHUS_CONSOLE_HOSTS", wrong).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{wrong}");
        assert!(
            error.contains("api.console_hosts") && error.contains(wrong),
            "{error}"
        );
    }
}
