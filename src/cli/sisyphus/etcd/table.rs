//! The table of etcd's settings.

use self::Treatment::*;
use super::value::ValueKind::{self, *};
use crate::config::VALUE_BYTES_MAX;

/// A setting of etcd.
#[derive(Debug)]
pub(super) struct EtcdSetting {
    /// The name of its flag, without dashes in front.
    pub name: &'static str,
    /// True if it also has this name with [`EXPERIMENTAL`] in front.
    pub was_experimental: bool,
    /// The syntax of its value.
    pub kind: ValueKind,
    /// The effect.
    pub treatment: Treatment,
    /// Its meaning if it is honoured; otherwise the reason why not.
    pub note: &'static str,
}

/// The effect of a setting. False, `off` and an empty value are never refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    /// Honoured: it is the field of our configuration at this path. A duration becomes milliseconds; 0 or less is the default.
    To(&'static str),
    /// The same for a number, which is lowered to this maximum with a warning.
    Capped(&'static str, i64),
    /// Honoured, by a rule of its own.
    Translated,
    /// Harmless, and ignored with a line in the log.
    Ignored,
    /// Ignored with a warning, because it concerns security, the place of data, or a guard that the operator may rely on.
    Warned,
    /// Refused.
    Refused,
    /// Refused as a flag. A variable or a key of the file is ignored with a warning. etcd 3.6 does the same.
    RefusedAsFlag,
    /// Refused if the data directory is empty. Later, etcd ignores it as well.
    RefusedAtFirstStart,
}

/// The prefix of the former names of settings.
pub(super) const EXPERIMENTAL: &str = "experimental-";

/// The flags that etcd itself ignores. None takes a separate value.
pub(super) const OBSOLETE_FLAGS: [&str; 15] = [
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "config",
    "force",
    "max-result-buffer",
    "max-retry-attempts",
    "peer-election-timeout",
    "peer-heartbeat-interval",
    "retry-interval",
    "snapshot",
    "test.coverprofile",
    "test.outputdir",
    "v",
    "vv",
];

/// All settings of etcd 3.5 and 3.6, under the headings of the manual.
#[rustfmt::skip]
pub(super) const SECTIONS: &[(&str, &[EtcdSetting])] = &[
    ("Member", &[
        setting("name", Text, To("name"), "name of this member"),
        setting("data-dir", Text, To("data_dir"), "directory of all persistent data"),
        setting("wal-dir", Text, Warned, "the log is kept in the data directory"),
        setting("config-file", Text, Translated, "YAML file that replaces all other flags and variables of etcd"),
        setting("heartbeat-interval", Number, Translated, "milliseconds between two heartbeats"),
        setting("election-timeout", Number, Translated, "milliseconds without a leader before an election; at least five heartbeats, at most 50000; a request may take 5 s and two of these"),
        setting("initial-election-tick-advance", Switch, Ignored, "a node that starts waits for one election timeout"),
        setting("pre-vote", Switch, Ignored, "every election has a pre-vote"),
        setting("force-new-cluster", Switch, Translated, "removes all other members at the start, as `sisyphus force-new-cluster` does"),
    ]),
    ("Addresses", &[
        setting("listen-client-urls", Urls, To("startup.listen_client_urls"), "addresses for clients, each encrypted as its scheme says"),
        setting("listen-client-http-urls", Urls, To("startup.listen_client_http_urls"), "addresses for probes, metrics and the JSON API under `/v3/` alone"),
        setting("listen-peer-urls", Urls, To("startup.listen_peer_urls"), "addresses for peers, all with the same scheme"),
        setting("listen-metrics-urls", Urls, To("startup.listen_metrics_urls"), "addresses for probes and metrics; `https` has the certificates of clients"),
        setting("advertise-client-urls", Urls, Translated, "address for clients in the member list; only the first one is published"),
        setting("socket-reuse-address", Switch, Ignored, "`SO_REUSEADDR` is always set"),
        setting("socket-reuse-port", Switch, Ignored, "two processes never share a port"),
    ]),
    ("Cluster", &[
        setting("initial-advertise-peer-urls", Urls, Translated, "address for peers in the member list; only one is published"),
        setting("initial-cluster", Text, Translated, "`NAME=URL` of up to seven members, in any order"),
        setting("initial-cluster-state", Choice(&["new", "existing"]), Translated, "`new` bootstraps a cluster, unless a peer reports that `etcdctl member add` has added this node; `existing` joins as the member that `member add` has added"),
        setting("initial-cluster-token", Text, Translated, "distinguishes clusters with the same initial members"),
        setting("strict-reconfig-check", Switch, Ignored, "a change that would lose the quorum is always refused"),
        graduated("max-learners", Number, To("startup.max_learners"), "the leader refuses to add more learners; without it, only the limit of 16 members applies"),
        graduated("downgrade-check-time", Duration, Ignored, "etcd's downgrade API is not served"),
        setting("discovery", Text, RefusedAtFirstStart, "there is no discovery service; use `--initial-cluster`"),
        setting("discovery-srv", Text, RefusedAtFirstStart, "SRV records are not read; use `--initial-cluster`"),
        setting("discovery-endpoints", List, RefusedAtFirstStart, "there is no discovery service; use `--initial-cluster`"),
        setting("discovery-cacert", Text, Warned, "there is no discovery"),
        setting("discovery-cert", Text, Warned, "there is no discovery"),
        setting("discovery-key", Text, Warned, "there is no discovery"),
        setting("discovery-user", Text, Warned, "there is no discovery"),
        setting("discovery-password", Text, Warned, "there is no discovery"),
        setting("discovery-token", Text, Warned, "there is no discovery"),
        setting("discovery-insecure-skip-tls-verify", Switch, Ignored, "there is no discovery"),
        setting("discovery-insecure-transport", Switch, Ignored, "there is no discovery"),
        setting("discovery-dial-timeout", Duration, Ignored, "there is no discovery"),
        setting("discovery-request-timeout", Duration, Ignored, "there is no discovery"),
        setting("discovery-keepalive-time", Duration, Ignored, "there is no discovery"),
        setting("discovery-keepalive-timeout", Duration, Ignored, "there is no discovery"),
        setting("discovery-fallback", Choice(&["exit", "proxy"]), Ignored, "there is no discovery"),
        setting("discovery-proxy", Text, Ignored, "there is no discovery"),
        setting("discovery-srv-name", Text, Ignored, "there is no discovery"),
    ]),
    ("Certificates", &[
        setting("cert-file", Text, To("tls.client.cert_file"), "certificate for clients"),
        setting("key-file", Text, To("tls.client.key_file"), "its private key"),
        setting("trusted-ca-file", Text, To("tls.client.trusted_ca_file"), "CA certificates by which those of clients must be signed"),
        setting("client-cert-auth", Switch, To("tls.client.client_cert_auth"), "the common name of a client's certificate is its user; needs `--trusted-ca-file`"),
        setting("client-crl-file", Text, To("security.client_crl_file"), "revoked certificates of clients"),
        setting("client-cert-allowed-hostname", List, To("security.client_cert_allowed_hostname"), "a client's certificate must be valid for one of these hosts"),
        setting("client-cert-file", Text, To("security.client_cert_file"), "certificate for requests to the client ports of members, and of the JSON API on a plain port"),
        setting("client-key-file", Text, To("security.client_key_file"), "its private key"),
        setting("auto-tls", Switch, Translated, "without `--cert-file`, generates a self-signed certificate in `fixtures/client` of the data directory"),
        setting("peer-cert-file", Text, To("tls.peer.cert_file"), "certificate for peers; needs `--peer-trusted-ca-file`"),
        setting("peer-key-file", Text, To("tls.peer.key_file"), "its private key"),
        setting("peer-trusted-ca-file", Text, To("tls.peer.trusted_ca_file"), "CA certificates of the peers"),
        setting("peer-client-cert-auth", Switch, To("tls.peer.client_cert_auth"), "peers must present a certificate; with TLS they always must"),
        setting("peer-crl-file", Text, To("security.peer_crl_file"), "revoked certificates of peers"),
        setting("peer-cert-allowed-cn", List, To("security.peer_cert_allowed_cn"), "a peer's certificate must have one of these common names"),
        setting("peer-cert-allowed-hostname", List, To("security.peer_cert_allowed_hostname"), "a peer's certificate must be valid for one of these hosts"),
        graduated("peer-skip-client-san-verification", Switch, To("security.peer_skip_client_san_verification"), "a peer's certificate need not name its address"),
        setting("peer-client-cert-file", Text, To("security.peer_client_cert_file"), "certificate for connections that this node opens to peers"),
        setting("peer-client-key-file", Text, To("security.peer_client_key_file"), "its private key"),
        setting("peer-auto-tls", Switch, Translated, "the same for peers, which are then encrypted but not verified"),
        setting("self-signed-cert-validity", Number, To("security.self_signed_cert_validity"), "years for which a generated certificate is valid"),
        setting("tls-min-version", Choice(&["TLS1.2", "TLS1.3"]), To("security.tls_min_version"), "oldest version of TLS"),
        setting("tls-max-version", Choice(&["TLS1.2", "TLS1.3"]), To("security.tls_max_version"), "newest version of TLS"),
        setting("cipher-suites", List, To("security.cipher_suites"), "cipher suites of TLS 1.2; those with CBC or without ECDHE are left out with a warning"),
    ]),
    ("Clients", &[
        setting("auth-token", Text, To("auth.token"), "`simple`, or `jwt` with its options"),
        setting("auth-token-ttl", Number, Capped("auth.token_ttl_s", 31_536_000), "seconds after which an unused simple token expires; at most a year"),
        setting("bcrypt-cost", Number, Translated, "effort to hash a password, from 4 to 31; above 20 it counts as 20"),
        setting("host-whitelist", List, To("startup.host_whitelist"), "host names that HTTP requests without TLS may have"),
        setting("cors", List, Warned, "pages of other origins are always refused"),
        setting("enable-grpc-gateway", Switch, To("startup.json_api"), "false turns the JSON API under `/v3/` off"),
        setting("max-request-bytes", Number, Capped("limits.value_bytes_max", VALUE_BYTES_MAX as i64), "maximum size of a value, at most 32 MiB; a whole write may have 1 MiB more"),
        setting("max-txn-ops", Number, To("startup.max_txn_ops"), "maximum number of conditions, and of operations in each branch, of a transaction"),
        setting("max-concurrent-streams", Number, Ignored, "a connection has up to 4096 streams"),
        graduated("watch-progress-notify-interval", Duration, To("api.watch_progress_interval_ms"), "time between two progress notifications of a watch"),
        setting("grpc-keepalive-min-time", Duration, Ignored, "clients may send pings at any rate"),
        setting("grpc-keepalive-interval", Duration, Ignored, "the server sends a ping after 30 s of silence"),
        setting("grpc-keepalive-timeout", Duration, Ignored, "a ping has 30 s"),
        setting("raft-read-timeout", Duration, Ignored, "pings detect a broken connection to a peer within 4 s"),
        setting("raft-write-timeout", Duration, Ignored, "pings detect a broken connection to a peer within 4 s"),
    ]),
    ("Storage", &[
        setting("auto-compaction-mode", Choice(&["periodic", "revision"]), Translated, "`periodic` compacts once in each retention, and at least hourly; `revision` every five minutes"),
        setting("auto-compaction-retention", Text, Translated, "old revisions to keep: hours, a duration, or a number of revisions; 0 keeps all"),
        graduated("snapshot-catchup-entries", Number, Capped("limits.log_entries_kept", 1 << 32), "entries that the log keeps for a slow follower, within `limits.log_bytes_kept`"),
        setting("quota-backend-bytes", Integer, To("startup.quota_bytes"), "a larger store is a finding of the health report; puts are refused only when the disk is nearly full, and `etcd_server_quota_backend_bytes` follows the disk"),
        setting("snapshot-count", Number, Ignored, "the log is shortened whenever the storage engine has written its tables"),
        setting("max-snapshots", Number, Ignored, "there are no snapshot files"),
        setting("max-wals", Number, Ignored, "segments of the log are released as soon as nobody needs them"),
        setting("unsafe-no-fsync", Switch, Ignored, "every write is synced"),
        setting("backend-batch-interval", Duration, Ignored, "there is no bbolt file"),
        setting("backend-batch-limit", Integer, Ignored, "there is no bbolt file"),
        graduated("backend-bbolt-freelist-type", Text, Ignored, "there is no bbolt file"),
        graduated("bootstrap-defrag-threshold-megabytes", Number, Ignored, "nothing needs defragmentation"),
        setting("experimental-stop-grpc-service-on-defrag", Switch, Ignored, "nothing needs defragmentation"),
        graduated("memory-mlock", Switch, Ignored, "there is no bbolt file"),
        setting("experimental-txn-mode-write-with-shared-buffer", Switch, Ignored, "there is no bbolt file"),
        graduated("compaction-batch-limit", Integer, Ignored, "the storage engine drops old revisions in the background"),
        graduated("compaction-sleep-interval", Duration, Ignored, "the storage engine drops old revisions in the background"),
        setting("experimental-initial-corrupt-check", Switch, Ignored, "the replicas always compare their state"),
        graduated("corrupt-check-time", Duration, Ignored, "the replicas compare their writes every second, and their stored data every hour"),
        setting("experimental-compact-hash-check-enabled", Switch, Ignored, "the replicas always compare their state"),
        graduated("compact-hash-check-time", Duration, Ignored, "the replicas compare their stored data every hour"),
        setting("experimental-enable-lease-checkpoint", Switch, Translated, "always on: the remaining times of leases are recorded every five minutes, and a new leader continues with them"),
        setting("experimental-enable-lease-checkpoint-persist", Switch, Translated, "always on: those times outlast a restart"),
        setting("feature-gates", Gates, Ignored, "checkpoints of leases and checks for corruption are always on, and the system chooses the source address for peers; an unknown gate is an error"),
    ]),
    ("Log and metrics", &[
        setting("log-level", Choice(&["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]), Translated, "lowest level in the log; those above `error` count as `error`"),
        graduated("warning-unary-request-duration", Duration, Capped("limits.slow_request_ms", 600_000), "duration from which on a request is reported in the log; at most ten minutes"),
        graduated("warning-apply-duration", Duration, Ignored, "the report of a slow request has the time of each stage"),
        setting("logger", Text, Ignored, "the log is text on standard error"),
        setting("log-format", Text, Ignored, "the log is text on standard error"),
        setting("log-outputs", List, Ignored, "the log is text on standard error"),
        setting("enable-log-rotation", Switch, Ignored, "the log is text on standard error"),
        setting("log-rotation-config-json", Text, Ignored, "the log is text on standard error"),
        setting("metrics", Text, Ignored, "all metrics are always served"),
        setting("enable-pprof", Switch, Ignored, "there is no profiler of Go"),
        graduated("enable-distributed-tracing", Switch, Ignored, "no traces are sent"),
        graduated("distributed-tracing-address", Text, Ignored, "no traces are sent"),
        graduated("distributed-tracing-service-name", Text, Ignored, "no traces are sent"),
        graduated("distributed-tracing-instance-id", Text, Ignored, "no traces are sent"),
        graduated("distributed-tracing-sampling-rate", Integer, Ignored, "no traces are sent"),
    ]),
    ("Version 2", &[
        setting("enable-v2", Switch, RefusedAsFlag, "the API of version 2 is not served, as in etcd 3.6"),
        setting("experimental-enable-v2v3", Text, RefusedAsFlag, "the API of version 2 is not served, as in etcd 3.6"),
        setting("v2-deprecation", Text, Ignored, "there is no store of version 2"),
        setting("proxy", Choice(&["off", "on", "readonly"]), Refused, "there is no proxy; point the clients at the members"),
        setting("proxy-failure-wait", Number, Ignored, "there is no proxy"),
        setting("proxy-refresh-interval", Number, Ignored, "there is no proxy"),
        setting("proxy-dial-timeout", Number, Ignored, "there is no proxy"),
        setting("proxy-write-timeout", Number, Ignored, "there is no proxy"),
        setting("proxy-read-timeout", Number, Ignored, "there is no proxy"),
    ]),
];

const fn setting(
    name: &'static str,
    kind: ValueKind,
    treatment: Treatment,
    note: &'static str,
) -> EtcdSetting {
    EtcdSetting {
        name,
        was_experimental: false,
        kind,
        treatment,
        note,
    }
}

/// Returns a setting that also has its former, experimental name.
const fn graduated(
    name: &'static str,
    kind: ValueKind,
    treatment: Treatment,
    note: &'static str,
) -> EtcdSetting {
    EtcdSetting {
        was_experimental: true,
        ..setting(name, kind, treatment, note)
    }
}

impl EtcdSetting {
    /// Returns all settings.
    pub fn all() -> impl Iterator<Item = &'static EtcdSetting> {
        SECTIONS.iter().flat_map(|(_, settings)| *settings)
    }

    /// Returns the setting whose present or former flag has this name.
    pub fn named(name: &str) -> Option<&'static EtcdSetting> {
        let present = name.strip_prefix(EXPERIMENTAL);
        EtcdSetting::all().find(|setting| {
            setting.name == name || setting.was_experimental && present == Some(setting.name)
        })
    }

    /// Returns the names of its flags.
    pub fn names(&self) -> impl Iterator<Item = String> + use<> {
        let former = self
            .was_experimental
            .then(|| format!("{EXPERIMENTAL}{}", self.name));
        [self.name.to_owned()].into_iter().chain(former)
    }
}
