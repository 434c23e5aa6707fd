//! Flags, variables and the file: their syntax, precedence and defaults, and the table of settings.

use std::{fs, process::Command};

use serde_json::json;
use sisyphus::{
    client::{Client, Connections},
    env::{Clock, machine_rng},
};

use super::{Place, Site};
use crate::support::{PATIENCE, needs};

#[test]
fn the_manual_has_the_present_table() {
    let (code, table) = Site::new("manual").start("sisyphus etcd-settings").end();
    let manual = fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/docs/etcd-settings.md"
    ))
    .unwrap();
    assert!(code == Some(0) && table.contains("--cert-file"));
    let reference = &manual[manual.find("### Member\n").unwrap()..];
    assert!(
        reference == table,
        "replace the end of docs/etcd-settings.md by the output of `sisyphus etcd-settings`"
    );
}

#[test]
fn the_help_has_the_flags_of_an_installed_etcd() {
    let Some(etcd) = needs::tool(&needs::ETCD) else {
        return;
    };
    let site = Site::new("help");
    let (code, help) = site.start("etcd -h").end();
    assert_eq!(code, Some(0));
    let theirs = Command::new(etcd).arg("--help").output().unwrap();
    let theirs = String::from_utf8([theirs.stdout, theirs.stderr].concat()).unwrap();
    let flags = theirs
        .lines()
        .filter_map(|line| line.strip_prefix("  --")?.split_whitespace().next());
    // Release 3.5 has removed these.
    let flags: Vec<&str> = flags
        .filter(|flag| !["debug", "log-package-levels"].contains(flag))
        .collect();
    let missing: Vec<_> = flags
        .iter()
        .filter(|flag| !help.contains(&format!("  --{flag}\n")))
        .collect();
    assert!(flags.len() > 50 && missing.is_empty(), "{missing:?}");
    assert!(
        site.start("etcd --version")
            .end()
            .1
            .starts_with("etcd Version: 3.6.")
    );
}

#[test]
fn only_the_name_etcd_brings_its_defaults() {
    let site = Site::new("defaults");
    let a = Place::new("a");
    let process = site.start(&format!("etcd {}", a.flags("http").replace("--name=a", "")));
    let config = a.config();
    assert_eq!(
        (&config["name"], &config["history"]),
        (&json!("default"), &json!("forever"))
    );
    let limits = [
        "tick_ms",
        "heartbeat_ticks",
        "election_ticks",
        "value_bytes_max",
    ]
    .map(|name| &config["limits"][name]);
    assert_eq!(limits, [100, 1, 10, 1_572_864]);
    assert!(site.0.join("default.etcd/IDENTITY").exists());
    drop(process);
    let _process = site.start(&format!("sisyphus serve {}", a.flags("http")));
    let config = a.config();
    assert_eq!(
        (&config["data_dir"], &config["history"]),
        (&json!("data"), &json!("1h"))
    );
}

