//! Tokens that are signed with the secret of the cluster, so that any node can verify them without storing them.
//!
//! ```text
//! token   name (base64) '.' revision of the users '.' milliseconds since 1970 '.' HMAC-SHA256 of all before it (base64)
//! ```
//!
//! A token expires if it is not used for some time. Each node knows when it was used there.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use quick_cache::sync::Cache;
use ring::hmac;

use crate::{
    env::{Clock, rare},
    machine::AuthenticatedUser,
};

/// The number of tokens that are verified once. Further ones are verified with each request.
const KNOWN_MAX: usize = 65_536;

/// The time of the last use is recorded in steps of this fraction of the lifetime, as a divisor.
const USE_STEPS: u64 = 500;

/// Issues and verifies tokens.
pub struct SimpleTokens {
    ttl_ms: u64,
    clock: Clock,
    known: Cache<String, Arc<KnownToken>>,
}

/// A token that was verified.
struct KnownToken {
    user: Arc<AuthenticatedUser>,
    /// The secret with which it was verified.
    secret: Bytes,
    used_ms: AtomicU64,
}

impl SimpleTokens {
    /// Creates tokens that expire after this time without use.
    pub fn new(ttl_ms: u64, clock: Clock) -> SimpleTokens {
        SimpleTokens {
            ttl_ms,
            clock,
            known: Cache::new(rare::bound("known tokens", KNOWN_MAX, 1)),
        }
    }

    /// Returns a token for a user.
    pub fn issue(&self, secret: &Bytes, user: &AuthenticatedUser) -> String {
        let name = BASE64_URL_SAFE_NO_PAD.encode(&user.name);
        let content = format!("{name}.{}.{}", user.as_of, self.clock.wall_ms());
        let signature = hmac::sign(&key(secret), content.as_bytes());
        let signature = BASE64_URL_SAFE_NO_PAD.encode(signature);
        format!("{content}.{signature}")
    }

    /// Returns the user of a token, or `None` if it is invalid or has expired.
    pub fn verify(&self, secret: &Bytes, token: &str) -> Option<Arc<AuthenticatedUser>> {
        let now_ms = self.clock.wall_ms();
        let is_fresh = |since_ms: u64| now_ms < since_ms.saturating_add(self.ttl_ms);
        if let Some(known) = self.known.get(token)
            && known.secret == *secret
        {
            let used_ms = known.used_ms.load(Ordering::Relaxed);
            if is_fresh(used_ms) {
                if now_ms > used_ms + self.ttl_ms / USE_STEPS {
                    known.used_ms.store(now_ms, Ordering::Relaxed);
                }
                return Some(known.user.clone());
            }
        }
        let (user, issued_ms) = parse(secret, token)?;
        if secret.is_empty() || !is_fresh(issued_ms) {
            return None;
        }
        let user = Arc::new(user);
        let known = KnownToken {
            user: user.clone(),
            secret: secret.clone(),
            used_ms: AtomicU64::new(now_ms),
        };
        self.known.insert(token.to_owned(), Arc::new(known));
        Some(user)
    }
}

/// Returns the user of a token with a valid signature, and the time at which it was issued.
fn parse(secret: &Bytes, token: &str) -> Option<(AuthenticatedUser, u64)> {
    let (content, signature) = token.rsplit_once('.')?;
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?;
    hmac::verify(&key(secret), content.as_bytes(), &signature).ok()?;
    let mut parts = content.split('.');
    let name = BASE64_URL_SAFE_NO_PAD.decode(parts.next()?).ok()?;
    let user = AuthenticatedUser {
        name: String::from_utf8(name).ok()?,
        as_of: parts.next()?.parse().ok()?,
    };
    Some((user, parts.next()?.parse().ok()?))
}

fn key(secret: &Bytes) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL_MS: u64 = 1_000_000;

    fn user() -> AuthenticatedUser {
        AuthenticatedUser {
            name: "j.d\u{f6}e".to_owned(),
            as_of: 7,
        }
    }

    #[test]
    fn every_node_accepts_a_token_until_the_secret_changes() {
        let [issuer, other] = [TTL_MS; 2].map(|ttl| SimpleTokens::new(ttl, Clock::system()));
        let secret = Bytes::from_static(b"secret");
        let token = issuer.issue(&secret, &user());
        for _ in 0..2 {
            assert_eq!(other.verify(&secret, &token).as_deref(), Some(&user()));
            assert_eq!(other.verify(&Bytes::from_static(b"new"), &token), None);
        }
        for at in 0..token.len() {
            let mut wrong = token.clone().into_bytes();
            wrong[at] ^= 1;
            let wrong = String::from_utf8(wrong).unwrap();
            assert_eq!(other.verify(&secret, &wrong), None, "{wrong}");
        }
        let unsigned = issuer.issue(&Bytes::new(), &user());
        assert_eq!(other.verify(&Bytes::new(), &unsigned), None);
    }

    #[test]
    fn a_token_expires() {
        let tokens = SimpleTokens::new(0, Clock::system());
        let secret = Bytes::from_static(b"secret");
        let token = tokens.issue(&secret, &user());
        assert_eq!(tokens.verify(&secret, &token), None);
    }
}
