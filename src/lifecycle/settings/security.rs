//! The section `[security]`.

use std::{num::NonZero, path::PathBuf};

use serde::{Deserialize, Serialize};

use crate::{
    config::{Config, ConfigError},
    tls::{AllowedNames, PeerPolicy, PortPolicy, Protocols},
};

/// Restrictions on certificates, and changes of the cluster secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SecurityOptions {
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
    /// The certificate for clients is generated into its file, and those of other members are not verified.
    pub auto_tls: bool,
    /// The same for peers.
    pub peer_auto_tls: bool,
    /// The years for which a generated certificate is valid, if not one.
    pub self_signed_cert_validity: Option<NonZero<u16>>,
}

impl SecurityOptions {
    /// Validates the section.
    pub fn check(&self, config: &Config) -> Result<(), ConfigError> {
        self.check_secret(config)?;
        self.check_pairs()?;
        self.check_effects(config)?;
        self.client_policy()?;
        self.peer_policy(config).map(drop)
    }

    /// Returns the restrictions of the port for clients.
    pub fn client_policy(&self) -> Result<PortPolicy, ConfigError> {
        let hosts = names(&self.client_cert_allowed_hostname);
        Ok(PortPolicy {
            protocols: self.protocols()?,
            crl_file: self.client_crl_file.clone(),
            allowed: hosts.map(AllowedNames::Hosts).unwrap_or_default(),
            outgoing_cert_file: self.client_cert_file.clone(),
            outgoing_key_file: self.client_key_file.clone(),
            is_unverified: self.auto_tls,
            peers: None,
        })
    }

    /// Returns the restrictions of the port for peers.
    pub fn peer_policy(&self, config: &Config) -> Result<PortPolicy, ConfigError> {
        let allowed = match (
            names(&self.peer_cert_allowed_cn),
            names(&self.peer_cert_allowed_hostname),
        ) {
            (None, None) => AllowedNames::Any,
            (Some(names), None) => AllowedNames::CommonNames(names),
            (None, Some(hosts)) => AllowedNames::Hosts(hosts),
            (Some(names), Some(_)) => {
                return Err(ConfigError::new(
                    "security.peer_cert_allowed_cn",
                    names.join(","),
                    "and security.peer_cert_allowed_hostname exclude each other",
                    "use either --peer-cert-allowed-cn or --peer-cert-allowed-hostname",
                ));
            }
        };
        let client = &config.tls.client;
        Ok(PortPolicy {
            protocols: self.protocols()?,
            crl_file: self.peer_crl_file.clone(),
            allowed,
            outgoing_cert_file: self.peer_client_cert_file.clone(),
            outgoing_key_file: self.peer_client_key_file.clone(),
            is_unverified: self.peer_auto_tls,
            peers: Some(PeerPolicy {
                skips_names: self.peer_skip_client_san_verification,
                clients_ca_file: client
                    .trusted_ca_file
                    .clone()
                    .filter(|_| client.is_enabled()),
            }),
        })
    }

    /// Returns a warning for each setting that has no effect, and that existing configurations may have.
    pub fn warnings(&self, config: &Config) -> Vec<String> {
        let (client, peer) = (&config.tls.client, &config.tls.peer);
        let for_clients = [("--trusted-ca-file", client.trusted_ca_file.is_some())];
        let skips_names = self.peer_skip_client_san_verification;
        let for_peers = [
            ("--peer-trusted-ca-file", peer.trusted_ca_file.is_some()),
            ("--peer-client-cert-auth", peer.client_cert_auth),
            ("--peer-skip-client-san-verification", skips_names),
        ];
        let for_any = [
            ("--tls-min-version", !self.tls_min_version.is_empty()),
            ("--tls-max-version", !self.tls_max_version.is_empty()),
            ("--cipher-suites", names(&self.cipher_suites).is_some()),
        ];
        let has_any = client.is_enabled() || peer.is_enabled();
        let groups: [(&[_], _, _); 3] = [
            (&for_clients, client.is_enabled(), "--cert-file"),
            (&for_peers, peer.is_enabled(), "--peer-cert-file"),
            (&for_any, has_any, "--cert-file or --peer-cert-file"),
        ];
        let idle = groups.into_iter().flat_map(|(flags, has_effect, needed)| {
            let idle = flags
                .iter()
                .filter(move |(_, is_set)| *is_set && !has_effect);
            idle.map(move |(flag, _)| {
                format!("{flag} has no effect without {needed}: the port is not encrypted")
            })
        });
        let suites = self
            .protocols()
            .ok()
            .and_then(|protocols| names(&protocols.unavailable));
        let suites = suites.map(|suites| {
            format!(
                "these cipher suites are obsolete, and are not offered: {}",
                suites.join(", ")
            )
        });
        idle.chain(suites).collect()
    }

