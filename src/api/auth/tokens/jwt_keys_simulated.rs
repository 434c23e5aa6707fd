//! Replaces the key files of JSON web tokens in the simulation. The method is HS256, and the path is the secret.

use ring::hmac;

use crate::config::{ConfigError, JwtOptions};

/// The shared secret.
pub(super) struct JwtKeys(hmac::Key);

impl JwtKeys {
    /// Creates the keys of a secret.
    pub fn shared(secret: &[u8]) -> JwtKeys {
        JwtKeys(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    /// Returns the keys. Errors: never.
    pub async fn load(options: &JwtOptions) -> Result<JwtKeys, ConfigError> {
        let path = options.private_key.clone().unwrap_or_default();
        Ok(JwtKeys::shared(path.as_os_str().as_encoded_bytes()))
    }

    /// Returns the name of the method, as in the header of a token.
    pub fn method_name(&self) -> &str {
        "HS256"
    }

    /// Returns the signature of a text.
    pub fn sign(&self, signed: &str) -> Option<Result<Vec<u8>, String>> {
        Some(Ok(hmac::sign(&self.0, signed.as_bytes()).as_ref().to_vec()))
    }

    /// Returns true if the signature is valid.
    pub fn verifies(&self, signed: &str, signature: &[u8]) -> bool {
        hmac::verify(&self.0, signed.as_bytes(), signature).is_ok()
    }
}
