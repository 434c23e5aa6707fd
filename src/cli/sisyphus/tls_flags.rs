//! Flags for certificates, with the names that etcd uses, and for changes of the cluster secret.

use std::path::PathBuf;

use clap::Args;
use toml::Value;

use crate::cli::GoSwitch;

/// The flags for certificates.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct TlsFlags {
    /// Certificate for clients (PEM); reloaded when the file changes
    #[arg(long, env = "SISYPHUS_CERT_FILE", value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Private key of the certificate for clients
    #[arg(
        long,
        env = "SISYPHUS_KEY_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    key_file: Option<PathBuf>,
    /// CA certificates by which those of clients must be signed
    #[arg(long, env = "SISYPHUS_TRUSTED_CA_FILE", value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Require certificates of clients; implied by --trusted-ca-file
    #[arg(long, env = "SISYPHUS_CLIENT_CERT_AUTH", switch())]
    client_cert_auth: Option<bool>,
    /// Accept clients without TLS as well, while they change over
    #[arg(long, env = "SISYPHUS_ALLOW_PLAIN", switch())]
    allow_plain: Option<bool>,
    /// Certificate for peers, used in both directions
    #[arg(long, env = "SISYPHUS_PEER_CERT_FILE", value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Private key of the certificate for peers
    #[arg(
        long,
        env = "SISYPHUS_PEER_KEY_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    peer_key_file: Option<PathBuf>,
    /// CA certificates of the peers
    #[arg(long, env = "SISYPHUS_PEER_TRUSTED_CA_FILE", value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Require certificates of peers; always on, accepted for compatibility with etcd
    #[arg(long, env = "SISYPHUS_PEER_CLIENT_CERT_AUTH", switch())]
    peer_client_cert_auth: Option<bool>,
    /// Revoked certificates of clients (PEM or DER); reloaded when the file changes
    #[arg(long, env = "SISYPHUS_CLIENT_CRL_FILE", value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Revoked certificates of peers
    #[arg(long, env = "SISYPHUS_PEER_CRL_FILE", value_name = "FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Accept only clients whose certificate is valid for one of these hosts
    #[arg(
        long,
        env = "SISYPHUS_CLIENT_CERT_ALLOWED_HOSTNAME",
        value_delimiter = ',',
        value_name = "HOST,.."
    )]
    client_cert_allowed_hostname: Vec<String>,
    /// Accept only peers whose certificate has one of these common names
    #[arg(
        long,
        env = "SISYPHUS_PEER_CERT_ALLOWED_CN",
        value_delimiter = ',',
        value_name = "NAME,.."
    )]
    peer_cert_allowed_cn: Vec<String>,
    /// Accept only peers whose certificate is valid for one of these hosts
    #[arg(
        long,
        env = "SISYPHUS_PEER_CERT_ALLOWED_HOSTNAME",
        value_delimiter = ',',
        value_name = "HOST,.."
    )]
    peer_cert_allowed_hostname: Vec<String>,
    /// Do not compare a peer's certificate with the members' hosts and its address
    #[arg(long, env = "SISYPHUS_PEER_SKIP_CLIENT_SAN_VERIFICATION", switch())]
    peer_skip_client_san_verification: Option<bool>,
    /// Oldest version of TLS: TLS1.2 or TLS1.3
    #[arg(long, env = "SISYPHUS_TLS_MIN_VERSION", value_name = "VERSION")]
    tls_min_version: Option<String>,
    /// Newest version of TLS: TLS1.2 or TLS1.3
    #[arg(long, env = "SISYPHUS_TLS_MAX_VERSION", value_name = "VERSION")]
    tls_max_version: Option<String>,
    /// Cipher suites of TLS 1.2, named as in etcd's --cipher-suites
    #[arg(
        long,
        env = "SISYPHUS_CIPHER_SUITES",
        value_delimiter = ',',
        value_name = "SUITE,.."
    )]
    cipher_suites: Vec<String>,
    /// Certificate for requests to the client ports of other members, instead of --cert-file
    #[arg(long, env = "SISYPHUS_CLIENT_CERT_FILE", value_name = "FILE")]
    client_cert_file: Option<PathBuf>,
    /// Private key of --client-cert-file
    #[arg(
        long,
        env = "SISYPHUS_CLIENT_KEY_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    client_key_file: Option<PathBuf>,
    /// Certificate for connections that this node opens to peers, instead of --peer-cert-file
    #[arg(long, env = "SISYPHUS_PEER_CLIENT_CERT_FILE", value_name = "FILE")]
    peer_client_cert_file: Option<PathBuf>,
    /// Private key of --peer-client-cert-file
    #[arg(
        long,
        env = "SISYPHUS_PEER_CLIENT_KEY_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    peer_client_key_file: Option<PathBuf>,
    /// A second cluster secret that is accepted too, while the secret changes
    #[arg(
        long,
        env = "SISYPHUS_ACCEPT_CLUSTER_SECRET_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    accept_cluster_secret_file: Option<PathBuf>,
    /// Accept peers without the cluster secret, while it is introduced or removed
    #[arg(
        long,
        env = "SISYPHUS_ACCEPT_PEERS_WITHOUT_SECRET",
        hide_env_values = true,
        switch()
    )]
    accept_peers_without_secret: Option<bool>,
}