    fn protocols(&self) -> Result<Protocols, ConfigError> {
        let suites = names(&self.cipher_suites).unwrap_or_default();
        Protocols::new(&self.tls_min_version, &self.tls_max_version, &suites)
    }

    /// Errors: a certificate without its key, or a key without its certificate.
    fn check_pairs(&self) -> Result<(), ConfigError> {
        for (prefix, cert, key) in [
            ("client", &self.client_cert_file, &self.client_key_file),
            (
                "peer_client",
                &self.peer_client_cert_file,
                &self.peer_client_key_file,
            ),
        ] {
            let (missing, given) = match (cert, key) {
                (Some(_), None) => ("key", "cert"),
                (None, Some(_)) => ("cert", "key"),
                _ => continue,
            };
            return Err(ConfigError::new(
                &format!("security.{prefix}_{missing}_file"),
                "(unset)",
                &format!("is required with security.{prefix}_{given}_file"),
                &format!(
                    "set it with --{}-{missing}-file FILE",
                    prefix.replace('_', "-")
                ),
            ));
        }
        Ok(())
    }

    /// Errors: a setting about certificates for a port that would not ask for any.
    fn check_effects(&self, config: &Config) -> Result<(), ConfigError> {
        let client = &config.tls.client;
        let clients = (client.is_enabled(), "--cert-file");
        let verified = (
            client.is_enabled() && client.trusted_ca_file.is_some(),
            "--cert-file and --trusted-ca-file",
        );
        let peers = (config.tls.peer.is_enabled(), "--peer-cert-file");
        let file = |file: &Option<PathBuf>| Some(file.as_ref()?.display().to_string());
        let list = |list: &[String]| Some(names(list)?.join(","));
        for (field, value, (has_effect, needed)) in [
            ("client_crl_file", file(&self.client_crl_file), verified),
            (
                "client_cert_allowed_hostname",
                list(&self.client_cert_allowed_hostname),
                verified,
            ),
            ("client_cert_file", file(&self.client_cert_file), clients),
            ("peer_crl_file", file(&self.peer_crl_file), peers),
            (
                "peer_cert_allowed_cn",
                list(&self.peer_cert_allowed_cn),
                peers,
            ),
            (
                "peer_cert_allowed_hostname",
                list(&self.peer_cert_allowed_hostname),
                peers,
            ),
            (
                "peer_client_cert_file",
                file(&self.peer_client_cert_file),
                peers,
            ),
        ] {
            if let Some(value) = value.filter(|_| !has_effect) {
                let remedy = format!("set {needed}, or remove --{}", field.replace('_', "-"));
                let problem = format!("has no effect without {needed}");
                return Err(ConfigError::new(
                    &format!("security.{field}"),
                    value,
                    &problem,
                    &remedy,
                ));
            }
        }
        Ok(())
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

/// Returns the entries of a list without white space and empty ones, which an empty variable yields. `None` if none is
/// left.
fn names(list: &[String]) -> Option<Vec<String>> {
    let names = list
        .iter()
        .map(|name| name.trim())
        .filter(|name| !name.is_empty());
    Some(names.map(str::to_owned).collect::<Vec<_>>()).filter(|names| !names.is_empty())
}
