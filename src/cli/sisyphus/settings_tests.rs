//! Tests that every flag reaches the settings, and that loading the shown settings gives them again.

use std::collections::BTreeSet;

use clap::{Args, Command, FromArgMatches};
use toml::{Table, Value};

use super::{flags::Flags, serve::Serve};
use crate::{
    config::ConfigError,
    lifecycle::settings::{SettingField, Settings},
};

/// Command lines that together have every flag, each with another value than its default. Some flags exclude each other.
const LINES: [&str; 3] = [
    "--memory=512MiB --cluster=c --node=2 --name=b --member=1=a:1,a:2;2=b:1,b:2 --advertise=b:3,b:4 --data-dir=dir \
     --log=warn --history=7h --listen-client=:5 --listen-peer=:6 --listen-metrics=:7 --listen-resp=b:8 --resp-allow-flush \
     --resp-prefix=/redis/ --resp-timeout-ms=2s --cluster-secret-file=secret --stateful-set=set --shards=4 --split-at=20GiB \
     --zone=rack-7 --limit=cache_bytes=1MiB --cert-file=cert --key-file=key --trusted-ca-file=ca --client-cert-auth \
     --allow-plain --peer-cert-file=peer-cert --peer-key-file=peer-key --peer-trusted-ca-file=peer-ca --peer-client-cert-auth \
     --client-crl-file=crl --peer-crl-file=peer-crl --client-cert-allowed-hostname=x,y --peer-cert-allowed-cn=a,b \
     --peer-skip-client-san-verification --tls-min-version=TLS1.2 --tls-max-version=TLS1.3 \
     --cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 --client-cert-file=out-cert --client-key-file=out-key \
     --peer-client-cert-file=peer-out-cert --peer-client-key-file=peer-out-key --accept-cluster-secret-file=next \
     --accept-peers-without-secret --auth-token=jwt,sign-method=HS256,priv-key=shared --auth-token-ttl=1m --bcrypt-cost=5 \
     --console-host=console.example.com --watch-progress-interval-ms=1s --backup-to=backups --backup-every=1h \
     --backup-keep=3 --backup-archive-log=false --snapshot-format=etcd",
    "--join=a:2 --join-user-file=user --name=c --advertise=c:1,c:2 --peer-cert-file=cert --peer-key-file=key \
     --peer-trusted-ca-file=ca --peer-cert-allowed-hostname=a,b --mirror-from=etcd:2379 --mirror-user-file=root \
     --mirror-cacert=etcd-ca --mirror-cert=etcd-cert --mirror-key=etcd-key",
    "--node-id-from-hostname --member=1=a:1,a:2;2=b:1,b:2 --listen-grpc=b:3 --listen-http=b:4",
];

/// A file with the fields that have no flag.
const FILE: &str = "node = 1
    members = [{ id = 1, peer = 'a:1', client = 'a:2' }]
    security = { auto_tls = true, peer_auto_tls = true, self_signed_cert_validity = 2 }
    [startup]
    listen_client_urls = ['http://a:3']
    listen_client_http_urls = ['http://a:4']
    listen_peer_urls = ['http://a:5']
    listen_metrics_urls = ['http://a:6']
    host_whitelist = ['a']
    max_txn_ops = 7
    max_learners = 2
    quota_bytes = 8
    compaction_interval_ms = 9
    json_api = false
    ignore_common_name = true
    initial_cluster = { existing = true, client_url = 'https://proxy:443' }";

/// Loads a file and flags on the host `pod-1`, without variables.
pub(super) fn load<'a>(
    file: &str,
    flags: impl IntoIterator<Item = &'a str>,
) -> Result<Settings, ConfigError> {
    let command = Flags::augment_args(Command::new("serve").no_binary_name(true));
    let matches = command
        .mut_args(|arg| arg.env(None))
        .try_get_matches_from(flags);
    let flags = Flags::from_arg_matches(&matches.unwrap()).unwrap();
    Settings::load(file, flags.into_paths("pod-1")?)
}

/// Returns the settings of all command lines and of the file.
fn samples() -> Vec<Settings> {
    let of_flags = LINES.iter().map(|line| load("", line.split(' ')));
    of_flags
        .chain([load(FILE, [])])
        .map(Result::unwrap)
        .collect()
}

fn flag_name(word: &str) -> &str {
    word[2..].split('=').next().unwrap()
}

/// Returns the dotted paths of the values that are no tables.
fn paths(table: &Table) -> Vec<String> {
    let below = |(name, value): (&String, &Value)| match value {
        Value::Table(section) => {
            Vec::from_iter(paths(section).iter().map(|path| format!("{name}.{path}")))
        }
        _ => vec![name.clone()],
    };
    table.iter().flat_map(below).collect()
}

#[test]
fn the_samples_have_every_flag() {
    let given: BTreeSet<&str> = LINES
        .iter()
        .flat_map(|line| line.split(' '))
        .map(flag_name)
        .collect();
    let serve = Serve::command();
    // Only the flags of settings have variables, apart from the one that names the file.
    let settings = serve.get_arguments().filter(|arg| arg.get_env().is_some());
    let names = settings.filter_map(|arg| arg.get_long());
    let defined: BTreeSet<&str> = names.filter(|name| *name != "config").collect();
    let missing = Vec::from_iter(defined.symmetric_difference(&given));
    assert!(missing.is_empty(), "add these flags to LINES: {missing:?}");
}

#[test]
fn every_flag_changes_the_settings() {
    for line in LINES {
        let all = load("", line.split(' '));
        for flag in line.split(' ') {
            let others = line.split(' ').filter(|other| *other != flag);
            assert_ne!(load("", others), all, "{flag}");
        }
    }
}

#[test]
fn loading_the_shown_settings_gives_them_again() {
    for settings in samples() {
        let shown = toml::to_string(&settings.clone().into_file_form()).unwrap();
        assert_eq!(load(&shown, []), Ok(settings), "{shown}");
    }
}

#[test]
fn the_table_has_exactly_the_fields_that_are_shown() {
    let tables = samples()
        .into_iter()
        .map(|settings| Table::try_from(settings).unwrap());
    // These two tables have one row each.
    let row = |path: String| match path.split_once('.') {
        Some((table @ ("advertise" | "limits"), _)) => table.to_owned(),
        _ => path,
    };
    let mut shown: BTreeSet<String> = tables.flat_map(|table| paths(&table)).map(row).collect();
    // Both ports have one type of section, but only clients may be plain.
    assert!(shown.remove("tls.peer.allow_plain"));
    let listed = SettingField::all().filter(|field| !field.is_deprecated);
    assert_eq!(shown, listed.map(|field| field.path.to_owned()).collect());
}

#[test]
fn etcds_rules_for_members_need_a_url_and_exclude_joining() {
    let error = load(&FILE.replace("https://proxy:443", "proxy"), []).unwrap_err();
    assert_eq!(error.field, "startup.initial_cluster.client_url", "{error}");
    let error = load(FILE, ["--join=b:2"]).unwrap_err();
    assert_eq!(error.field, "startup.initial_cluster", "{error}");
}
