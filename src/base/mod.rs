//! The lowest layer: basic types, encodings and seeded random numbers.
//!
//! These modules import no other part of the project, and do not import each other. Every other crate may use them.

pub mod codec;
pub mod rng;
pub mod slot;
pub mod types;
