//! The metrics of a node with several shards.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::encode::gauges;
use crate::node::{ShardStatus, Status};

/// A gauge of each shard: its name, its help, and its value on a node.
type ShardGauge = (&'static str, &'static str, fn(&Status, &ShardStatus) -> u64);

const GAUGES: [ShardGauge; 5] = [
    (
        "sisyphus_shard_has_leader",
        "1 if this node knows a leader of the shard",
        |_, shard| shard.raft.leader.is_some().into(),
    ),
    (
        "sisyphus_shard_is_leader",
        "1 if this node leads the shard",
        |status, shard| (shard.raft.leader == Some(status.node)).into(),
    ),
    (
        "sisyphus_shard_revision",
        "Revision that this node's replica of the shard has applied",
        |_, shard| shard.revision,
    ),
    (
        "sisyphus_shard_size_bytes",
        "Bytes of the tables and memtables of this node's replica of the shard",
        |_, shard| shard.lsm.bytes(),
    ),
    (
        "sisyphus_shard_voters",
        "Voters of the shard",
        |_, shard| shard.roster.membership.voters.len() as u64,
    ),
];

/// Encodes the gauges of each shard.
pub(super) fn encode(status: &Status, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    for (name, help, value) in GAUGES {
        let values = status
            .shards
            .iter()
            .map(|it| (it.shard.0, value(status, it)));
        gauges(encoder, (name, help), "shard", values.collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Returns the status of the system group with the engines of all shards as one; `None` if there is no replica.
pub(super) fn as_one(status: &Status) -> Option<ShardStatus> {
    let (system, parts) = status.shards.split_first()?;
    let mut whole = system.clone();
    for part in parts {
        whole.lsm.add(&part.lsm);
        whole.damage = whole.damage.or_else(|| part.damage.clone());
    }
    Some(whole)
}
