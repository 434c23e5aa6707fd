//! Keyed random numbers. Every decision of a run has a name (seed, stream, counter), and its outcome depends on
//! that name alone.
//!
//! A single generator would make each draw depend on all earlier ones: removing a fault from a plan would
//! change every later draw, and a failing plan could not be shrunk. Madsim has such a generator; it decides
//! only the order in which ready tasks run.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use sisyphus::{raft::Payload, rng::Rng, types::NodeId};

/// A kind of decision, for example "frames on the link from n1 to n2".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stream(u64);

impl Stream {
    /// The stream with this name.
    pub const fn new(name: &str) -> Self {
        Stream(fingerprint(name.as_bytes()))
    }

    /// The substream of `number`: of a client, a fault or a sector.
    pub fn at(self, number: u64) -> Self {
        Stream(mix(self.0 ^ mix(number)))
    }

    /// The substream of `node`.
    pub fn of(self, node: NodeId) -> Self {
        self.at(node.0)
    }
}

/// The seed of a run, shared by all components that draw during the run. A plan may change it at some moment,
/// to explore other continuations ([`Reseed`](crate::plan::Reseed)). Clones refer to the same seed.
#[derive(Clone, Debug)]
pub struct Seed(Arc<AtomicU64>);

impl Seed {
    /// Returns the current seed.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Replaces the seed by one that depends on it and on `salt`.
    pub fn change(&self, salt: u64) {
        self.0.store(mix(self.get() ^ mix(salt)), Ordering::Relaxed);
    }
}

impl From<u64> for Seed {
    fn from(seed: u64) -> Self {
        Seed(Arc::new(AtomicU64::new(seed)))
    }
}

/// Returns the generator of one decision. Equal arguments give equal generators, whatever else was drawn.
pub fn draw(seed: u64, stream: Stream, counter: u64) -> Rng {
    Rng::new(mix(seed ^ mix(stream.0 ^ mix(counter))))
}

/// Returns a hash of `bytes` (FNV-1a).
pub const fn fingerprint(bytes: &[u8]) -> u64 {
    let (mut hash, mut i) = (0xcbf2_9ce4_8422_2325_u64, 0);
    while i < bytes.len() {
        hash = (hash ^ bytes[i] as u64).wrapping_mul(0x0000_0100_0000_01b3);
        i += 1;
    }
    hash
}

/// Returns a hash of an entry's content.
pub fn of_payload(payload: &Payload) -> u64 {
    let Some(membership) = payload.membership() else {
        return fingerprint(payload.data());
    };
    let mut bytes = Vec::new();
    membership.encode(&mut bytes);
    mix(fingerprint(&bytes)) ^ fingerprint(payload.data())
}

/// Spreads every bit of `z` over all bits of the result (Stafford's finalizer).
pub fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Draws a number from `low` to `high` in which each order of magnitude is equally likely, for rates and counts
/// whose best size is unknown.
pub fn log_uniform(rng: &mut Rng, low: u64, high: u64) -> u64 {
    assert!(0 < low && low <= high, "an empty range {low}..={high}");
    let (from, to) = ((low as f64).ln(), ((high + 1) as f64).ln());
    let drawn = (from + (to - from) * rng.unit()).exp() as u64;
    drawn.clamp(low, high)
}

/// Returns true with a probability in millionths.
pub fn happens(rng: &mut Rng, ppm: u32) -> bool {
    rng.below(1_000_000) < u64::from(ppm)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draw_depends_on_each_part_of_its_name() {
        let first = |seed, stream, counter| draw(seed, stream, counter).next_u64();
        let link = Stream::new("link");
        let base = first(1, link, 1);
        assert_eq!(base, first(1, link, 1));
        assert_ne!(base, first(2, link, 1));
        assert_ne!(base, first(1, link, 2));
        assert_ne!(base, first(1, link.of(NodeId(1)), 1));
        assert_ne!(base, first(1, Stream::new("disk"), 1));
        assert_ne!(link.at(1).at(2), link.at(2).at(1));
    }

    #[test]
    fn a_changed_seed_is_changed_in_all_clones() {
        let seed = Seed::from(7);
        let other = seed.clone();
        seed.change(1);
        assert_eq!(seed.get(), other.get());
        assert_ne!(seed.get(), 7);
        let salted = Seed::from(7);
        salted.change(2);
        assert_ne!(seed.get(), salted.get());
    }

    #[test]
    fn log_uniform_covers_its_magnitudes() {
        let mut rng = Rng::new(1);
        let drawn: Vec<u64> = (0..1_000)
            .map(|_| log_uniform(&mut rng, 1, 1_000))
            .collect();
        for decade in [1..10, 10..100, 100..1_001] {
            assert!(drawn.iter().filter(|n| decade.contains(*n)).count() > 200);
        }
        assert_eq!(log_uniform(&mut rng, 5, 5), 5);
    }
}
