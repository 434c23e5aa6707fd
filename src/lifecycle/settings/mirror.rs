//! The section `[mirror]`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use sisyphus_input::{CLIENT_PORT, with_port};

use super::StartupOptions;
use crate::{
    client::Connections,
    config::{Config, ConfigError, TlsFiles},
    types::Endpoint,
};

/// The way to the source of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MirrorOptions {
    /// The client addresses of the source's members.
    pub from: Vec<String>,
    /// The file with the name and the password of a root user of the source.
    pub user_file: Option<PathBuf>,
    /// The CA certificates of the source.
    pub trusted_ca_file: Option<PathBuf>,
    /// The certificate that the mirror presents to the source.
    pub cert_file: Option<PathBuf>,
    /// Its private key.
    pub key_file: Option<PathBuf>,
}

impl MirrorOptions {
    /// Validates the section.
    pub fn check(&self, config: &Config, startup: &StartupOptions) -> Result<(), ConfigError> {
        if self.from.is_empty() {
            return Ok(());
        }
        let invalid = |problem: &str, remedy: &str| {
            let addresses = self.from.join(",");
            Err(ConfigError::new("mirror.from", addresses, problem, remedy))
        };
        if Connections::new(&self.addresses()).is_err() {
            let remedy = "use HOST:PORT or https://HOST:PORT, separated by commas";
            return invalid("has an invalid address", remedy);
        }
        let is_encrypted = self.from.iter().any(|it| it.starts_with("https://"));
        if is_encrypted && self.tls_files().is_none() {
            return invalid("requires TLS", "name its CA with --mirror-cacert");
        }
        if self.cert_file.is_some() != self.key_file.is_some() {
            let remedy = "give both --mirror-cert and --mirror-key";
            return invalid("has half of a client certificate", remedy);
        }
        let authority = |address: &str| address.parse::<Endpoint>().ok().map(|it| it.authority());
        if self
            .addresses()
            .iter()
            .any(|it| authority(it) == authority(&config.member().client))
        {
            return invalid(
                "is this node itself",
                "name the members of the cluster to follow",
            );
        }
        if config.members.len() > 1 || startup.initial_cluster.is_some() {
            let remedy = "name a single --member, and start the other nodes with --join";
            return invalid("needs one initial member, which imports the source", remedy);
        }
        if startup.shards.is_some_and(|shards| shards > 1) {
            let remedy = "leave out --shards, or --mirror-from after the promotion";
            return invalid("makes a mirror, which has one shard", remedy);
        }
        Ok(())
    }

    /// Returns the addresses of the source, each with its port.
    pub fn addresses(&self) -> Vec<String> {
        let complete = |address: &String| with_port(address, CLIENT_PORT);
        self.from.iter().map(complete).collect()
    }

    /// Returns the files for connections to the source; `None` if those are not encrypted.
    pub fn tls_files(&self) -> Option<TlsFiles> {
        let files = TlsFiles {
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
            trusted_ca_file: self.trusted_ca_file.clone(),
            ..TlsFiles::default()
        };
        Some(files).filter(|files| *files != TlsFiles::default())
    }
}
