//! The table of all settings. The flags, the variables, the forms of values in the file and `docs/settings.md` come from it.

use super::typed::ValueForm::{self, *};

/// A field of [`Settings`](super::Settings).
#[derive(Clone, Copy, Debug)]
pub struct SettingField {
    /// The dotted path in the file.
    pub path: &'static str,
    /// The form in which users type the value.
    pub form: ValueForm,
    /// The meaning in one line, which may end in ` [default: …]`.
    pub help: &'static str,
    /// The flag; `None` if only the file and etcd's settings have the field.
    pub flag: Option<SettingFlag>,
    /// True if the help and the manual omit the field.
    pub is_deprecated: bool,
}

/// The flag and the environment variable of a field.
#[derive(Clone, Copy, Debug)]
pub struct SettingFlag {
    /// The name, without dashes in front.
    pub name: &'static str,
    /// The placeholder for the value in the help.
    pub value_name: &'static str,
    /// The name of the variable.
    pub variable: &'static str,
}

/// All fields, under the headings of the help and the manual.
#[rustfmt::skip]
pub const FIELDS: &[(&str, &[SettingField])] = &[
    ("Node and cluster", &[
        field("startup.memory_bytes", Size, "Memory that the node may use, such as 512MiB; it sizes memtables, cache and buffers [default: the limit of its cgroup]")
            .flag("memory", "SIZE", "SISYPHUS_MEMORY"),
        field("cluster", Text, "Cluster name [default: sisyphus]")
            .flag("cluster", "NAME", "SISYPHUS_CLUSTER"),
        field("join", List, "Client addresses of members of an existing cluster to join, if the data directory is empty")
            .flag("join", "HOST:PORT,..", "SISYPHUS_JOIN"),
        field("join_user_file", Path, "File with NAME:PASSWORD of a root user, to join a cluster that has users")
            .flag("join-user-file", "FILE", "SISYPHUS_JOIN_USER_FILE"),
        field("name", Text, "Name of this node [default: from its --member entry]")
            .flag("name", "NAME", "SISYPHUS_NAME"),
        field("advertise", Addresses, "Addresses of this node as other nodes and clients reach it [default: from its --member entry]")
            .flag("advertise", "PEER,CLIENT", "SISYPHUS_ADVERTISE"),
        field("node", Number, "Id of this node among the initial members")
            .flag("node", "NUMBER", "SISYPHUS_NODE"),
        field("node", NodeOfHost, "Derive the node id from the host name: pod NAME-2 is node 3")
            .flag("node-id-from-hostname", "BOOL", "SISYPHUS_NODE_ID_FROM_HOSTNAME"),
        field("data_dir", Path, "Data directory; one per node [default: data]")
            .flag("data-dir", "DIR", "SISYPHUS_DATA_DIR"),
        field("log", Text, "Log filter: a level, or target=level,… [default: info]")
            .flag("log", "FILTER", "SISYPHUS_LOG"),
        field("history", Text, "Old revisions to keep: a duration (1h), a number of revisions (10000), or forever [default: 1h]")
            .flag("history", "HISTORY", "SISYPHUS_HISTORY"),
        field("listen.client", Text, "Listen address for clients [default: the advertised port]")
            .flag("listen-client", "HOST:PORT", "SISYPHUS_LISTEN_CLIENT"),
        field("listen.grpc", Text, "Deprecated spelling of --listen-client")
            .flag("listen-grpc", "HOST:PORT", "SISYPHUS_LISTEN_GRPC").deprecated(),
        field("listen.http", Text, "Deprecated second listen address for clients")
            .flag("listen-http", "HOST:PORT", "SISYPHUS_LISTEN_HTTP").deprecated(),
        field("listen.peer", Text, "Listen address for peers [default: the advertised port]")
            .flag("listen-peer", "HOST:PORT", "SISYPHUS_LISTEN_PEER"),
        field("listen.metrics", Text, "Additional listen address for probes and metrics, without encryption")
            .flag("listen-metrics", "HOST:PORT", "SISYPHUS_LISTEN_METRICS"),
        field("resp.listen", Text, "Listen address for Redis clients, with the encryption and the users of the other clients [default: none]")
            .flag("listen-resp", "HOST:PORT", "SISYPHUS_LISTEN_RESP"),
        field("resp.allow_flush", Switch, "Let FLUSHDB and FLUSHALL delete all keys, also those of etcd clients such as Kubernetes")
            .flag("resp-allow-flush", "BOOL", "SISYPHUS_RESP_ALLOW_FLUSH"),
        field("resp.prefix", Text, "Prefix of the keys of Redis' database 0, which then reaches no other keys [default: none]")
            .flag("resp-prefix", "PREFIX", "SISYPHUS_RESP_PREFIX"),
        field("resp.timeout_ms", Milliseconds, "Time that a Redis command has; keep it below the timeout of the clients [default: 4/5 of request_timeout_ms]")
            .flag("resp-timeout-ms", "MS", "SISYPHUS_RESP_TIMEOUT_MS"),
        field("cluster_secret_file", Path, "Secret by which members authenticate each other without certificates")
            .flag("cluster-secret-file", "FILE", "SISYPHUS_CLUSTER_SECRET_FILE"),
        field("stateful_set", Text, "Kubernetes StatefulSet of this pod; when it is scaled down, the node leaves the cluster")
            .flag("stateful-set", "NAME", "SISYPHUS_STATEFUL_SET"),
        field("startup.shards", Number, "Number of shards that the keys are divided among, also in a running cluster; more than 1 cannot be undone [default: 1]")
            .flag("shards", "N", "SISYPHUS_SHARDS"),
        field("startup.split_at_bytes", Size, "Size of the store, such as 20GiB, from which on --shards takes effect [default: at once]")
            .flag("split-at", "SIZE", "SISYPHUS_SPLIT_AT"),
        field("startup.zone", Text, "Zone or rack of this node; the replicas of a shard are placed in different ones")
            .flag("zone", "NAME", "SISYPHUS_ZONE"),
        field("members", Members, "Initial member as ID=PEER,CLIENT; repeat the flag, or separate members with ';'")
            .flag("member", "MEMBER", "SISYPHUS_MEMBERS"),
        field("limits", Limits, "Field of `[limits]` as NAME=VALUE, for example cache_bytes=64MiB; repeat the flag, or separate fields with ';'")
            .flag("limit", "LIMIT", "SISYPHUS_LIMITS"),
    ]),
    ("Encryption", &[
        field("tls.client.cert_file", Path, "Certificate for clients (PEM); reloaded when the file changes")
            .flag("cert-file", "FILE", "SISYPHUS_CERT_FILE"),
        field("tls.client.key_file", Path, "Private key of the certificate for clients")
            .flag("key-file", "FILE", "SISYPHUS_KEY_FILE"),
        field("tls.client.trusted_ca_file", Path, "CA certificates by which those of clients must be signed")
            .flag("trusted-ca-file", "FILE", "SISYPHUS_TRUSTED_CA_FILE"),
        field("tls.client.client_cert_auth", Switch, "Require certificates of clients; implied by --trusted-ca-file")
            .flag("client-cert-auth", "BOOL", "SISYPHUS_CLIENT_CERT_AUTH"),
        field("tls.client.allow_plain", Switch, "Accept clients without TLS as well, while they change over")
            .flag("allow-plain", "BOOL", "SISYPHUS_ALLOW_PLAIN"),
        field("tls.peer.cert_file", Path, "Certificate for peers, used in both directions")
            .flag("peer-cert-file", "FILE", "SISYPHUS_PEER_CERT_FILE"),
        field("tls.peer.key_file", Path, "Private key of the certificate for peers")
            .flag("peer-key-file", "FILE", "SISYPHUS_PEER_KEY_FILE"),
        field("tls.peer.trusted_ca_file", Path, "CA certificates of the peers")
            .flag("peer-trusted-ca-file", "FILE", "SISYPHUS_PEER_TRUSTED_CA_FILE"),
        field("tls.peer.client_cert_auth", Switch, "Require certificates of peers; always on, accepted for compatibility with etcd")
            .flag("peer-client-cert-auth", "BOOL", "SISYPHUS_PEER_CLIENT_CERT_AUTH"),
        field("security.client_crl_file", Path, "Revoked certificates of clients (PEM or DER); reloaded when the file changes")
            .flag("client-crl-file", "FILE", "SISYPHUS_CLIENT_CRL_FILE"),
        field("security.peer_crl_file", Path, "Revoked certificates of peers")
            .flag("peer-crl-file", "FILE", "SISYPHUS_PEER_CRL_FILE"),
        field("security.client_cert_allowed_hostname", List, "Accept only clients whose certificate is valid for one of these hosts")
            .flag("client-cert-allowed-hostname", "HOST,..", "SISYPHUS_CLIENT_CERT_ALLOWED_HOSTNAME"),
        field("security.peer_cert_allowed_cn", List, "Accept only peers whose certificate has one of these common names")
            .flag("peer-cert-allowed-cn", "NAME,..", "SISYPHUS_PEER_CERT_ALLOWED_CN"),
        field("security.peer_cert_allowed_hostname", List, "Accept only peers whose certificate is valid for one of these hosts")
            .flag("peer-cert-allowed-hostname", "HOST,..", "SISYPHUS_PEER_CERT_ALLOWED_HOSTNAME"),
        field("security.peer_skip_client_san_verification", Switch, "Do not compare a peer's certificate with the members' hosts and its address")
            .flag("peer-skip-client-san-verification", "BOOL", "SISYPHUS_PEER_SKIP_CLIENT_SAN_VERIFICATION"),
        field("security.tls_min_version", Text, "Oldest version of TLS: TLS1.2 or TLS1.3")
            .flag("tls-min-version", "VERSION", "SISYPHUS_TLS_MIN_VERSION"),
        field("security.tls_max_version", Text, "Newest version of TLS: TLS1.2 or TLS1.3")
            .flag("tls-max-version", "VERSION", "SISYPHUS_TLS_MAX_VERSION"),
        field("security.cipher_suites", List, "Cipher suites of TLS 1.2, named as in etcd's --cipher-suites")
            .flag("cipher-suites", "SUITE,..", "SISYPHUS_CIPHER_SUITES"),
        field("security.client_cert_file", Path, "Certificate for requests to the client ports of other members, instead of --cert-file")
            .flag("client-cert-file", "FILE", "SISYPHUS_CLIENT_CERT_FILE"),
        field("security.client_key_file", Path, "Private key of --client-cert-file")
            .flag("client-key-file", "FILE", "SISYPHUS_CLIENT_KEY_FILE"),
        field("security.peer_client_cert_file", Path, "Certificate for connections that this node opens to peers, instead of --peer-cert-file")
            .flag("peer-client-cert-file", "FILE", "SISYPHUS_PEER_CLIENT_CERT_FILE"),
        field("security.peer_client_key_file", Path, "Private key of --peer-client-cert-file")
            .flag("peer-client-key-file", "FILE", "SISYPHUS_PEER_CLIENT_KEY_FILE"),
        field("security.accept_cluster_secret_file", Path, "A second cluster secret that is accepted too, while the secret changes")
            .flag("accept-cluster-secret-file", "FILE", "SISYPHUS_ACCEPT_CLUSTER_SECRET_FILE"),
        field("security.accept_peers_without_secret", Switch, "Accept peers without the cluster secret, while it is introduced or removed")
            .flag("accept-peers-without-secret", "BOOL", "SISYPHUS_ACCEPT_PEERS_WITHOUT_SECRET"),
    ]),
    ("Clients", &[
        field("auth.token", Text, "Kind of the tokens that clients receive for their password: simple, or jwt with its options [default: simple]")
            .flag("auth-token", "KIND", "SISYPHUS_AUTH_TOKEN"),
        field("auth.token_ttl_s", Seconds, "Seconds after which an unused simple token expires [default: 300]")
            .flag("auth-token-ttl", "SECONDS", "SISYPHUS_AUTH_TOKEN_TTL"),
        field("auth.bcrypt_cost", Number, "Effort to hash a password; each step doubles it [default: 10]")
            .flag("bcrypt-cost", "STEPS", "SISYPHUS_BCRYPT_COST"),
        field("api.console_hosts", Hosts, "Further host name at which browsers may open the console; repeat the flag, or separate names with ','")
            .flag("console-host", "NAME", "SISYPHUS_CONSOLE_HOSTS"),
        field("api.watch_progress_interval_ms", Milliseconds, "Milliseconds between the progress notifications of an idle watch [default: 10000]")
            .flag("watch-progress-interval-ms", "MS", "SISYPHUS_WATCH_PROGRESS_INTERVAL_MS"),
    ]),
    ("Backups", &[
        field("backup.to", Text, "Take backups regularly, to s3://BUCKET/PATH or a directory that all nodes share")
            .flag("backup-to", "DESTINATION", "SISYPHUS_BACKUP_TO"),
        field("backup.every", Text, "Time between two backups [default: 6h]")
            .flag("backup-every", "DURATION", "SISYPHUS_BACKUP_EVERY"),
        field("backup.keep", Number, "Number of backups to keep [default: 28]")
            .flag("backup-keep", "NUMBER", "SISYPHUS_BACKUP_KEEP"),
        field("backup.archive_log", Boolean, "Archive all changes between two backups as well, so that every point in time can be restored [default: true]")
            .flag("backup-archive-log", "BOOL", "SISYPHUS_BACKUP_ARCHIVE_LOG"),
        field("snapshot.format", Choice(&["auto", "sisyphus", "etcd"]), "Format of the file that `etcdctl snapshot save` receives; etcd's tools restore only `etcd`, which `auto` chooses after an import from etcd [default: auto]")
            .flag("snapshot-format", "FORMAT", "SISYPHUS_SNAPSHOT_FORMAT"),
    ]),
    ("Mirror", &[
        field("mirror.from", List, "Client addresses of all members of an etcd or SisyphusDB that a new cluster follows until its promotion")
            .flag("mirror-from", "HOST:PORT,..", "SISYPHUS_MIRROR_FROM"),
        field("mirror.user_file", Path, "File with NAME:PASSWORD of a root user of that source")
            .flag("mirror-user-file", "FILE", "SISYPHUS_MIRROR_USER_FILE"),
        field("mirror.trusted_ca_file", Path, "CA certificates of the source")
            .flag("mirror-cacert", "FILE", "SISYPHUS_MIRROR_CACERT"),
        field("mirror.cert_file", Path, "Certificate to present to the source")
            .flag("mirror-cert", "FILE", "SISYPHUS_MIRROR_CERT"),
        field("mirror.key_file", Path, "Private key of that certificate")
            .flag("mirror-key", "FILE", "SISYPHUS_MIRROR_KEY"),
    ]),
    ("Fields for etcd's settings", &[
        field("startup.listen_client_urls", List, "URLs to listen on for clients, instead of `listen.client`"),
        field("startup.listen_client_http_urls", List, "Further URLs to listen on, for probes, metrics and the JSON API alone"),
        field("startup.listen_peer_urls", List, "URLs to listen on for peers, instead of `listen.peer`"),
        field("startup.listen_metrics_urls", List, "URLs to listen on for probes and metrics, instead of `listen.metrics`"),
        field("startup.host_whitelist", List, "Host names that HTTP requests without TLS may have [default: all]"),
        field("startup.max_txn_ops", Number, "Maximum number of conditions, and of operations in each branch, of a transaction [default: 128]"),
        field("startup.max_learners", Number, "Maximum number of members that are added as learners [default: none]"),
        field("startup.quota_bytes", Number, "Size of the store above which the health report warns; nothing is refused [default: none]"),
        field("startup.compaction_interval_ms", Number, "Milliseconds before the first automatic compaction, and between two [default: by `history`]"),
        field("security.auto_tls", Switch, "Generate a self-signed certificate into the files for clients, and verify no certificate on that port, as etcd's --auto-tls"),
        field("security.peer_auto_tls", Switch, "The same for peers, as etcd's --peer-auto-tls"),
        field("security.self_signed_cert_validity", Number, "Years for which a generated certificate is valid [default: 1]"),
        field("startup.json_api", Switch, "Serve the JSON API under `/v3/`, as etcd's --enable-grpc-gateway [default: true]"),
        field("startup.ignore_common_name", Switch, "Take no user from a client's certificate, as etcd's --trusted-ca-file without --client-cert-auth [default: false]"),
        field("startup.initial_cluster.existing", Switch, "Follow etcd's rules for members: an empty data directory becomes an added member (true), or bootstraps the cluster (false)"),
        field("startup.initial_cluster.client_url", Text, "URL for clients that the node publishes under etcd's rules; required with `existing`"),
    ]),
];

const fn field(path: &'static str, form: ValueForm, help: &'static str) -> SettingField {
    SettingField {
        path,
        form,
        help,
        flag: None,
        is_deprecated: false,
    }
}

impl SettingField {
    /// Returns all fields.
    pub fn all() -> impl Iterator<Item = &'static SettingField> {
        FIELDS.iter().flat_map(|(_, fields)| *fields)
    }

    const fn flag(
        mut self,
        name: &'static str,
        value_name: &'static str,
        variable: &'static str,
    ) -> SettingField {
        self.flag = Some(SettingFlag {
            name,
            value_name,
            variable,
        });
        self
    }

    const fn deprecated(mut self) -> SettingField {
        self.is_deprecated = true;
        self
    }
}
