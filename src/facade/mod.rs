//! The public paths of the library.
//!
//! Programs written against a release keep working, and new internals stay out of `sisyphus::`. A crate exports what its
//! neighbours need, which is more than was promised. So each module here names its items one by one.
//!
//! They also keep the names of release 0.1 for items that were renamed or moved; the methods of that release are in the
//! `former.rs` of each crate. The old names have no `#[deprecated]`, which would break programs that deny warnings.

pub mod backup;
pub mod check;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod codec;
pub mod config;
pub mod env;
pub mod gateway;
pub mod history;
pub mod lsm;
pub mod machine;
pub mod migration;
pub mod node;
pub mod raft;
pub mod rng;
pub mod rpc;
pub mod service;
pub mod store;
pub mod types;
pub mod wal;
