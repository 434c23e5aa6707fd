//! The public modules that differ from the crate behind them.
//!
//! Programs written against a release keep working, and new internals stay out of `sisyphus::`. A crate exports what its
//! neighbours need, which can be more than was promised. So these modules name their items one by one.

#[cfg(not(feature = "simulated"))]
pub mod client;
#[cfg(feature = "simulated")]
#[path = "../../client/src/client/mod.rs"]
pub mod client;
pub mod env;
pub mod lsm;
