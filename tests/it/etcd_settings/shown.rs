//! `sicli config show` and `sisyphus serve --check`, with our own settings and with those of etcd.

use std::{fs, net::TcpListener, process::Command};

use serde_json::json;

use super::{CLIENT_TLS, PEER_TLS, Place, Site, wait_for};
use crate::support::free_addresses;

/// The content of the files with secrets.
const SECRET: &str = "the-secret-that-nobody-may-see-0123456789";

/// The flags that name these files.
const SECRET_FLAGS: &str = "--cluster-secret-file=secret --join-user-file=user --auth-token=jwt,sign-method=HS256,priv-key=shared";

/// The last line of a check that has passed.
const VALID: &str = "the settings and the files that they name are valid";

impl Site {
    fn with_secrets(name: &str) -> Site {
        let site = Site::with_certificates(name);
        site.write("secret", SECRET);
        site.write("shared", SECRET);
        site.write("user", &format!("root:{SECRET}"));
        site
    }

    /// Returns the output of `sicli config show`, once the node at `url` answers.
    fn shown(&self, url: &str) -> String {
        let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
        sicli.env_clear().current_dir(&self.0);
        sicli.args(["config", "show", "--endpoints", url]);
        if url.starts_with("https") {
            sicli.args([
                "--cacert=pki/ca.pem",
                "--cert=pki/server.pem",
                "--key=pki/server-key.pem",
            ]);
        }
        wait_for("config show", || {
            let output = sicli.output().unwrap();
            if !output.status.success() {
                return Err(String::from_utf8_lossy(&output.stderr).into_owned());
            }
            Ok(String::from_utf8(output.stdout).unwrap())
        })
    }

    /// Starts a node with `line`, then with what it shows, and asserts that it shows the same again. Returns that.
    fn restart_as_shown(&self, line: &str, url: &str) -> String {
        let first = self.start(line);
        let shown = self.shown(url);
        drop(first);
        self.write("node.toml", &shown);
        let _second = self.start("sisyphus serve --config node.toml");
        assert_eq!(self.shown(url), shown);
        shown
    }

    /// Asserts that a line passes the check. Returns the output.
    #[track_caller]
    fn assert_valid(&self, line: &str) -> String {
        let (code, log) = self.start(&format!("{line} --check")).end();
        assert!(
            code == Some(0) && log.contains(VALID),
            "{line}: {code:?} {log}"
        );
        log
    }
}

impl Place {
    /// Returns the line that starts this member alone, with our own settings.
    fn serve(&self) -> String {
        format!(
            "sisyphus serve --node 1 --member 1={},{}",
            self.peer, self.client
        )
    }
}

#[track_caller]
fn assert_has_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|it| it == *line), "{line} in {text}");
    }
}

#[test]
fn all_sections_are_shown_and_secrets_only_named() {
    let site = Site::with_secrets("shown");
    let a = Place::new("a");
    let line = format!(
        "{} {CLIENT_TLS} {SECRET_FLAGS} --tls-min-version=TLS1.3 --memory=512MiB --snapshot-format=etcd \
         --listen-resp=127.0.0.1:0 --console-host=console.example.com",
        a.serve()
    );
    let shown = site.restart_as_shown(&line, &format!("https://{}", a.client));
    let expected = [
        r#"tls_min_version = "TLS1.3""#,
        "memory_bytes = 536870912",
        r#"format = "etcd""#,
        r#"listen = "127.0.0.1:0""#,
        r#"console_hosts = ["console.example.com"]"#,
        r#"cluster_secret_file = "secret""#,
        r#"key_file = "pki/server-key.pem""#,
    ];
    assert_has_lines(&shown, &expected);
    assert!(
        !shown.contains(SECRET) && !shown.contains("PRIVATE KEY"),
        "{shown}"
    );
}

