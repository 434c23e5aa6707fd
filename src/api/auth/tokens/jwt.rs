//! JSON web tokens (RFC 7519), with the claims that etcd writes and verifies.
//!
//! | claim | meaning |
//! |---|---|
//! | `username`, `revision` | the user, and the revision of the users at which it authenticated; required |
//! | `nbf`, `exp` | the first second in which the token is valid, and the first in which it no longer is; optional |
//! | `sisyphus-cluster` | the cluster that has issued the token; optional |
//!
//! All other claims are ignored. A copy of a cluster may have the same key file, but it has another secret. The last
//! claim is derived from that secret, so that neither accepts the tokens of the other.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::hmac;
use serde_json::{Value, json};

use super::jwt_keys::JwtKeys;
use crate::{
    config::{ConfigError, JwtOptions},
    env::Clock,
    machine::AuthenticatedUser,
};

/// The name of the claim that identifies the issuing cluster.
const CLUSTER_CLAIM: &str = "sisyphus-cluster";

/// Issues and verifies tokens with a configured key.
pub struct JwtTokens {
    keys: JwtKeys,
    ttl_s: u64,
    clock: Clock,
}

impl JwtTokens {
    /// Reads the keys. Errors: one of them cannot be used.
    pub async fn load(options: &JwtOptions, clock: &Clock) -> Result<JwtTokens, ConfigError> {
        Ok(JwtTokens {
            keys: JwtKeys::load(options).await?,
            ttl_s: options.ttl_s,
            clock: clock.clone(),
        })
    }

    /// Returns a token for a user that is valid on every cluster with this key. Errors: others issue the tokens.
    pub fn issue(&self, user: &AuthenticatedUser) -> Result<String, String> {
        self.sign(&self.claims(user))
    }

    /// Returns a token for a user that is valid on the cluster with `secret` only.
    pub(super) fn issue_on(
        &self,
        secret: &[u8],
        user: &AuthenticatedUser,
    ) -> Result<String, String> {
        let mut claims = self.claims(user);
        claims[CLUSTER_CLAIM] = cluster_claim(secret).into();
        self.sign(&claims)
    }

    /// Returns the user of a token of any cluster, or `None` if it is invalid or has expired.
    pub fn verify(&self, token: &str) -> Option<Arc<AuthenticatedUser>> {
        self.user_of(&self.signed_claims(token)?)
    }

    /// Does the same, but returns `None` if a cluster with another secret has issued the token.
    pub(super) fn verify_on(&self, secret: &[u8], token: &str) -> Option<Arc<AuthenticatedUser>> {
        let claims = self.signed_claims(token)?;
        match claims.get(CLUSTER_CLAIM) {
            Some(cluster) if *cluster != cluster_claim(secret) => None,
            _ => self.user_of(&claims),
        }
    }

    fn claims(&self, user: &AuthenticatedUser) -> Value {
        let exp = self.now_s().saturating_add(self.ttl_s);
        json!({ "username": user.name, "revision": user.as_of, "exp": exp })
    }

    fn sign(&self, claims: &Value) -> Result<String, String> {
        let header = json!({ "alg": self.keys.method_name(), "typ": "JWT" });
        let signed = format!("{}.{}", encode(&header), encode(claims));
        let refusal = "this cluster issues no tokens: get one from their issuer";
        let signature = self.keys.sign(&signed).ok_or(refusal)??;
        let signature = BASE64_URL_SAFE_NO_PAD.encode(signature);
        Ok(format!("{signed}.{signature}"))
    }

    /// Returns the claims of a token with a valid signature. The settings choose the method, never the token.
    fn signed_claims(&self, token: &str) -> Option<Value> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?;
        let has_method = parse(header)?["alg"] == self.keys.method_name();
        (has_method && self.keys.verifies(signed, &signature)).then(|| parse(claims))?
    }

    fn user_of(&self, claims: &Value) -> Option<Arc<AuthenticatedUser>> {
        let second = |name, absent| match claims.get(name) {
            Some(time) => time.as_f64().map(f64::floor),
            None => Some(absent),
        };
        let valid = second("nbf", f64::MIN)?..second("exp", f64::MAX)?;
        if !valid.contains(&(self.now_s() as f64)) {
            return None;
        }
        let revision = claims["revision"]
            .as_f64()
            .filter(|number| *number >= 0.0)?;
        Some(Arc::new(AuthenticatedUser {
            name: claims["username"].as_str()?.to_owned(),
            as_of: (revision as u64).min(AuthenticatedUser::BY_CERTIFICATE - 1),
        }))
    }

    fn now_s(&self) -> u64 {
        self.clock.wall_ms() / 1_000
    }
}