#[test]
fn flags_have_the_syntax_of_go_and_the_meanings_of_etcd() {
    let site = Site::new("meanings");
    let a = Place::new("a");
    for (flags, field, expected) in [
        ("--log-level WARN", "/log", json!("warn")),
        ("-auto-compaction-retention 8", "/history", json!("8h")),
        ("-auto-compaction-retention=1.5h", "/history", json!("90m")),
        (
            "--auto-compaction-retention 8 --auto-compaction-mode revision",
            "/history",
            json!(8),
        ),
        (
            "--auto-compaction-retention=5m",
            "/startup/compaction_interval_ms",
            json!(300_000),
        ),
        (
            "--auto-compaction-retention=8",
            "/startup/compaction_interval_ms",
            json!(3_600_000),
        ),
        (
            "--election-timeout=600 --grpc-keepalive-interval=-1s",
            "/limits/request_timeout_ms",
            json!(6_200),
        ),
        (
            "--auth-token-ttl=99999999",
            "/auth/token_ttl_s",
            json!(31_536_000),
        ),
        ("--bcrypt-cost=31", "/auth/bcrypt_cost", json!(20)),
        ("--bcrypt-cost=32", "/auth/bcrypt_cost", json!(10)),
        (
            "--heartbeat-interval 20 --election-timeout=0x96 --pre-vote=F --cert-file=",
            "/limits/election_ticks",
            json!(7),
        ),
        (
            "--max-request-bytes=1 --max-request-bytes=33554432 --limit priority=2",
            "/limits/value_bytes_max",
            json!(33_554_432),
        ),
        (
            "--experimental-warning-unary-request-duration=2s -v --quota-backend-bytes -1",
            "/limits/slow_request_ms",
            json!(2_000),
        ),
    ] {
        // Each start waits for an election. The flags of a row override these.
        let timers = "--heartbeat-interval=20 --election-timeout=100";
        let _process = site.start(&format!("etcd {} {timers} {flags}", a.flags("http")));
        assert_eq!(a.config().pointer(field), Some(&expected), "{flags}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_operations_in_a_transaction_is_configurable() {
    let site = Site::new("operations");
    let a = Place::new("a");
    for (flag, most) in [
        ("", 128),
        ("--max-txn-ops=1000", 1_000),
        ("--max-txn-ops=3", 3),
    ] {
        let _process = site.start(&format!("etcd {} {flag}", a.flags("http")));
        a.config();
        let connections = Connections::new(std::slice::from_ref(&a.client)).unwrap();
        let mut client = Client::new(connections, PATIENCE, Clock::system(), machine_rng());
        let puts = |count: usize| {
            (0..count)
                .map(|key| (key.to_string().into(), "value".into()))
                .collect()
        };
        client.put_all(puts(most)).await.unwrap();
        let error = client.put_all(puts(most + 1)).await.unwrap_err();
        assert!(error.to_string().contains("too many operations"), "{error}");
    }
}

#[test]
fn invalid_and_unsupported_settings_are_refused() {
    let site = Site::new("refused");
    site.write(
        "names.yaml",
        "client-transport-security:\n  allowed-cn: [a]\n",
    );
    site.write("broken.yaml", "name: [");
    site.write("own.toml", "node = 1");
    let a = Place::new("a");
    for (flags, expected) in [
        ("--nonsense", "flag provided but not defined"),
        ("--client-cert-auth true", "is not a valid flag"),
        ("--data-dir", "flag needs an argument"),
        ("--snapshot-count=many", "use an integer"),
        ("--pre-vote=", "use true or false"),
        ("--listen-client-urls=unix://", "a path of up to"),
        ("--feature-gates=Nonsense=true", "InitialCorruptCheck"),
        ("--heartbeat-interval=0", "from 1 ms"),
        ("--election-timeout=400", "5 intervals"),
        ("--auto-compaction-retention=-1", "number of hours"),
        ("--enable-v2", "version 2"),
        ("--proxy=on", "no proxy"),
        (
            "--corrupt-check-time=1s --experimental-corrupt-check-time=1s",
            "conflicts with",
        ),
        ("--member=1=a:1,a:2 --node=1", "in one way only"),
        ("--config-file=names.yaml", "allowed-cn"),
        ("--config-file=broken.yaml", "is invalid"),
        ("--config-file=own.toml", "belongs to --config"),
        ("--config-file=/dev/zero", "at most 1048576 bytes"),
        ("--config-file=absent.yaml", "cannot be read"),
    ] {
        site.assert_refused(&format!("etcd {} {flags}", a.flags("http")), expected);
    }
    site.assert_refused(
        &format!("ETCD_NAME=b etcd {}", a.flags("http")),
        "conflicts with --name",
    );
    site.assert_refused(
        &format!("etcd --listen-client-urls=http://{}", a.client),
        "--advertise-client-urls",
    );
    assert!(!site.0.join("a.etcd").exists());
}

#[test]
fn a_file_replaces_flags_and_variables_and_everything_ignored_is_logged() {
    let site = Site::new("file");
    let a = Place::new("a");
    let Place { peer, client, .. } = &a;
    site.write(
        "etcd.yaml",
        &format!(
            "name: 7\ndata-dir:\nlisten-peer-urls: http://{peer}\ninitial-advertise-peer-urls: http://{peer}\n\
             listen-client-urls: http://{client}\nadvertise-client-urls: http://{client}\ninitial-cluster:\n\
             quota-backend-bytes: 8e+09\nwarning-unary-request-duration: 2000000000\nauto-compaction-retention: '1'\n\
             proxy: 'off'\nenable-v2: true\npre-vote: yes\nlog-outputs: [stderr]\ndiscovery-password: hunter2\n\
             client-transport-security:\n  cert-file:\n  client-cert-auth: false\n  auto-tls: false\n  ca-file: x\n\
             peer-transport-security:\n"
        ),
    );
    let process =
        site.start("ETCD_CONFIG_FILE=etcd.yaml ETCD_DATA_DIR=x ETCD_NONSENSE=1 etcd --cert-file=y");
    let config = a.config();
    assert_eq!(
        (&config["data_dir"], &config["history"]),
        (&json!("7.etcd"), &json!("1h"))
    );
    assert_eq!(config["limits"]["slow_request_ms"], 2_000);
    assert_eq!(config["startup"]["quota_bytes"], 8_000_000_000_u64);
    for warned in [
        "ETCD_DATA_DIR",
        "ETCD_NONSENSE",
        "--cert-file",
        "ca-file",
        "enable-v2",
        "discovery-password",
    ] {
        assert!(process.logged(warned).contains("WARN"));
    }
    assert!(process.logged("pre-vote is ignored").contains("INFO"));
    assert!(!process.log().contains("hunter2"));
}

#[test]
fn variables_apply_only_without_member_settings_of_our_own() {
    let site = Site::new("variables");
    let a = Place::new("a");
    let Place { peer, client, .. } = &a;
    let process = site.start(&format!(
        "ETCD_DATA_DIR=moved ETCD_CERT_FILE=x ETCD_CONFIG_FILE=y ETCD_SNAPSHOT_COUNT=z ETCD_SERVICE_HOST=h \
         sisyphus serve --node 1 --member 1={peer},{client} --log error"
    ));
    assert_eq!(a.config()["data_dir"], "data");
    for name in ["ETCD_DATA_DIR", "ETCD_CERT_FILE", "ETCD_CONFIG_FILE"] {
        assert!(process.logged(name).contains("WARN"));
    }
    assert!(!process.log().contains("ETCD_SERVICE_HOST"));
    drop(process);
    let process = site.start(&format!(
        "ETCD_DATA_DIR=moved ETCD_NAME=b ETCD_WAL_DIR= sisyphus serve {}",
        a.flags("http")
    ));
    assert_eq!(a.config()["data_dir"], "moved");
    assert!(
        process
            .logged("`name` has both")
            .contains("our own applies")
    );
    site.assert_refused("sisyphus serve --data-dir x", "is required");
}
