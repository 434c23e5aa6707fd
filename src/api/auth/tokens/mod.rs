//! Tokens: what clients receive for their password, and send with every request.
//!
//! * [`simple`]: signed with a secret that is part of the replicated state, so every node accepts them.
//! * [`jwt`]: JSON web tokens, signed with a configured key. Another issuer with the same key may create them.
//!   `jwt_keys` reads the key, and `jwt_methods` signs and verifies with it.
//!
//! Both name the user and the revision of the users at which it authenticated. Nothing is stored, so that a node that
//! restarts accepts the tokens of before.

mod jwt;
#[cfg(not(feature = "simulated"))]
mod jwt_keys;
#[cfg(feature = "simulated")]
#[path = "jwt_keys_simulated.rs"]
mod jwt_keys;
#[cfg(not(feature = "simulated"))]
mod jwt_methods;
mod simple;

use std::sync::Arc;

use bytes::Bytes;

use self::{jwt::JwtTokens, simple::SimpleTokens};
use super::hashing;
use crate::{
    config::{Auth, ConfigError},
    env::Clock,
    machine::{AuthStore, AuthenticatedUser, Caller},
};

/// The length of the secret of a cluster, in bytes.
const SECRET_BYTES: usize = 32;

/// Issues and verifies tokens. Clones share those that they know.
#[derive(Clone)]
pub enum Tokens {
    /// Signed with the secret of the cluster.
    Simple(Arc<SimpleTokens>),
    /// JSON web tokens, signed with a configured key.
    Jwt(Arc<JwtTokens>),
}

impl Tokens {
    /// Creates the configured kind of tokens. Errors: a key cannot be used.
    pub async fn load(settings: &Auth, clock: &Clock) -> Result<Tokens, ConfigError> {
        for name in settings.ignored_token_options() {
            tracing::warn!(
                "the option {name:?} of auth.token is unknown, and ignored: correct or remove it"
            );
        }
        Ok(match settings.jwt()? {
            Some(options) => Tokens::Jwt(Arc::new(JwtTokens::load(&options, clock).await?)),
            None => {
                let ttl_ms = settings.token_ttl_s * 1_000;
                Tokens::Simple(Arc::new(SimpleTokens::new(ttl_ms, clock.clone())))
            }
        })
    }

    /// Returns a token for a user. Errors: others issue the tokens.
    pub fn issue(&self, auth: &AuthStore, user: &AuthenticatedUser) -> Result<String, String> {
        match self {
            Tokens::Simple(tokens) => Ok(tokens.issue(auth.secret(), user)),
            Tokens::Jwt(tokens) => tokens.issue_on(auth.secret(), user),
        }
    }

    /// Returns the user of a token, or `None` if it is invalid or has expired.
    pub fn verify(&self, auth: &AuthStore, token: &[u8]) -> Option<Arc<AuthenticatedUser>> {
        let token = std::str::from_utf8(token).ok()?;
        match self {
            Tokens::Simple(tokens) => tokens.verify(auth.secret(), token),
            Tokens::Jwt(tokens) => tokens.verify_on(auth.secret(), token),
        }
    }

    /// Returns the caller of a request without a token.
    pub fn none(&self) -> Caller {
        Caller::Anonymous
    }

    /// Returns a new secret for a cluster.
    pub fn new_secret(&self) -> Bytes {
        let mut secret = vec![0; SECRET_BYTES];
        hashing::fill(&mut secret);
        secret.into()
    }
}
