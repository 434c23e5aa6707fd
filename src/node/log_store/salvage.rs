//! Recovery of logs that are corrupt in their middle.
//!
//! The term and the vote of a shard must be known, or it might vote twice. Lost entries can be restored from
//! other nodes, as long as the log is marked as incomplete ([`Restored::damaged`]). Every batch of a shard
//! begins with its term and vote, and every segment with its head. So everything written after the corruption
//! repeats them, and the last repetition counts. If there is none, the log cannot be opened, and the node must
//! be replaced.
//!
//! The same records usually show where the log ended. The replica can then vote, and compares candidates with that end. It is
//! kept in memory only: after another restart the replica abstains until its log is restored.
//!
//! The remaining part is written to a new segment: a head that marks the log as incomplete, and the entries
//! before the corruption. A second sync then writes the record that invalidates all older segments, and these
//! are removed. After a crash before that record the recovery begins again; after a crash behind it the new
//! segment counts.
//!
//! The entries after the corruption may exist nowhere else. So the old segments are set aside first
//! (`repair/damaged_log`). The only voter of a shard has no leader to wait for: it changes nothing, and does
//! not start.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    LogStore, LogStoreError,
    change::{self, LogRecord, newest_beginning, that_count},
    remnant::Remnants,
    replay::Replay,
    tail::{LogHead, Tail},
};
use crate::{
    env::{Disk, rare},
    node::{log_store::damaged_log, shard::SYSTEM},
    raft::{Base, Entry, HardState, Restored},
    types::{LogPosition, NodeId, ShardId},
    wal::{LocatedRecord, Salvage, Wal, WalError, remove_before},
};

/// The number of entries that are written at a time.
const WRITTEN_ENTRIES: usize = 1024;

/// The cause and the remedy if the only voter of a cluster without data shards has a corrupt log.
const ONLY_VOTER: &str = "this node is the only voter, so no leader can repair it; no file was changed: restore \
    a backup, or continue with all intact entries: in a copy by `sisyphus salvage`, or in place by \
    `sisyphus force-new-cluster --skip-damaged-entries`";

/// The same for a cluster with data shards.
const ONLY_VOTER_OF_SHARD: &str = "this node is the only voter of the shard, so no leader can repair it; no file \
    was changed: restore a backup (docs/backup.md)";

/// The cause and the remedy if no more segments can be set aside.
const DAMAGED_TOO_OFTEN: &str = "three damaged logs are kept already, so the disk is suspect; no file was changed: \
    replace this node, or move the directories `damaged/log-*` out of the data directory";

/// The part of a log that a disk has lost.
pub(super) enum LogLoss {
    /// Its end, as the record of the durable end shows.
    End(WalError),
    /// Records between others.
    Records(Box<Salvage>),
}

/// The way to recover a log.
pub(super) enum Found {
    /// The corruption was in invalid segments, which have been removed. The log can be opened again.
    Gone,
    /// The records before and after the corruption.
    Damage(Salvage),
}

/// The state of a shard according to the records after the corruption.
#[derive(Default)]
struct Witness {
    hard_state: Option<HardState>,
    base: Option<Base>,
    /// The end of the log, if a record shows it.
    last: Option<LogPosition>,
    /// True if the log had lost entries before.
    was_damaged: bool,
}

/// The remaining part of a shard's log.
struct Rest {
    shard: ShardId,
    /// The head, without entries after its base.
    head: LogHead,
    entries: Vec<Entry>,
    /// The end that the log had, if it was complete and the records after the corruption show that.
    former_end: Option<LogPosition>,
}

/// Examines a log that could not be opened.
pub(super) async fn find(disk: &dyn Disk, dir: &str) -> Result<Found, LogStoreError> {
    let read = Salvage::read(disk, dir).await;
    let what = "a whole segment cannot be read";
    let salvage = read.map_err(|error| refused(error, what))?;
    match newest_beginning(&salvage.after) {
        Some(first) if first > salvage.segment => {
            remove_before(disk, dir, first).await?;
            Ok(Found::Gone)
        }
        _ => Ok(Found::Damage(salvage)),
    }
}

