//! Deterministic random numbers. A component that needs randomness receives an [`Rng`] as a value. Two
//! components never share one: each forks its own by name, so that an additional draw in one component does not
//! shift the draws of another.
//!
//! [`Rng`] implements the traits of the crate `rand`, so its distributions and adapters work with it. `rand` is
//! built without its own generators, and so without any source of entropy: only
//! `env::machine_rng` draws a seed from the operating system.
//!
//! Integers in a range, choices and permutations are drawn here, by algorithms that never change. Those of `rand`
//! consume the generator differently and may change with its version, which would invalidate recorded seeds.

use std::convert::Infallible;

use rand::{RngExt as _, SeedableRng, TryRng, rand_core::utils::fill_bytes_via_next_word};

/// The generator xoshiro256++ (Blackman and Vigna). It is fast and deterministic, and not suitable for secrets.
#[derive(Clone, Debug)]
pub struct Rng {
    state: [u64; 4],
}

impl Rng {
    /// Creates the generator of `seed`. Every seed is valid, 0 included.
    pub fn new(seed: u64) -> Self {
        let mut mixer = seed;
        Rng {
            state: std::array::from_fn(|_| split_mix(&mut mixer)),
        }
    }

    /// Derives an independent generator for `label`. It depends on this generator's seed and on the draws so far,
    /// but does not advance this generator: the order of forks with different labels does not matter.
    pub fn fork(&self, label: &str) -> Self {
        // FNV-1a spreads the label, split-mix in `new` does the rest.
        let hash = label.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        Rng::new(self.state[0] ^ self.state[3].rotate_left(17) ^ hash)
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        let s = &mut self.state;
        let result = s[0].wrapping_add(s[3]).rotate_left(23).wrapping_add(s[0]);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        result
    }

    /// Returns a number in `0..bound`. Panics if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "a draw from an empty range");
        // Lemire's multiplication; the bias is under bound / 2^64.
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a number in `low..=high`. Panics if `low` is greater than `high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low <= high, "a draw from an empty range {low}..={high}");
        match (high - low).checked_add(1) {
            Some(width) => low + self.below(width),
            None => self.next_u64(),
        }
    }

    /// Returns a number in `0.0..1.0`.
    pub fn unit(&mut self) -> f64 {
        self.random()
    }

    /// Returns `true` with this probability: never for 0.0, always for 1.0. It always draws once.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// Returns one of `items`, each with the same probability. Panics if there are none.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len() as u64) as usize]
    }

    /// Permutes `items` at random (Fisher and Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

impl TryRng for Rng {
    type Error = Infallible;

    /// Returns the upper half of the next 64 bits, which are the better ones.
    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.next_u64() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.next_u64())
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
        fill_bytes_via_next_word(out, || Ok(self.next_u64()))
    }
}

impl SeedableRng for Rng {
    type Seed = [u8; 32];

    fn from_seed(seed: Self::Seed) -> Self {
        let (words, _) = seed.as_chunks();
        let state = std::array::from_fn(|word| u64::from_le_bytes(words[word]));
        match state {
            // The one state that the generator never leaves.
            [0, 0, 0, 0] => Rng::new(0),
            state => Rng { state },
        }
    }

    fn seed_from_u64(seed: u64) -> Self {
        Rng::new(seed)
    }
}

/// Advances split-mix (Steele), which turns any seed, 0 included, into well-mixed state.
fn split_mix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_of_a_seed_is_frozen() {
        // Saved plans depend on it: a change of the generator orphans every recorded seed.
        let mut rng = Rng::new(42);
        let drawn: Vec<u64> = (0..3).map(|_| rng.next_u64()).collect();
        assert_eq!(drawn, FIRST_OF_42);
    }

    #[test]
    fn every_kind_of_draw_is_frozen() {
        let mut rng = Rng::new(42).fork("draws");
        let mut order = [1, 2, 3, 4, 5];
        rng.shuffle(&mut order);
        let drawn = (rng.below(1000), rng.between(5, 1 << 63), *rng.pick(&order));
        assert_eq!(
            (order, drawn),
            ([3, 5, 1, 4, 2], (626, 0x6eb9_1864_fb9f_41a5, 2))
        );
        assert_eq!(rng.unit(), 0.957_122_336_822_606_1);
    }

    #[test]
    fn the_traits_of_rand_draw_from_the_same_sequence() {
        let mut rng = <Rng as SeedableRng>::seed_from_u64(42);
        assert_eq!(rng.random::<u64>(), FIRST_OF_42[0]);
        assert_eq!(rng.random::<u32>(), (FIRST_OF_42[1] >> 32) as u32);
        let mut bytes = [0; 8];
        rng.fill(&mut bytes);
        assert_eq!(bytes, FIRST_OF_42[2].to_le_bytes());
        assert_ne!(Rng::from_seed([0; 32]).next_u64(), 0);
    }

    const FIRST_OF_42: [u64; 3] = [
        0xd076_4d4f_4476_689f,
        0x519e_4174_576f_3791,
        0xfbe0_7cfb_0c24_ed8c,
    ];

    #[test]
    fn forks_do_not_depend_on_their_order_and_differ() {
        let root = Rng::new(7);
        let (mut a, mut b) = (root.fork("a"), root.fork("b"));
        assert_ne!(a.next_u64(), b.next_u64());
        assert_eq!(root.fork("a").next_u64(), Rng::new(7).fork("a").next_u64());
    }

    #[test]
    fn draws_stay_in_their_range() {
        let mut rng = Rng::new(1);
        for bound in [1, 2, 3, 10, u64::MAX] {
            for _ in 0..100 {
                assert!(rng.below(bound) < bound);
            }
        }
        assert!((0..100).all(|_| (5..=6).contains(&rng.between(5, 6))));
    }
}
