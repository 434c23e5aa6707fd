//! Passwords in the simulation, which are not hashed.

use bytes::Bytes;

/// Compares passwords.
#[derive(Clone, Debug, Default)]
pub struct Passwords;

impl Passwords {
    /// Returns the password.
    pub async fn hash(&self, password: String) -> Result<Bytes, String> {
        Ok(password.into())
    }

    /// Returns the password that a client sends as a hash.
    pub(in crate::service) fn parse_hash(text: &str) -> Result<Bytes, String> {
        Ok(text.to_owned().into())
    }

    /// Returns true if both are the same.
    pub async fn matches(&self, password: String, hash: Bytes) -> bool {
        password.as_bytes() == hash
    }
}