/// Writes the remaining parts of the logs to a new segment. Changes nothing if a term or vote may be lost, if
/// `node` is the only voter of a shard, or if the old segments cannot be set aside.
pub(super) async fn begin_anew(
    node: Option<NodeId>,
    disk: Arc<dyn Disk>,
    dir: &str,
    segment_bytes: usize,
    mut salvage: Salvage,
) -> Result<(LogStore, BTreeMap<ShardId, Restored>), LogStoreError> {
    let rests = rests(dir, &mut salvage)?;
    if let Some(node) = node {
        check_other_voters(node, disk.as_ref(), dir, &salvage.damage).await?;
    }
    let kept = damaged_log::set_aside(&disk, dir).await;
    let Some(kept) = kept.map_err(WalError::from)? else {
        return Err(unrepairable(&salvage.damage, SYSTEM, DAMAGED_TOO_OFTEN));
    };
    // Offline commands may work on a copy in memory, and describe the result themselves.
    if node.is_some() {
        tracing::error!(
            "{}; the segments are kept in `{kept}` until a leader has restored the log",
            salvage.damage
        );
    }
    let wal = Wal::open_after(disk, dir, segment_bytes, &salvage).await?;
    let mut store = LogStore::new(wal, BTreeMap::new());
    let is_shortened = salvage.is_shortened();
    store.damage = Some(salvage.damage);
    for rest in &rests {
        store.put(rest).await?;
    }
    store.wal.commit().await?;
    // Only when the remaining parts are durable may older segments become invalid.
    // The heads are repeated in another disk block, because no other copy of term and vote will be left.
    LogRecord::Apart.append(&mut store.wal, rests[0].shard);
    LogRecord::Begin.append(&mut store.wal, ShardId(0));
    store.append_heads();
    store.wal.commit().await?;
    store.wal.remove_before(store.wal.segment()).await?;
    if is_shortened {
        store.record_end(std::iter::empty(), true).await?;
    }
    let logs = rests.into_iter().map(|rest| (rest.shard, rest.restored()));
    Ok((store, logs.collect()))
}

/// Checks that each log can be restored by a leader other than `node`.
pub(super) async fn check_other_voters(
    node: NodeId,
    disk: &dyn Disk,
    dir: &str,
    damage: &WalError,
) -> Result<(), LogStoreError> {
    let mut remnants = Remnants::default();
    remnants.read(disk, dir).await?;
    match remnants.shard_with_only_voter(node) {
        None => Ok(()),
        Some(shard) if remnants.has_data_shards() => {
            Err(unrepairable(damage, shard, ONLY_VOTER_OF_SHARD))
        }
        Some(shard) => Err(unrepairable(damage, shard, ONLY_VOTER)),
    }
}

/// Returns the remaining part of each shard's log.
fn rests(dir: &str, salvage: &mut Salvage) -> Result<Vec<Rest>, LogStoreError> {
    let damage = salvage.damage.clone();
    let mut witnesses = witnesses(dir, &salvage.after)?;
    if salvage.is_shortened() {
        witnesses
            .values_mut()
            .for_each(|witness| witness.last = None);
    }
    let mut replay = Replay::new(dir);
    for placed in that_count(std::mem::take(&mut salvage.before)) {
        replay.record(placed)?;
    }
    let mut rests = Vec::new();
    for (shard, before, entries) in replay.intact() {
        let witness = witnesses.remove(&shard).unwrap_or_default();
        rests.push(witness.rest(&damage, shard, Some(before), entries)?);
    }
    for (shard, witness) in witnesses {
        rests.push(witness.rest(&damage, shard, None, Vec::new())?);
    }
    if rests.is_empty() {
        return Err(refused(damage, "nothing else is left of any log"));
    }
    Ok(rests)
}

