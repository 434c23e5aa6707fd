//! The cluster secret, by which members authenticate each other without TLS.
//!
//! The first message of a stream and a permanent rejection carry an HMAC-SHA256, so that the secret itself is never sent.
//! It covers this text, in which a string is preceded by its length as a varint, and numbers are u64, little endian:
//!
//! ```text
//! "hello" or "rejection" | peer URL or "" | reason or "" | cluster | from | to | founders digest | data directory id
//! ```
//!
//! A node signs its hellos with one secret, and may accept a second one, or none, while the secret changes. It signs a
//! rejection with the secret of the rejected hello, which is the only one that the sender is sure to know.
//!
//! The secret does not encrypt anything. Whoever can read the traffic can repeat a hello, and needs to be kept out by TLS.

use std::path::Path;

use ring::hmac;

use super::PeerSecurity;
use crate::{
    cluster::Hello,
    codec::put_bytes,
    config::ConfigError,
    env::read_file,
    types::{Endpoint, NodeId},
};

/// Minimum length of a secret in bytes.
const SECRET_BYTES_MIN: usize = 16;

/// The remedy for nodes without the same secret.
pub const REMEDY: &str = "start all members with the same --cluster-secret-file; to set or change it, restart \
    each member with (1) --accept-cluster-secret-file NEW, (2) NEW as the secret and OLD accepted, (3) NEW alone; \
    --accept-peers-without-secret stands for no OLD";

/// A secret that all members of a cluster share. Its debug format does not show it.
#[derive(Clone, Debug)]
pub struct ClusterSecret {
    /// The secret that is sent and accepted; `None` while the first secret is only accepted.
    sent: Option<hmac::Key>,
    /// A second secret that is accepted.
    accepted: Option<hmac::Key>,
    /// Accepts messages without a code.
    is_optional: bool,
}

/// The secret with which a message was or will be signed, or the lack of one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Signer<'a>(Option<&'a hmac::Key>);

impl ClusterSecret {
    /// Reads the secret from a file. White space around it is ignored, because editors append a line end. Errors: the
    /// file cannot be read, or the secret is too short.
    pub async fn load(file: &Path) -> Result<ClusterSecret, ConfigError> {
        let secret = read("cluster_secret_file", file).await?;
        Ok(ClusterSecret::new(&secret))
    }

    pub(super) fn new(secret: &[u8]) -> ClusterSecret {
        ClusterSecret {
            sent: Some(key(secret)),
            accepted: None,
            is_optional: false,
        }
    }

    /// Reads the secrets of one step of a change. `None` without any file. Errors: as for [`ClusterSecret::load`].
    #[doc(hidden)]
    pub async fn load_step(
        sent: Option<&Path>,
        accepted: Option<&Path>,
        is_optional: bool,
    ) -> Result<Option<ClusterSecret>, ConfigError> {
        let mut secret = match sent {
            Some(file) => ClusterSecret::load(file).await?,
            None if accepted.is_none() => return Ok(None),
            None => ClusterSecret {
                sent: None,
                accepted: None,
                is_optional,
            },
        };
        if let Some(file) = accepted {
            let field = "security.accept_cluster_secret_file";
            secret.accepted = Some(key(&read(field, file).await?));
        }
        secret.is_optional = is_optional;
        Ok(Some(secret))
    }
}

impl PeerSecurity {
    /// Returns the signer of this node's requests. Each kind of text begins with a purpose of its own.
    #[doc(hidden)]
    pub fn signer(&self) -> Signer<'_> {
        Signer(self.secret.as_ref().and_then(|secret| secret.sent.as_ref()))
    }

    /// Verifies the code of a text that arrived without TLS. Returns the signer of the reply; `None` if the sender is
    /// not accepted.
    #[doc(hidden)]
    pub fn verify(&self, text: &[u8], mac: &[u8]) -> Option<Signer<'_>> {
        let Some(secret) = &self.secret else {
            return Some(Signer(None));
        };
        if mac.is_empty() {
            return secret.is_optional.then_some(Signer(None));
        }
        let mut keys = secret.sent.iter().chain(&secret.accepted);
        let key = keys.find(|key| hmac::verify(key, text, mac).is_ok())?;
        Some(Signer(Some(key)))
    }
}

