//! The section `[security]`.

use std::path::PathBuf;

use serde::Deserialize;

use crate::config::{Config, ConfigError};

/// Restrictions on certificates, and changes of the cluster secret.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SecurityOptions {
    /// A second cluster secret, which is accepted and never sent.
    pub accept_cluster_secret_file: Option<PathBuf>,
    /// Accepts peers that send no cluster secret.
    pub accept_peers_without_secret: bool,
    /// The revoked certificates of clients.
    pub client_crl_file: Option<PathBuf>,
    /// The revoked certificates of peers.
    pub peer_crl_file: Option<PathBuf>,
    /// A client's certificate must be valid for one of these hosts.
    pub client_cert_allowed_hostname: Vec<String>,
    /// A peer's certificate must have one of these common names.
    pub peer_cert_allowed_cn: Vec<String>,
    /// A peer's certificate must be valid for one of these hosts.
    pub peer_cert_allowed_hostname: Vec<String>,
    /// Does not compare the names in a peer's certificate with the members' hosts and the peer's address.
    pub peer_skip_client_san_verification: bool,
    /// The oldest version of TLS: `TLS1.2`, `TLS1.3`, or empty.
    pub tls_min_version: String,
    /// The newest version of TLS: `TLS1.2`, `TLS1.3`, or empty.
    pub tls_max_version: String,
    /// The cipher suites of TLS 1.2, by the names of Go. Empty for all.
    pub cipher_suites: Vec<String>,
    /// The certificate that this node presents to the client ports of other members.
    pub client_cert_file: Option<PathBuf>,
    /// Its private key.
    pub client_key_file: Option<PathBuf>,
    /// The certificate that this node presents when it connects to a peer.
    pub peer_client_cert_file: Option<PathBuf>,
    /// Its private key.
    pub peer_client_key_file: Option<PathBuf>,
}

impl SecurityOptions {
    /// Validates the section.
    pub(super) fn check(&self, config: &Config) -> Result<(), ConfigError> {
        self.check_secret(config)
    }

    /// Errors: the node would require a secret and send none, so that members with these settings refuse each other.
    fn check_secret(&self, config: &Config) -> Result<(), ConfigError> {
        let is_accepted = config.cluster_secret_file.is_some() || self.accept_peers_without_secret;
        match &self.accept_cluster_secret_file {
            Some(file) if !is_accepted => Err(ConfigError::new(
                "security.accept_cluster_secret_file",
                file.display(),
                "alone would make the members refuse each other, because they send no secret",
                "add --accept-peers-without-secret for the first secret, or --cluster-secret-file with the current one",
            )),
            _ => Ok(()),
        }
    }
}
