//! Replaces `hashing` in the simulation. A hash is the cost and the password, and secrets follow from the seed.

use crate::env::machine_rng;

/// The length of the longest password that bcrypt hashes, in bytes.
const PASSWORD_BYTES_MAX: usize = 71;

/// Returns the hash of a password. Errors: it is too long.
pub(super) fn hash(password: &str, cost: u32) -> Result<String, String> {
    match password.len() <= PASSWORD_BYTES_MAX {
        true => Ok(format!("{cost}${password}")),
        false => Err("it is too long".to_owned()),
    }
}

/// Returns true if a password has this hash.
pub(super) fn verify(password: &str, hash: &str) -> bool {
    hash.split_once('$').is_some_and(|(_, own)| own == password)
}

/// Returns the cost of a hash; `None` if the text is not a hash.
pub(super) fn cost(hash: &str) -> Option<u32> {
    hash.split_once('$')?.0.parse().ok()
}

/// Fills a secret with random bytes.
pub(super) fn fill(secret: &mut [u8]) {
    let mut rng = machine_rng();
    secret.fill_with(|| rng.next_u64() as u8);
}
