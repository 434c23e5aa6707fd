//! The write-ahead log. [`sisyphus_wal`] documents its design.

pub use sisyphus_wal::{
    LocatedRecord, PAYLOAD_BYTES_MAX, Record, Recovered, RetiredFiles, Salvage, SegmentId,
    SegmentRemover, Wal, WalError, remove_before,
};

// The names of release 0.1.
pub use sisyphus_wal::{
    LocatedRecord as Placed, RetiredFiles as Retired, SegmentRemover as Remover,
};
