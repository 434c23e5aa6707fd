//! Logs that end before their recorded end: the last segment was removed, cut short, or damaged in its last batch.
//!
//! Any shard may have lost entries, so all logs are marked as incomplete until leaders have restored them. A term or a vote may
//! be lost as well. That is harmless for the same reasons as an earlier copy of the directory is (`raft/roll_call.rs`), and a
//! marked log takes part in no election.

use std::{collections::BTreeMap, sync::Arc};

use super::{LogStore, LogStoreError, change::LogRecord, salvage::check_other_voters};
use crate::{
    env::{Disk, rare},
    raft::Restored,
    types::{NodeId, ShardId},
    wal::{Wal, WalError},
};

/// Opens logs with this `damage`. Changes nothing if `node` is the only voter of a shard.
pub(super) async fn open(
    node: Option<NodeId>,
    disk: Arc<dyn Disk>,
    dir: &str,
    segment_bytes: usize,
    damage: WalError,
) -> Result<(LogStore, BTreeMap<ShardId, Restored>), LogStoreError> {
    if let Some(node) = node {
        check_other_voters(node, disk.as_ref(), dir, &damage).await?;
        tracing::error!("{damage}");
    }
    rare::probe("a node noticed that its log had lost its end");
    let (wal, recovered) = Wal::open_shortened(disk, dir, segment_bytes).await?;
    let (mut store, mut logs) = LogStore::replayed(wal, recovered, dir)?;
    if logs.is_empty() {
        let what = "nothing else is left of any log";
        return Err(LogStoreError::Lost { damage, what });
    }
    // Before the marks: a replay begins at this segment once the older ones are removed.
    store.append_heads();
    for (shard, tail) in &mut store.shards {
        tail.damaged = true;
        LogRecord::Lost.append(&mut store.wal, *shard);
    }
    logs.values_mut().for_each(|log| log.damaged = true);
    store.damage = Some(damage);
    store.commit().await?;
    store.remove_unneeded().await?;
    // Only now that the marks are durable. Otherwise the next start would find the loss again, after its repair.
    store.record_end(std::iter::empty(), true).await?;
    Ok((store, logs))
}