fn witnesses(
    dir: &str,
    after: &[LocatedRecord],
) -> Result<BTreeMap<ShardId, Witness>, LogStoreError> {
    let mut witnesses: BTreeMap<ShardId, Witness> = BTreeMap::new();
    for placed in after {
        let change = LogRecord::decode(&placed.record)
            .map_err(|error| LogStoreError::corrupt(dir, placed, error.what))?;
        if change != LogRecord::Begin {
            let witness = witnesses.entry(placed.record.shard).or_default();
            witness.hear(change);
        }
    }
    Ok(witnesses)
}

impl Witness {
    fn hear(&mut self, change: LogRecord) {
        match change {
            LogRecord::Head(head) => {
                self.hard_state = Some(head.hard_state);
                self.base = Some(head.base);
                self.last = Some(head.last);
                self.was_damaged = head.damaged;
            }
            LogRecord::HardState(hard_state) => self.hard_state = Some(hard_state),
            LogRecord::Reset(base) => {
                self.last = Some(base.at);
                self.base = Some(base);
            }
            LogRecord::Compact(base) => self.base = Some(base),
            LogRecord::Entry(entry) => self.last = self.last.max(Some(entry.at)),
            LogRecord::Lost => self.was_damaged = true,
            LogRecord::Healed | LogRecord::Begin | LogRecord::Apart => {}
        }
    }

    /// Returns the remaining part of a log, given the state before the corruption.
    fn rest(
        self,
        damage: &WalError,
        shard: ShardId,
        before: Option<LogHead>,
        entries: Vec<Entry>,
    ) -> Result<Rest, LogStoreError> {
        let lost = |what| refused(damage.clone(), what);
        let hard_state = self.hard_state;
        let hard_state = hard_state.ok_or_else(|| lost("the term and vote may be lost"))?;
        let earlier = before.as_ref().map_or(0, |head| head.hard_state.term);
        if hard_state.term < earlier {
            return Err(lost("the term after it is older than the one before it"));
        }
        let was_damaged = self.was_damaged || before.as_ref().is_some_and(|head| head.damaged);
        let base = before.map(|head| head.base).or(self.base);
        let base = base.ok_or_else(|| lost("the beginning of the log is lost"))?;
        let head = LogHead {
            hard_state,
            last: base.at,
            base,
            damaged: true,
        };
        Ok(Rest {
            shard,
            head,
            entries,
            former_end: self.last.filter(|_| !was_damaged),
        })
    }
}

impl Rest {
    fn restored(self) -> Restored {
        let LogHead {
            hard_state, base, ..
        } = self.head;
        Restored {
            hard_state,
            applied: base.at.index,
            base,
            entries: self.entries,
            damaged: true,
        }
    }
}

impl LogStore {
    /// Writes the remaining part of a log. It is not durable yet.
    async fn put(&mut self, rest: &Rest) -> Result<(), LogStoreError> {
        let (shard, segment) = (rest.shard, self.wal.segment());
        LogRecord::Head(rest.head.clone()).append(&mut self.wal, shard);
        let mut tail = Tail::from_head(rest.head.clone());
        for entries in rest.entries.chunks(rare::bound(
            "a batch of salvaged entries",
            WRITTEN_ENTRIES,
            1,
        )) {
            for entry in entries {
                let refusal = tail.put(entry.at, segment).err();
                assert_eq!(refusal, None, "{shard}: entry {}", entry.at);
                change::append_entry(&mut self.wal, shard, entry);
            }
            self.wal.write().await?;
        }
        tail.former_end = rest.former_end;
        self.shards.insert(shard, tail);
        Ok(())
    }
}

fn refused(damage: WalError, what: &'static str) -> LogStoreError {
    match damage {
        WalError::Corrupt { .. } => LogStoreError::Lost { damage, what },
        other => other.into(),
    }
}

/// Returns the error for damage that is left as it is, with the reason and the remedy in `what`.
fn unrepairable(damage: &WalError, shard: ShardId, what: &'static str) -> LogStoreError {
    match damage.clone() {
        WalError::Corrupt { file, offset, .. } => LogStoreError::Corrupt {
            shard,
            file,
            offset,
            what,
        },
        other => other.into(),
    }
}