#[test]
fn the_settings_of_etcd_are_shown_as_a_file_of_our_own() {
    let site = Site::with_certificates("shown-etcd");
    let a = Place::new("a");
    let url = format!("https://{}", a.client);
    let line = format!("etcd {} {CLIENT_TLS} {PEER_TLS}", a.flags("https"));
    let shown = site.restart_as_shown(&line, &url);
    let urls = format!("listen_client_urls = [{url:?}]");
    assert_has_lines(
        &shown,
        &[&urls, "ignore_common_name = true", "existing = false"],
    );

    // With data, other initial settings are ignored. What is shown then must not bootstrap a second cluster.
    let line = format!("{line} --initial-cluster=b=https://{}", a.peer);
    assert!(
        site.assert_valid(&line)
            .contains("only if its data directory has data")
    );
    assert_has_lines(&site.restart_as_shown(&line, &url), &["existing = true"]);
    site.assert_refused(&format!("{line} --data-dir=new --check"), "lacks this node");
}

#[test]
fn the_first_listen_urls_are_shown_as_listen_addresses() {
    let site = Site::new("shown-listen");
    let a = Place::new("a");
    let [second, metrics] = free_addresses(2).try_into().unwrap();
    let line = format!(
        "etcd {} --listen-client-urls=http://{},http://{second}",
        a.flags("http"),
        a.client
    );
    for (url, address) in [
        (format!("http://{metrics}"), Some(&metrics)),
        ("unix://metrics:0".to_owned(), None),
    ] {
        let line = format!("{line} --listen-metrics-urls={url}");
        site.restart_as_shown(&line, &format!("http://{}", a.client));
        let changed = format!("--listen-client-urls=http://{second}");
        site.assert_valid(&format!("sisyphus serve --config node.toml {changed}"));
        let _process = site.start(&line);
        let expected = json!({ "peer": a.peer, "client": a.client, "metrics": address });
        assert_eq!(a.config()["listen"], expected);
    }
}

#[test]
fn a_check_binds_nothing_and_writes_nothing() {
    let site = Site::with_secrets("check");
    let a = Place::new("a");
    let _taken = [&a.peer, &a.client].map(|address| TcpListener::bind(address).unwrap());
    let files = format!("{CLIENT_TLS} {PEER_TLS} {SECRET_FLAGS} --backup-to=backups");
    site.assert_valid(&format!("{} {files}", a.serve()));
    site.assert_valid(&format!(
        "etcd {} {files} --force-new-cluster",
        a.flags("https")
    ));
    for dir in ["data", "a.etcd", "backups"] {
        assert!(!site.0.join(dir).exists(), "{dir}");
    }
    fs::create_dir(site.0.join("data")).unwrap();
    site.assert_valid(&a.serve());
    assert_eq!(fs::read_dir(site.0.join("data")).unwrap().count(), 0);
}

#[test]
fn a_check_passes_beside_the_running_node() {
    let site = Site::new("check-running");
    let a = Place::new("a");
    let _running = site.start(&a.serve());
    let config = a.config();
    site.assert_valid(&a.serve());
    assert_eq!(a.config(), config);
}

#[test]
fn a_check_fails_with_the_error_of_a_start() {
    let site = Site::with_secrets("check-errors");
    let a = Place::new("a");
    let missing_crl = format!("{CLIENT_TLS} --client-crl-file=absent");
    for (flags, field) in [
        ("--limit=tick_ms=0", "limits.tick_ms"),
        ("--memory=1MiB", "startup.memory_bytes"),
        (
            "--cert-file=absent --key-file=pki/server-key.pem",
            "tls.client.cert_file",
        ),
        (
            "--cert-file=pki/server.pem --key-file=secret",
            "tls.client.key_file",
        ),
        (&missing_crl, "crl_file"),
        ("--cluster-secret-file=absent", "cluster_secret_file"),
        ("--join-user-file=secret", "join_user_file"),
        (
            "--auth-token=jwt,sign-method=RS256,priv-key=secret",
            "auth.token",
        ),
        (
            "--listen-metrics=127.0.0.1:1 --listen-resp=127.0.0.1:1",
            "two listeners",
        ),
        ("--backup-to=ftp://backups", "backup.to"),
        ("--stateful-set=other", "stateful_set"),
    ] {
        let line = format!("{} --log=off {flags}", a.serve());
        let checked = site.assert_refused(&format!("{line} --check"), field);
        assert_eq!(site.assert_refused(&line, field), checked);
        assert!(!checked.contains(SECRET), "{checked}");
    }
}
