//! The log store: the Raft logs of all shards of a process in one write-ahead log.
//!
//! Every change of a log is a record: term and vote, an entry, a reset after a snapshot, or a compaction. Replaying the records
//! in order restores the log of each shard. An entry replaces the one at its index *and everything after it*, so that entries
//! that a new leader has replaced cannot reappear.
//!
//! Segments are removed as a whole, from the oldest on, when no shard needs an entry in them. Their other contents are repeated:
//! every segment begins with the *head* of each shard, which contains its term, vote, base (with the membership there) and last
//! entry at that time. A head is also a check, because the replay must have reached the same state. If the replay begins at a
//! head, because all earlier segments were removed, a later compaction must cover the entries between its base and its last
//! entry. Otherwise they are missing.
//!
//! A log that is corrupt in its middle is shortened to the part before the corruption, and marked as incomplete until a batch
//! heals it (`salvage`). This requires a certain term and vote. So every batch of a shard begins with them, changed or not. A
//! changed term or vote is written a second time when it is durable, in another disk block: corruption of the very last batch
//! cannot be distinguished from a batch that never became durable.
//!
//! Entries are not written twice. The next batch proves that they had been durable. If none follows soon, or the node stops, the
//! writer commits a *proof*: the heads of all shards, in another disk block. It also records the log's durable end, which shows
//! a loss that takes the proof with it (`shortened`).
//!
//! # Left out
//!
//! * If the node crashes before the proof and that record, and the last batch is corrupted, its entries are lost without notice.
//! * Valid entries after the corruption are not used by a node that starts. The leader sends them again. Only an operator can
//!   have them put back into the log (`remnant`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sisyphus_env::task::boxed;

use crate::{
    env::{Disk, rare},
    raft::{Base, Entry, HardState, Membership, Persist, Restored},
    types::{Index, LogPosition, NodeId, ShardId},
    wal::{Recovered, SegmentId, Wal, WalError},
};

mod applied;
mod change;
pub(super) mod damaged_log;
mod error;
pub(super) mod remnant;
pub(super) mod reopen;
mod replay;
mod salvage;
mod shortened;
mod tail;
#[cfg(test)]
mod tests;
pub(super) mod writer;

use change::LogRecord;
pub use error::LogStoreError;
use replay::Replay;
use salvage::{Found, LogLoss, begin_anew, find};
use tail::Tail;

/// The logs of all shards. There is a single writer. Entries are not kept in memory.
pub struct LogStore {
    wal: Wal,
    shards: BTreeMap<ShardId, Tail>,
    /// The shards whose term or vote changes with the next commit.
    changed: BTreeSet<ShardId>,
    /// True if a batch was appended after the last proof.
    needs_proof: bool,
    /// The corruption from which the logs were salvaged when they were opened.
    damage: Option<WalError>,
}

impl LogStore {
    fn new(wal: Wal, shards: BTreeMap<ShardId, Tail>) -> LogStore {
        let changed = BTreeSet::new();
        LogStore {
            wal,
            shards,
            changed,
            needs_proof: false,
            damage: None,
        }
    }

    /// Returns the error of a shard that should have a log and has none.
    pub(crate) fn lost_shard(&self, shard: ShardId, dir: &str) -> LogStoreError {
        match self.damage.clone() {
            Some(damage) => LogStoreError::Lost {
                damage,
                what: "no record of a shard is left",
            },
            None => LogStoreError::Corrupt {
                shard,
                file: dir.to_owned(),
                offset: 0,
                what: "no record of this shard is left; replace this node",
            },
        }
    }
}

