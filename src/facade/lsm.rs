//! The storage engine. [`sisyphus_lsm`] documents its design.

pub use sisyphus_lsm::{
    Batch, Compression, Db, DbSnapshot, Entries, Finding, KeyVersion, LsmError, Options,
    OwnedEntry, Range, RangeDelete, Restore, SEQ_MAX, Seq, StallCounts, Stats, VerifyReport,
    VersionedValue, prefix_bounds, verify,
};
