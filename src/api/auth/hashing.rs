//! The slow hash of passwords, and the source of secrets.

use ring::rand::{SecureRandom, SystemRandom};

/// Returns the hash of a password with a new salt. Errors: it is too long.
pub(super) fn hash(password: &str, cost: u32) -> Result<String, String> {
    bcrypt::non_truncating_hash(password, cost).map_err(|error| error.to_string())
}

/// Returns true if a password has this hash.
pub(super) fn verify(password: &str, hash: &str) -> bool {
    bcrypt::verify(password, hash).unwrap_or(false)
}

/// Returns the cost of a hash; `None` if the text is not a hash.
pub(super) fn cost(hash: &str) -> Option<u32> {
    Some(hash.parse::<bcrypt::HashParts>().ok()?.get_cost())
}

/// Fills a secret with random bytes.
pub(super) fn fill(secret: &mut [u8]) {
    let filled = SystemRandom::new().fill(secret);
    filled.expect("the operating system has random numbers");
}
