//! The files with certificates and keys.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::ConfigError;

/// TLS of the two ports. A port without a certificate is not encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Tls {
    /// For clients.
    pub client: TlsFiles,
    /// For the other members. Both sides always present a certificate.
    pub peer: TlsFiles,
}

/// The files of one port, in PEM format. They are read again when they change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsFiles {
    /// The certificate of this node, followed by those of intermediate authorities.
    pub cert_file: Option<PathBuf>,
    /// Its private key.
    pub key_file: Option<PathBuf>,
    /// The authorities that issue the certificates of the other side.
    pub trusted_ca_file: Option<PathBuf>,
    /// Rejects clients without a certificate of a trusted authority. Implied by `trusted_ca_file`, as in etcd.
    pub client_cert_auth: bool,
    /// Accepts connections without TLS as well, while clients change over.
    pub allow_plain: bool,
}

impl Tls {
    /// Validates that the files of each port are complete. Errors: the first missing field.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.client
            .check("tls.client", self.client.client_cert_auth)?;
        self.peer.check("tls.peer", self.peer.cert_file.is_some())
    }
}

impl TlsFiles {
    /// Returns true if the port is encrypted.
    pub fn is_enabled(&self) -> bool {
        self.cert_file.is_some()
    }

    fn check(&self, path: &str, needs_authority: bool) -> Result<(), ConfigError> {
        let is_set = |file: &Option<PathBuf>| file.is_some();
        let any = is_set(&self.cert_file) || is_set(&self.key_file) || needs_authority;
        for (field, is_missing) in [
            ("cert_file", any && !is_set(&self.cert_file)),
            ("key_file", any && !is_set(&self.key_file)),
            (
                "trusted_ca_file",
                needs_authority && !is_set(&self.trusted_ca_file),
            ),
        ] {
            if is_missing {
                let flag = match path {
                    "tls.peer" => format!("--peer-{}", field.replace('_', "-")),
                    _ => format!("--{}", field.replace('_', "-")),
                };
                return Err(ConfigError::new(
                    &format!("{path}.{field}"),
                    "(unset)",
                    "is required for TLS",
                    &format!("set it with {flag} FILE; `sicli cert` creates files"),
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_files_are_reported_with_the_flag() {
        let file = || Some(PathBuf::from("f"));
        let error = |tls: Tls| tls.check().unwrap_err().to_string();
        Tls::default().check().unwrap();
        let client = TlsFiles {
            cert_file: file(),
            ..TlsFiles::default()
        };
        let text = error(Tls {
            client: client.clone(),
            ..Tls::default()
        });
        assert!(text.contains("tls.client.key_file") && text.contains("--key-file"));
        let complete = TlsFiles {
            key_file: file(),
            ..client
        };
        let text = error(Tls {
            peer: complete.clone(),
            ..Tls::default()
        });
        assert!(text.contains("--peer-trusted-ca-file"), "{text}");
        let tls = Tls {
            client: complete,
            ..Tls::default()
        };
        tls.check().unwrap();
    }
}
