//! The log of a store, and the numbers of its writes. It belongs to one writer at a time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use super::{
    batch::{Writes, check, our_mutations},
    error::{Result, StoreError},
    group::PendingGroup,
    metadata::StoreMetadata,
    options::{StoreOptions, SyncMode},
};
use crate::{
    lsm::{Db, Seq},
    types::ShardId,
    wal::{SegmentId, Wal, WalError},
};

/// The kind of a record with writes.
pub(super) const WRITES: u8 = 1;

/// The shard of all records: a store has a log of its own.
pub(super) const SHARD: ShardId = ShardId(0);

/// The number of records in a proof. Each takes 48 bytes, so the last one is in another disk block than the last write.
const PROOF_RECORDS: usize = 4_096 / 48 + 2;

/// The log, with everything that only the present leader may access.
pub(super) struct StoreLog {
    wal: Wal,
    db: Db,
    sync: SyncMode,
    /// The longest time that a write waits for memory.
    patience: Duration,
    /// The number of the next write.
    next: Seq,
    /// The number of the first write that has no proof.
    unproven: Seq,
    /// True if the active memtable is full.
    is_full: bool,
    /// The first segment that is not being removed.
    first_kept: Arc<AtomicU64>,
}

impl StoreLog {
    /// The log of an open database whose next write has this number.
    pub(super) fn new(
        wal: Wal,
        db: Db,
        options: &StoreOptions,
        next: Seq,
        first_kept: Arc<AtomicU64>,
    ) -> StoreLog {
        StoreLog {
            wal,
            sync: options.sync,
            patience: Duration::from_millis(options.stall_ms_max),
            next,
            unproven: next,
            is_full: db.wants_freeze(),
            db,
            first_kept,
        }
    }

    /// The number of the last write.
    pub(super) fn last(&self) -> Seq {
        self.next - 1
    }

    /// The bytes written since the store was opened.
    pub(super) fn bytes_written(&self) -> u64 {
        self.wal.written_bytes()
    }

    /// True if writes have to wait for nothing but the disk.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_full && !self.db.delays_writes()
    }

    /// Writes on this thread, without a future. `None`, without effect, if the disk does not
    /// support that. [`Self::is_ready`] must be true.
    pub(super) fn write_now(&mut self, writes: &Writes<'_>) -> Option<Result<()>> {
        writes.record(self.next, |parts| self.wal.append(WRITES, SHARD, parts));
        let written = match self.sync {
            SyncMode::None => self.wal.write_now()?,
            SyncMode::EachWrite | SyncMode::Group => self.wal.commit_now()?,
        };
        Some(written.map_err(unknown).map(|()| {
            let is_full = self.db.apply(writes.mutations(self.next));
            self.is_full = is_full || self.wal.should_rotate();
            self.next += writes.count();
        }))
    }

    /// Commits all writes of a group, first to the log, then to memory. After an error the log must
    /// not be used again.
    pub(super) async fn commit(&mut self, group: &PendingGroup) -> Result<()> {
        self.db.delay_writes().await;
        if self.is_full || group.wants_freeze {
            self.freeze().await?;
        }
        if group.writes > 0 {
            let check = [check(self.next)];
            self.wal.append(WRITES, SHARD, &[&check, &group.bytes]);
        }
        let written = match self.sync {
            SyncMode::None if !group.wants_sync => self.wal.write().await,
            _ => self.wal.commit().await,
        };
        written.map_err(unknown)?;
        let is_full = self.db.apply(our_mutations(&group.bytes, self.next));
        self.is_full = is_full || self.wal.should_rotate();
        self.next += group.writes;
        if group.wants_proof && self.unproven < self.next {
            self.prove().await?;
        }
        Ok(())
    }

    /// Commits records without writes, which prove that all earlier ones are durable. Damage of
    /// the last write is then not taken for a torn tail.
    async fn prove(&mut self) -> Result<()> {
        for _ in 0..PROOF_RECORDS {
            self.wal.append(WRITES, SHARD, &[&[check(self.next)]]);
        }
        self.unproven = self.next;
        match self.wal.commit().await {
            // The writes are durable, so a store on a full disk can be closed.
            Err(error) if !error.is_full() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Ends the active memtable and its segment together, once there is room for one more.
    async fn freeze(&mut self) -> Result<()> {
        if !self.db.make_room(self.patience).await? {
            return Err(StoreError::Stalled {
                ms: self.patience.as_millis() as u64,
                cause: self.db.error(),
            });
        }
        let first_kept = SegmentId(self.first_kept.load(Ordering::Relaxed));
        self.wal.release_before(first_kept);
        self.wal.rotate().await?;
        let metadata = StoreMetadata {
            segment: self.wal.segment(),
            last: self.last(),
        };
        self.db.freeze(metadata.encode()).await?;
        self.is_full = false;
        Ok(())
    }
}

fn unknown(cause: WalError) -> StoreError {
    StoreError::Unknown { cause }
}
