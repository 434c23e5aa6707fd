//! Configuration of a node and its validation. [`sisyphus_config`] documents its design.

pub use sisyphus_config::*;

// The names of release 0.1.
pub use sisyphus_config::InitialMember as Member;
