//! Flags for certificates, with the names that etcd uses.

use std::path::PathBuf;

use clap::Args;
use toml::Value;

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
    /// Authorities of the certificates that clients must present
    #[arg(long, env = "SISYPHUS_TRUSTED_CA_FILE", value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Require certificates of clients; implied by --trusted-ca-file
    #[arg(long, env = "SISYPHUS_CLIENT_CERT_AUTH")]
    client_cert_auth: bool,
    /// Accept clients without TLS as well, while they change over
    #[arg(long, env = "SISYPHUS_ALLOW_PLAIN")]
    allow_plain: bool,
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
    /// Authorities of the peers' certificates
    #[arg(long, env = "SISYPHUS_PEER_TRUSTED_CA_FILE", value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Require certificates of peers; always on, accepted for compatibility with etcd
    #[arg(long, env = "SISYPHUS_PEER_CLIENT_CERT_AUTH")]
    peer_client_cert_auth: bool,
}

impl TlsFlags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_settings(self) -> impl Iterator<Item = (String, Value)> {
        let files = [
            ("client.cert_file", self.cert_file),
            ("client.key_file", self.key_file),
            ("client.trusted_ca_file", self.trusted_ca_file),
            ("peer.cert_file", self.peer_cert_file),
            ("peer.key_file", self.peer_key_file),
            ("peer.trusted_ca_file", self.peer_trusted_ca_file),
        ];
        let files = files.into_iter().filter_map(|(path, file)| {
            let file = file?.to_string_lossy().into_owned();
            Some((path, Value::String(file)))
        });
        let switches = [
            ("client.client_cert_auth", self.client_cert_auth),
            ("client.allow_plain", self.allow_plain),
            ("peer.client_cert_auth", self.peer_client_cert_auth),
        ];
        let switches = switches.into_iter().filter(|(_, is_set)| *is_set);
        files
            .chain(switches.map(|(path, is_set)| (path, Value::Boolean(is_set))))
            .map(|(path, value)| (format!("tls.{path}"), value))
    }
}
