//! The public modules that differ from the crate behind them.
//!
//! Programs written against a release keep working, and new internals stay out of `sisyphus::`. A crate exports what its
//! neighbours need, which can be more than was promised. Such modules name their items one by one.
//!
//! They also keep the names of release 0.1 for items that were renamed or moved; the methods of that release are in the
//! `former.rs` of each crate. The old names have no `#[deprecated]`, which would break programs that deny warnings.

#[cfg(not(feature = "simulated"))]
pub mod check;
#[cfg(not(feature = "simulated"))]
pub mod client;
#[cfg(feature = "simulated")]
#[path = "../../client/src/client/mod.rs"]
pub mod client;
pub mod config;
pub mod env;
pub mod gateway;
#[cfg(not(feature = "simulated"))]
pub mod history;
pub mod lsm;
pub mod machine;
pub mod node;
pub mod raft;
pub mod wal;
