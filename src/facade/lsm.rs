//! The storage engine. [`sisyphus_lsm`] documents its design.

pub use sisyphus_lsm::{
    Batch, Compression, Db, DbSnapshot, Entries, Finding, KeyVersion, LsmError, Options,
    OwnedEntry, Range, RangeDelete, Restore, SEQ_MAX, Seq, StallCounts, Stats, VerifyReport,
    VersionedValue, prefix_bounds, verify,
};

// The names of release 0.1.
pub use sisyphus_lsm::{
    DbSnapshot as Snapshot, KeyVersion as Entry, Restore as Ingest, StallCounts as HeldBack,
    VerifyReport as Report, VersionedValue as Found,
};
pub use sisyphus_store::{
    Store, StoreError, StoreOptions, StoreSnapshot, StoreStats, SyncMode, WriteBatch,
};