impl Signer<'_> {
    /// Returns the code of a text; empty without a secret.
    pub fn sign(self, text: &[u8]) -> Vec<u8> {
        let sign = |key| hmac::sign(key, text).as_ref().to_vec();
        self.0.map_or_else(Vec::new, sign)
    }
}

fn key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

async fn read(field: &str, file: &Path) -> Result<Vec<u8>, ConfigError> {
    let unusable = |problem: String| {
        let remedy = "use a file that this user can read, with a random text such as that of \
                      `head -c 32 /dev/urandom | base64`";
        ConfigError::new(field, file.display(), &problem, remedy)
    };
    let bytes = read_file(file).await;
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}")))?;
    // Skipping it would change the secret of a running cluster.
    if sisyphus_input::has_byte_order_mark(&bytes) {
        tracing::warn!(
            "{} begins with a byte order mark, which is part of the secret: members whose files lack it are refused; save \
             the file as ASCII on all members",
            file.display()
        );
    }
    let secret = bytes.trim_ascii();
    if secret.len() < SECRET_BYTES_MIN {
        let length = secret.len();
        return Err(unusable(format!(
            "has {length} bytes, at least {SECRET_BYTES_MIN} are required"
        )));
    }
    Ok(secret.to_vec())
}

/// Returns the text that the code of a hello covers.
pub(super) fn hello_text(hello: &Hello) -> Vec<u8> {
    text("hello", hello, "")
}

/// Returns the text that the code of the permanent rejection of a hello covers.
pub(super) fn rejection_text(hello: &Hello, reason: &str) -> Vec<u8> {
    text("rejection", hello, reason)
}

fn text(purpose: &str, hello: &Hello, reason: &str) -> Vec<u8> {
    let Hello {
        cluster,
        from: NodeId(from),
        to: NodeId(to),
        founders_digest,
        data_dir_id,
        peer,
    } = hello;
    let url = peer.as_ref().map(Endpoint::to_string).unwrap_or_default();
    let mut text = Vec::new();
    for part in [purpose, &url, reason] {
        put_bytes(&mut text, part.as_bytes());
    }
    for number in [cluster, from, to, founders_digest, data_dir_id] {
        text.extend_from_slice(&number.to_le_bytes());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_covers_every_field_and_its_purpose() {
        let hello = Hello {
            cluster: 1,
            from: NodeId(2),
            to: NodeId(3),
            founders_digest: 4,
            data_dir_id: 5,
            peer: "a:1".parse().ok(),
        };
        let with = |secret: &[u8]| PeerSecurity {
            tls: None,
            secret: Some(ClusterSecret::new(secret)),
        };
        let security = with(b"0123456789abcdef");
        let is_valid = |text: Vec<u8>, mac: &[u8]| security.verify(&text, mac).is_some();
        let mac = security.signer().sign(&hello_text(&hello));
        assert!(is_valid(hello_text(&hello), &mac));
        let changes: [fn(&mut Hello); 6] = [
            |hello| hello.cluster += 1,
            |hello| hello.from = NodeId(9),
            |hello| hello.to = NodeId(9),
            |hello| hello.founders_digest += 1,
            |hello| hello.data_dir_id += 1,
            |hello| hello.peer = "a:2".parse().ok(),
        ];
        for change in changes {
            let mut other = hello.clone();
            change(&mut other);
            assert!(!is_valid(hello_text(&other), &mac), "{other:?}");
        }
        let other = with(b"0123456789abcdeX");
        assert!(other.verify(&hello_text(&hello), &mac).is_none());
        assert!(!is_valid(hello_text(&hello), b""));
        assert!(!is_valid(rejection_text(&hello, ""), &mac));
        let mac = security.signer().sign(&rejection_text(&hello, "gone"));
        assert!(is_valid(rejection_text(&hello, "gone"), &mac));
        assert!(!is_valid(rejection_text(&hello, "lost"), &mac));
    }
}
