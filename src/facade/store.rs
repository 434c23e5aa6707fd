//! The storage engine with a log of its own, for embedding. [`sisyphus_store`] documents its design.

pub use sisyphus_store::{
    Store, StoreError, StoreOptions, StoreSnapshot, StoreStats, SyncMode, WriteBatch,
};
