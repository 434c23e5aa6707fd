//! Hashes of passwords.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use quick_cache::sync::Cache;
use ring::digest::{SHA256, digest};

use super::hashing;
use crate::{
    config::BCRYPT_COSTS,
    env::{rare, run_blocking, task::Semaphore},
};

/// The number of hashes that are computed at a time, so that logins leave processors to others.
const CONCURRENT_MAX: usize = 2;

/// The number of passwords that need not be hashed again.
const KNOWN_MAX: usize = 4_096;

/// Hashes passwords with bcrypt, like etcd. Clones share their turns.
#[derive(Clone)]
pub struct Passwords {
    cost: u32,
    turns: Arc<Semaphore>,
    /// Passwords that matched: the SHA-256 of the hash and the password.
    known: Arc<Cache<[u8; 32], ()>>,
}

impl Passwords {
    /// Creates the hashes with this effort; each step doubles it.
    pub fn new(cost: u32) -> Passwords {
        Passwords {
            cost,
            turns: Arc::new(Semaphore::new(rare::bound(
                "hashes of passwords",
                CONCURRENT_MAX,
                1,
            ))),
            known: Arc::new(Cache::new(rare::bound("known passwords", KNOWN_MAX, 1))),
        }
    }

    /// Returns the hash of a password. Errors: it is too long.
    pub async fn hash(&self, password: String) -> Result<Bytes, String> {
        let cost = self.cost;
        let hashed = self.in_turn(move || hashing::hash(&password, cost));
        match hashed.await {
            Some(Ok(hash)) => Ok(hash.into()),
            Some(Err(error)) => Err(format!("the password cannot be hashed: {error}")),
            None => Err("this node is stopping".to_owned()),
        }
    }

    /// Decodes a hash that a client has computed. Errors: it is not one of bcrypt in base64, or takes too long to check.
    pub(crate) fn parse_hash(text: &str) -> Result<Bytes, String> {
        let hash = BASE64_STANDARD
            .decode(text)
            .ok()
            .and_then(|hash| String::from_utf8(hash).ok());
        let is_usable =
            |hash: &String| hashing::cost(hash).is_some_and(|cost| BCRYPT_COSTS.contains(&cost));
        let (least, most) = BCRYPT_COSTS.into_inner();
        let invalid = || {
            format!(
                "hashedPassword is invalid: use a bcrypt hash of cost {least} to {most}, in base64"
            )
        };
        hash.filter(is_usable).map(Bytes::from).ok_or_else(invalid)
    }

    /// Returns true if a password has this hash.
    pub async fn matches(&self, password: String, hash: Bytes) -> bool {
        let parts = [&hash[..], &[0], password.as_bytes()].concat();
        let digest = digest(&SHA256, &parts);
        let key: Option<[u8; 32]> = digest.as_ref().try_into().ok();
        if key.is_some_and(|key| self.known.get(&key).is_some()) {
            return true;
        }
        let compare =
            move || str::from_utf8(&hash).is_ok_and(|hash| hashing::verify(&password, hash));
        let is_right = self.in_turn(compare).await == Some(true);
        if let Some(key) = key.filter(|_| is_right) {
            self.known.insert(key, ());
        }
        is_right
    }

    async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let turn = self.turns.clone().acquire_owned().await.ok()?;
        // The turn ends with the work, even if nobody waits for it any more.
        run_blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_matches_its_own_hash_and_those_of_etcd() {
        let passwords = Passwords::new(4);
        let hash = passwords.hash("secret".to_owned()).await.unwrap();
        for _ in 0..2 {
            assert!(passwords.matches("secret".to_owned(), hash.clone()).await);
            assert!(!passwords.matches("Secret".to_owned(), hash.clone()).await);
        }
        // Go writes this prefix.
        let text = String::from_utf8(hash.to_vec()).unwrap();
        let of_go = text.replacen("$2b$", "$2a$", 1);
        assert!(passwords.matches("secret".to_owned(), of_go.into()).await);
        let damaged = Bytes::from_static(b"no hash");
        assert!(!passwords.matches("secret".to_owned(), damaged).await);
        assert!(passwords.hash("x".repeat(73)).await.is_err());
    }
}
