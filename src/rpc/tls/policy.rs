//! The restrictions of a server's port, beyond its certificate and its authorities.

use std::path::PathBuf;

use tokio_rustls::rustls::CertificateError;

use super::{Protocols, certificate::Certificate, explain::refusal};

/// The restrictions of a port. The default has none.
#[derive(Clone, Debug, Default)]
pub struct PortPolicy {
    /// The versions of TLS and the cipher suites, in both directions.
    pub protocols: Protocols,
    /// The revocation lists.
    pub crl_file: Option<PathBuf>,
    /// The names of which the other side's certificate must have one.
    pub allowed: AllowedNames,
    /// The certificate for outgoing connections, if it is not that of the port.
    pub outgoing_cert_file: Option<PathBuf>,
    /// Its private key.
    pub outgoing_key_file: Option<PathBuf>,
    /// Verifies no certificate of the other side, in either direction. The port then only encrypts.
    pub is_unverified: bool,
    /// Set on the port for peers. Revocations and allowed names then apply to outgoing connections too.
    pub peers: Option<PeerPolicy>,
}

/// The restrictions that only the port for peers has.
#[derive(Clone, Debug, Default)]
pub struct PeerPolicy {
    /// Does not compare a certificate's names with the members' hosts and the remote address.
    pub skips_names: bool,
    /// The authorities of the port for clients.
    pub clients_ca_file: Option<PathBuf>,
}

/// The names that a certificate may have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowedNames {
    /// All.
    #[default]
    Any,
    /// Its common name is one of these.
    CommonNames(Vec<String>),
    /// It is valid for one of these hosts.
    Hosts(Vec<String>),
}

impl PortPolicy {
    /// Returns true if certificates of members have to be told from those of clients by their properties.
    pub(super) fn recognises_members(&self) -> bool {
        self.peers.is_some() && !self.is_unverified && self.allowed == AllowedNames::Any
    }

    /// Returns the settings that name the revocation lists, the outgoing certificate, and its key.
    pub(super) fn fields(&self) -> [&'static str; 3] {
        match self.peers {
            Some(_) => [
                "security.peer_crl_file",
                "security.peer_client_cert_file",
                "security.peer_client_key_file",
            ],
            None => [
                "security.client_crl_file",
                "security.client_cert_file",
                "security.client_key_file",
            ],
        }
    }
}

impl AllowedNames {
    /// Errors: the certificate has none of the names.
    pub(super) fn check(&self, certificate: &Certificate) -> Result<(), CertificateError> {
        let (kind, names) = match self {
            Self::CommonNames(names) if !names.contains(&certificate.common_name) => {
                ("common names", names)
            }
            Self::Hosts(hosts) if !hosts.iter().any(|host| certificate.is_valid_for(host)) => {
                ("hosts", hosts)
            }
            _ => return Ok(()),
        };
        let found = certificate.describe();
        // With the words that operators of etcd search a log for.
        Err(refusal(format!(
            "has none of the allowed {kind} {names:?}, but {found} (client certificate \
             authentication failed)"
        )))
    }
}