impl TlsFlags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_settings(self) -> impl Iterator<Item = (String, Value)> {
        let files = [
            ("tls.client.cert_file", self.cert_file),
            ("tls.client.key_file", self.key_file),
            ("tls.client.trusted_ca_file", self.trusted_ca_file),
            ("tls.peer.cert_file", self.peer_cert_file),
            ("tls.peer.key_file", self.peer_key_file),
            ("tls.peer.trusted_ca_file", self.peer_trusted_ca_file),
            ("security.client_crl_file", self.client_crl_file),
            ("security.peer_crl_file", self.peer_crl_file),
            ("security.client_cert_file", self.client_cert_file),
            ("security.client_key_file", self.client_key_file),
            ("security.peer_client_cert_file", self.peer_client_cert_file),
            ("security.peer_client_key_file", self.peer_client_key_file),
            (
                "security.accept_cluster_secret_file",
                self.accept_cluster_secret_file,
            ),
        ];
        let switches = [
            ("tls.client.client_cert_auth", self.client_cert_auth),
            ("tls.client.allow_plain", self.allow_plain),
            ("tls.peer.client_cert_auth", self.peer_client_cert_auth),
            (
                "security.peer_skip_client_san_verification",
                self.peer_skip_client_san_verification,
            ),
            (
                "security.accept_peers_without_secret",
                self.accept_peers_without_secret,
            ),
        ];
        let texts = [
            ("security.tls_min_version", self.tls_min_version),
            ("security.tls_max_version", self.tls_max_version),
        ];
        let lists = [
            (
                "security.client_cert_allowed_hostname",
                self.client_cert_allowed_hostname,
            ),
            ("security.peer_cert_allowed_cn", self.peer_cert_allowed_cn),
            (
                "security.peer_cert_allowed_hostname",
                self.peer_cert_allowed_hostname,
            ),
            ("security.cipher_suites", self.cipher_suites),
        ];
        let file = |file: PathBuf| Value::from(file.to_string_lossy().into_owned());
        let list = |list: Vec<String>| (!list.is_empty()).then(|| Value::from(list));
        std::iter::empty()
            .chain(files.map(|(path, value)| (path, value.map(file))))
            .chain(switches.map(|(path, value)| (path, value.map(Value::from))))
            .chain(texts.map(|(path, value)| (path, value.map(Value::from))))
            .chain(lists.map(|(path, value)| (path, list(value))))
            .filter_map(|(path, value)| Some((path.to_owned(), value?)))
    }
}
