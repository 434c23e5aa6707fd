//! Seeded random numbers. [`sisyphus_base::rng`] documents the design.

pub use sisyphus_base::rng::Rng;
