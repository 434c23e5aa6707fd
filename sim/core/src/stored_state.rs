//! The log and the state machine on the drive of a stopped node: reading them, and falsifying the state.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    config::Limits,
    env::{Disk, read_past_bad_sectors},
    gateway::SHARD,
    machine::Machine,
    node::{LogStore, RaftStatus},
    raft::{Entry, Payload, Restored},
    types::{Index, NodeId, ShardId},
};

use crate::disk::Drive;

/// The directories on a node's drive.
pub(crate) const LOG_DIR: &str = "log";
pub(crate) const STORE_DIR: &str = "shard-0";

/// Returns the directory of a replica's state machine.
pub(crate) fn store_dir(shard: ShardId) -> String {
    format!("shard-{}", shard.0)
}

/// Returns the file that marks a replica as removed.
pub(crate) fn left_mark(shard: ShardId) -> String {
    format!("LEFT-{}", shard.0)
}

/// Returns the file that marks a replica for a repair.
pub(crate) fn repair_mark(shard: ShardId) -> String {
    match shard {
        SHARD => "DAMAGED".to_owned(),
        ShardId(id) => format!("DAMAGED-{id}"),
    }
}

/// The contents of a drive, by path.
pub(crate) type DriveFiles = BTreeMap<String, Bytes>;

/// Returns the files on a drive without faults and without a process, by path.
pub(crate) async fn files_of(drive: &Drive) -> DriveFiles {
    let disk = drive.boot();
    let mut files = DriveFiles::new();
    let mut dirs = vec![String::new()];
    while let Some(dir) = dirs.pop() {
        for name in disk
            .list(dir.trim_end_matches('/'))
            .await
            .expect("the drive works")
        {
            let path = format!("{dir}{name}");
            if path.ends_with('/') {
                dirs.push(path);
                continue;
            }
            let file = disk.open(&path).await.expect("the drive works");
            let length = file.length().await.expect("the drive works");
            files.insert(
                path,
                read_past_bad_sectors(file.as_ref(), 0, length as usize)
                    .await
                    .expect("the drive works"),
            );
        }
    }
    files
}

/// The log of a data directory.
pub(crate) struct StoredLog {
    pub restored: Restored,
    /// The last entry in the state machine.
    pub applied: Index,
    /// The entries after it.
    pub tail: Vec<Entry>,
}

impl StoredLog {
    /// Returns true if the last membership has another voter than `node`.
    pub fn has_other_voters(&self, node: NodeId) -> bool {
        let mut entries = self.restored.entries.iter().rev();
        let last = entries.find_map(|entry| entry.payload.membership());
        let mut voters = last.unwrap_or(&self.restored.base.membership).electors();
        voters.any(|voter| voter != node)
    }
}

/// Reads the log of a drive, which may be changed by that.
pub(crate) async fn read_log(drive: &Drive, limits: &Limits) -> Result<StoredLog, String> {
    let disk = drive.boot();
    let store = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await;
    let restored = store
        .map_err(|error| error.to_string())?
        .1
        .remove(&SHARD)
        .unwrap_or_default();
    let machine = Machine::open(disk, STORE_DIR, limits).await;
    let applied = machine.map_err(|error| error.to_string())?.applied();
    // A snapshot may have replaced the state before the log was reset.
    let mut positions = restored.entries.iter().map(|entry| entry.at);
    let continues = restored.base.at == applied || positions.any(|at| at == applied);
    let entries = restored.entries.iter();
    let tail = entries.filter(|entry| continues && entry.at.index > applied.index);
    Ok(StoredLog {
        tail: tail.cloned().collect(),
        applied: applied.index,
        restored,
    })
}

/// Returns the committed entries that the flushed state on a drive lacks. `raft` is the last status of its node. They end with
/// an entry that `may_be_last`, given the next one.
pub(crate) async fn committed_tail(
    drive: &Drive,
    limits: &Limits,
    raft: RaftStatus,
    may_be_last: impl Fn(&Entry, Option<&Entry>) -> bool,
) -> Vec<Entry> {
    let log = Box::pin(read_log(&drive.image(0), limits)).await;
    let log = log.ok().filter(|log| log.applied > 0);
    let mut tail = log.map(|log| log.tail).unwrap_or_default();
    // An applied entry of the present term is committed, and so are all before it.
    let is_committed = |entry: &Entry| {
        let is_applied = entry.at.term == raft.term && entry.at.index <= raft.applied;
        is_applied && entry.payload.membership().is_none()
    };
    tail.truncate(tail.iter().rposition(is_committed).map_or(0, |at| at + 1));
    let last = (0..tail.len()).rfind(|at| may_be_last(&tail[*at], tail.get(at + 1)));
    tail.truncate(last.map_or(0, |at| at + 1));
    tail
}

/// Applies the entries, the last one `skew_ms` after its log time, and flushes the state. `None` if there is none, or that fails.
pub(crate) async fn falsify(
    disk: Arc<dyn Disk>,
    limits: Limits,
    entries: Vec<Entry>,
    skew_ms: u64,
) -> Option<()> {
    let (last, earlier) = entries.split_last()?;
    let mut machine = Machine::open(disk, STORE_DIR, &limits).await.ok()?;
    for entry in earlier {
        drop(machine.apply_entry(entry).await.ok()?);
        machine.settle().await.ok()?;
    }
    match &last.payload {
        Payload::Command { log_time_ms, data } => {
            let payload = Payload::of_command(log_time_ms + skew_ms, data.clone());
            let skewed = Entry { payload, ..*last };
            drop(machine.apply_entry(&skewed).await.ok()?);
        }
        _ => drop(machine.apply(last.at, skew_ms, &Bytes::new()).await.ok()?),
    }
    machine.checkpoint().await.ok()?;
    while machine.durable() != last.at {
        machine.settle().await.ok()?;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Some(())
}
