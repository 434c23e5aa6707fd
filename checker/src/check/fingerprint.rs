//! Fingerprints of sets of operations.

use fastrand::Rng;

/// A random number for every operation. The exclusive or over a set identifies the set, and is updated in one
/// step when an operation is added or removed.
pub(crate) struct Fingerprints(Vec<u128>);

impl Fingerprints {
    /// Draws the numbers of `count` operations. Any seed is suitable, but fingerprints that are combined need different ones.
    pub fn new(count: usize, seed: u64) -> Fingerprints {
        let mut rng = Rng::with_seed(seed);
        Fingerprints((0..count).map(|_| rng.u128(..)).collect())
    }

    /// Returns the number of an operation.
    pub fn of(&self, operation: usize) -> u128 {
        self.0[operation]
    }
}
