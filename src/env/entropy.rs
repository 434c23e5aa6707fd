//! The source of random seeds.

use std::hash::{BuildHasher, RandomState};

use crate::rng::Rng;

/// Creates a generator whose seed differs between calls, processes and machines.
pub fn machine_rng() -> Rng {
    // The keys of std's hasher come from the operating system once per thread, and differ between two values.
    // A simulator provides them instead, and must not depend on the process.
    let process = super::simulator::installed().map_or_else(std::process::id, |_| 0);
    Rng::new(RandomState::new().hash_one(process))
}
