//! Replaces the key files of JSON web tokens in the simulation. The method is HS256, and the path is the secret.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::hmac;
use serde_json::{Value, json};

use crate::config::{ConfigError, JwtOptions};

const METHOD: &str = "HS256";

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

    /// Returns a token with these claims.
    pub fn sign(&self, claims: &Value) -> Option<Result<String, String>> {
        let part = |part: &Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
        let signed = format!("{}.{}", part(&json!({ "alg": METHOD })), part(claims));
        Some(Ok(format!("{signed}.{}", self.signature(&signed))))
    }

    /// Returns true if `method` is that of the keys, and the signature is valid.
    pub fn verifies(&self, method: &str, signed: &str, signature: &str) -> bool {
        method == METHOD && self.signature(signed) == signature
    }

    fn signature(&self, signed: &str) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&self.0, signed.as_bytes()))
    }
}