impl LogStore {
    /// Opens the logs in `dir`, which is created if necessary, and returns the contents of each shard's log. The
    /// store does not know which entries are applied beyond the base. Segments are closed when they have
    /// `segment_bytes`. If a log is corrupt in its middle, the part before the corruption is kept and returned
    /// ([`Restored::damaged`]), and its segments are set aside in the directory `damaged`. Errors: a term or vote
    /// may be lost.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
    ) -> impl Future<Output = Result<(LogStore, BTreeMap<ShardId, Restored>), LogStoreError>> + Send
    {
        LogStore::open_for(None, disk, dir, segment_bytes)
    }

    /// Does the same as [`Self::open`]. If the logs are corrupt and `node` is the only voter of a shard, returns an
    /// error instead, and changes nothing.
    pub(crate) fn open_for(
        node: Option<NodeId>,
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
    ) -> impl Future<Output = Result<(LogStore, BTreeMap<ShardId, Restored>), LogStoreError>> + Send
    {
        boxed(async move {
            match LogStore::open_intact(&disk, dir, segment_bytes).await? {
                Ok(opened) => Ok(opened),
                Err(LogLoss::End(damage)) => {
                    shortened::open(node, disk, dir, segment_bytes, damage).await
                }
                Err(LogLoss::Records(salvage)) => {
                    begin_anew(node, disk, dir, segment_bytes, *salvage).await
                }
            }
        })
    }

    /// Opens logs that have lost nothing. Otherwise returns the loss, and salvages nothing.
    async fn open_intact(
        disk: &Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
    ) -> Result<Result<(LogStore, BTreeMap<ShardId, Restored>), LogLoss>, LogStoreError> {
        loop {
            match Wal::open(disk.clone(), dir, segment_bytes).await {
                Ok((wal, recovered)) => {
                    let (mut store, logs) = LogStore::replayed(wal, recovered, dir)?;
                    store.begin().await?;
                    return Ok(Ok((store, logs)));
                }
                Err(damage) if damage.is_shortened() => return Ok(Err(LogLoss::End(damage))),
                Err(WalError::Corrupt { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            // Terminates, because every iteration removes segments.
            if let Found::Damage(salvage) = find(disk.as_ref(), dir).await? {
                return Ok(Err(LogLoss::Records(Box::new(salvage))));
            }
        }
    }

    fn replayed(
        wal: Wal,
        recovered: Recovered,
        dir: &str,
    ) -> Result<(LogStore, BTreeMap<ShardId, Restored>), LogStoreError> {
        let (mut shards, mut logs) = (BTreeMap::new(), BTreeMap::new());
        for (shard, tail, restored) in Replay::all(dir, recovered)? {
            shards.insert(shard, tail);
            logs.insert(shard, restored);
        }
        Ok((LogStore::new(wal, shards), logs))
    }

    /// Begins the first segment of an opening.
    async fn begin(&mut self) -> Result<(), LogStoreError> {
        self.append_heads();
        self.commit().await?;
        self.remove_unneeded().await
    }

    /// Adds a batch of a shard to the next commit. Panics if its entries are not consecutive, leave a gap after
    /// the log, or replace compacted entries.
    pub fn append(&mut self, shard: ShardId, batch: &Persist) {
        self.needs_proof = true;
        let segment = self.wal.segment();
        let tail = self.shards.entry(shard).or_default();
        let hard_state = batch.hard_state.unwrap_or(tail.hard_state);
        if std::mem::replace(&mut tail.hard_state, hard_state) != hard_state {
            self.changed.insert(shard);
        }
        // Written even if it has not changed: it may be the only copy left if the durable one is corrupted.
        LogRecord::HardState(hard_state).append(&mut self.wal, shard);
        if let Some(base) = &batch.reset {
            tail.reset(base.clone());
            LogRecord::Reset(base.clone()).append(&mut self.wal, shard);
        }
        let first = batch.entries.first().map_or(0, |entry| entry.at.index);
        for (index, entry) in (first..).zip(&batch.entries) {
            assert_eq!(entry.at.index, index, "{shard}: entries have a gap");
            let refusal = tail.put(entry.at, segment).err();
            assert_eq!(refusal, None, "{shard}: entry {}", entry.at);
            change::append_entry(&mut self.wal, shard, entry);
        }
        if let Some(damaged) = batch.damaged {
            tail.damaged = damaged;
            let mark = if damaged {
                LogRecord::Lost
            } else {
                LogRecord::Healed
            };
            mark.append(&mut self.wal, shard);
        }
    }

    /// Discards all entries of a shard, durably, but not its term and vote, as if the disk had lost them
    /// ([`Restored::damaged`]). `membership` is the one of the last entry.
    pub async fn forget(
        &mut self,
        shard: ShardId,
        membership: Membership,
    ) -> Result<Restored, LogStoreError> {
        let tail = self.shards.entry(shard).or_default();
        let base = Base {
            membership,
            ..Base::default()
        };
        tail.damaged = true;
        tail.former_end = None;
        tail.reset(base.clone());
        let hard_state = tail.hard_state;
        // In this order: if only a part becomes durable, no log is incomplete without being marked.
        LogRecord::HardState(hard_state).append(&mut self.wal, shard);
        LogRecord::Lost.append(&mut self.wal, shard);
        LogRecord::Reset(base.clone()).append(&mut self.wal, shard);
        self.wal.commit().await?;
        // Otherwise damage to these records would bring the entries back, without the state that they continue.
        self.wal.rotate().await?;
        self.append_heads();
        self.remove_unneeded().await?;
        Ok(Restored {
            hard_state,
            base,
            damaged: true,
            ..Restored::default()
        })
    }

    /// Returns the log of a shard that has no entries. If it has no log, or one that ends before `base`, it then begins
    /// there, durably.
    pub(crate) async fn create(
        &mut self,
        shard: ShardId,
        base: &Base,
    ) -> Result<Restored, LogStoreError> {
        let head = self.shards.get(&shard).map(|tail| tail.head());
        if head
            .as_ref()
            .is_none_or(|head| head.last.index < base.at.index)
        {
            let term = head.map_or(0, |head| head.hard_state.term);
            let founding = Persist {
                hard_state: (term < base.at.term).then_some(HardState {
                    term: base.at.term,
                    vote: None,
                }),
                reset: Some(base.clone()),
                ..Persist::default()
            };
            self.append(shard, &founding);
            self.commit().await?;
        }
        let head = self.shards[&shard].head();
        assert_eq!(
            head.last.index, base.at.index,
            "{shard}: a replica that does not run has entries"
        );
        Ok(Restored {
            hard_state: head.hard_state,
            applied: head.base.at.index,
            base: head.base,
            damaged: head.damaged,
            ..Restored::default()
        })
    }

    /// Discards the entries of a stopped replica, as [`Self::forget`] does; without `members` it keeps those of its base. Has no
    /// effect on a log without entries.
    pub(crate) async fn discard(
        &mut self,
        shard: ShardId,
        members: Option<Membership>,
    ) -> Result<(), LogStoreError> {
        let Some(tail) = self.shards.get(&shard).filter(|tail| tail.last.index > 0) else {
            return Ok(());
        };
        let members = members.unwrap_or_else(|| tail.base.membership.clone());
        self.forget(shard, members).await.map(drop)
    }

    /// Returns the shards with entries before the newest `segments`, each with the last such entry.
    pub(crate) fn pinned(&self, segments: u64) -> impl Iterator<Item = (ShardId, Index)> {
        let oldest = SegmentId(self.wal.segment().0.saturating_sub(segments));
        let shards = self.shards.iter();
        shards.filter_map(move |(shard, tail)| Some((*shard, tail.last_before(oldest)?)))
    }

    /// Writes all entries of a shard again, durably, so that they keep no old segment. Does nothing unless `entries` are exactly
    /// those of its log.
    pub(crate) async fn copy_forward(
        &mut self,
        shard: ShardId,
        entries: Vec<Entry>,
    ) -> Result<(), LogStoreError> {
        let tail = &self.shards[&shard];
        let ends = entries.first().zip(entries.last());
        if !ends.is_some_and(|(first, last)| {
            first.at.index == tail.base.at.index + 1 && last.at == tail.last
        }) {
            return Ok(());
        }
        let copy = Persist {
            entries,
            ..Persist::default()
        };
        self.append(shard, &copy);
        rare::probe("entries that kept an old segment were copied forward");
        // An entry replaces everything after it, so a torn copy would end the log early.
        self.wal.commit_atomically().await?;
        self.remove_unneeded().await
    }

    /// Makes everything appended durable with one sync, and a second one if a term or vote has changed. After an
    /// error, every later call fails.
    pub async fn commit(&mut self) -> Result<(), LogStoreError> {
        self.wal.commit().await?;
        if !self.changed.is_empty() {
            self.repeat_changed();
            self.wal.commit().await?;
        }
        if self.wal.should_rotate() {
            self.wal.rotate().await?;
            self.append_heads();
        }
        Ok(())
    }

    /// Commits a proof that all batches are durable, unless there is one. Their corruption is then not taken for a
    /// torn tail. All batches must be committed.
    async fn prove(&mut self) -> Result<(), LogStoreError> {
        if self.needs_proof {
            self.repeat_heads().await?;
        }
        Ok(())
    }

    /// Commits the heads of all shards, in another disk block than all earlier records.
    async fn repeat_heads(&mut self) -> Result<(), LogStoreError> {
        if let Some(shard) = self.shards.keys().next() {
            LogRecord::Apart.append(&mut self.wal, *shard);
        }
        self.append_heads();
        self.commit().await?;
        self.needs_proof = false;
        Ok(())
    }

    /// Returns the end that a shard's log had before this opening salvaged it, if that is known.
    pub(crate) fn former_end(&self, shard: ShardId) -> Option<LogPosition> {
        self.shards.get(&shard)?.former_end
    }

    /// Returns true if a shard's log may lack entries that it has acknowledged.
    fn is_damaged(&self, shard: ShardId) -> bool {
        self.shards.get(&shard).is_some_and(|tail| tail.damaged)
    }

    /// Discards the entries of a shard up to `base`, which are durable in the state machine, and removes
    /// unneeded segments. May commit what was appended before. Does nothing if the log was compacted further.
    /// Panics if it does not contain `base`.
    pub async fn compact(&mut self, shard: ShardId, base: Base) -> Result<(), LogStoreError> {
        let tail = self.shards.entry(shard).or_default();
        if base.at.index <= tail.base.at.index {
            return Ok(());
        }
        let refusal = tail.compact(base.clone()).err();
        assert_eq!(refusal, None, "{shard}: compaction to {}", base.at);
        LogRecord::HardState(tail.hard_state).append(&mut self.wal, shard);
        LogRecord::Compact(base).append(&mut self.wal, shard);
        self.remove_unneeded().await
    }

    /// The size of the logs on disk in bytes.
    pub fn bytes(&self) -> u64 {
        self.wal.bytes()
    }

    /// Writes terms and votes that have just become durable a second time. Corruption of the last batch cannot
    /// be distinguished from a batch that never became durable. So irreplaceable records must not be there
    /// alone, nor have both copies in one disk block.
    fn repeat_changed(&mut self) {
        let changed = std::mem::take(&mut self.changed);
        if let Some(shard) = changed.first() {
            LogRecord::Apart.append(&mut self.wal, *shard);
        }
        for shard in changed {
            let hard_state = self.shards[&shard].hard_state;
            LogRecord::HardState(hard_state).append(&mut self.wal, shard);
        }
    }

    /// Begins a segment with the head of each shard. The heads are written with the next batch, and are durable
    /// before an older segment is removed.
    fn append_heads(&mut self) {
        for (shard, tail) in &self.shards {
            LogRecord::Head(tail.head()).append(&mut self.wal, *shard);
        }
    }

    /// Removes the segments before the first one with a needed entry. The compactions that made the others
    /// unneeded become durable first, because without them the removed entries would be missing. The heads
    /// follow them and become durable as well: otherwise a single batch might be left, and its corruption would
    /// look like an empty log. They are in another disk block than the segment's first heads, for the same reason.
    async fn remove_unneeded(&mut self) -> Result<(), LogStoreError> {
        let needed = self.first_needed();
        if needed > self.wal.first_segment() {
            self.commit().await?;
            self.repeat_heads().await?;
            self.wal.remove_before(needed).await?;
        }
        Ok(())
    }

    /// Returns the oldest segment with an entry that some shard needs, or the current one.
    fn first_needed(&self) -> SegmentId {
        let needed = self.shards.values().filter_map(Tail::first_segment);
        needed.min().unwrap_or(self.wal.segment())
    }
}
