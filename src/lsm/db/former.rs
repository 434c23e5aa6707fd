//! The names that methods had in release 0.1.

use bytes::Bytes;

use crate::{Db, Restore, Seq, StallCounts, env::task::watch};

impl Db {
    /// Calls [`Self::metadata`].
    pub fn note(&self) -> Bytes {
        self.metadata()
    }

    /// Calls [`Self::durable_metadata`].
    pub fn durable_note(&self) -> watch::Receiver<Bytes> {
        self.durable_metadata()
    }

    /// Calls [`Self::delay_writes`].
    pub async fn hold_back(&self) {
        self.delay_writes().await;
    }

    /// Calls [`Self::set_gc_watermark`].
    pub fn set_floor(&self, floor: Seq) {
        self.set_gc_watermark(floor);
    }

    /// Calls [`Self::restore`].
    pub async fn ingest(&self) -> Restore {
        self.restore().await
    }
}

impl StallCounts {
    /// Calls [`Self::total`].
    pub fn times(&self) -> u64 {
        self.total()
    }
}