/// Encodes the header or the claims of a token.
fn encode(part: &Value) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(part.to_string())
}

/// Decodes the header or the claims of a token.
fn parse(part: &str) -> Option<Value> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Derives the name of a cluster from its secret, which the name does not reveal. The signed text has no dots, so the
/// result is not the signature of a simple token.
fn cluster_claim(secret: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let name = hmac::sign(&key, CLUSTER_CLAIM.as_bytes());
    BASE64_URL_SAFE_NO_PAD.encode(&name.as_ref()[..16])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(key: &[u8]) -> JwtTokens {
        JwtTokens {
            keys: JwtKeys::shared(key),
            ttl_s: 60,
            clock: Clock::system(),
        }
    }

    fn root() -> AuthenticatedUser {
        AuthenticatedUser {
            name: "root".to_owned(),
            as_of: 3,
        }
    }

    /// Returns the revision of a token of another issuer with this claim, if it is valid.
    fn revision_with(name: &str, value: Value) -> Option<u64> {
        let mut claims = json!({ "username": "root", "revision": 3 });
        claims[name] = value;
        let tokens = tokens(b"key");
        let user = tokens.verify_on(b"secret", &tokens.sign(&claims).unwrap());
        user.map(|user| user.as_of)
    }

    #[test]
    fn a_token_is_valid_with_the_right_key_until_it_expires_by_the_clock_of_the_node() {
        let issuer = tokens(b"key");
        let token = issuer.issue(&root()).unwrap();
        assert_eq!(issuer.verify(&token).as_deref(), Some(&root()));
        assert_eq!(tokens(b"other").verify(&token), None);
        issuer.clock.set_skew(61_000, 0);
        assert_eq!(issuer.verify(&token), None);
    }

    #[test]
    fn a_token_needs_the_configured_method_and_a_whole_signature() {
        let tokens = tokens(b"key");
        let is_valid = |method: &str, signature_bytes: usize| {
            let header = encode(&json!({ "alg": method }));
            let signed = format!("{header}.{}", encode(&tokens.claims(&root())));
            let signature = tokens.keys.sign(&signed).unwrap().unwrap();
            let signature = BASE64_URL_SAFE_NO_PAD.encode(&signature[..signature_bytes]);
            tokens.verify(&format!("{signed}.{signature}")).is_some()
        };
        assert!(is_valid("HS256", 32));
        for (method, bytes) in [("HS512", 32), ("none", 0), ("HS256", 0), ("HS256", 31)] {
            assert!(!is_valid(method, bytes), "{method}, {bytes} bytes");
        }
    }

    #[test]
    fn claims_are_verified_as_in_etcd() {
        let now = tokens(b"key").now_s() as f64;
        for (name, value, is_valid) in [
            ("nbf", json!(now + 100.0), false),
            ("nbf", json!(now + 0.5), true),
            ("nbf", json!("0"), false),
            ("exp", json!(now + 100.5), true),
            ("exp", json!(now), false),
            ("exp", json!(null), false),
            ("iat", json!(now + 100.0), true),
            ("aud", json!(["others", 7]), true),
            ("revision", json!(3.7), true),
            ("revision", json!(-1), false),
            ("revision", json!("3"), false),
            ("username", json!(7), false),
        ] {
            let revision = revision_with(name, value.clone());
            assert_eq!(revision, is_valid.then_some(3), "{name}: {value}");
        }
    }

    #[test]
    fn no_revision_passes_for_a_certificate() {
        for revision in [json!(u64::MAX), json!(1e30)] {
            let revision = revision_with("revision", revision).unwrap();
            assert_ne!(revision, AuthenticatedUser::BY_CERTIFICATE);
        }
    }

    #[test]
    fn a_cluster_with_the_same_key_and_another_secret_refuses_a_token() {
        let tokens = tokens(b"key");
        let token = tokens.issue_on(b"copy", &root()).unwrap();
        assert!(tokens.verify_on(b"copy", &token).is_some());
        assert_eq!(tokens.verify_on(b"original", &token), None);
        assert_eq!(revision_with(CLUSTER_CLAIM, json!(null)), None);
    }
}
