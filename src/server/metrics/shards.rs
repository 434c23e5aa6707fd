//! The metrics of a node with several shards.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::encode::encode;
use crate::node::{ShardStatus, Status};

/// Encodes the gauges of each shard.
pub(super) fn encode(status: &Status, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let each = |value: &dyn Fn(&ShardStatus) -> u64| {
        let values = status.shards.iter().map(|it| (it.shard.0, value(it)));
        ("shard", Vec::from_iter(values))
    };
    encode! { encoder;
        /// 1 if this node knows a leader of the shard
        gauges "sisyphus_shard_has_leader" = each(&|it| it.raft.leader.is_some().into());
        /// 1 if this node leads the shard
        gauges "sisyphus_shard_is_leader" = each(&|it| (it.raft.leader == Some(status.node)).into());
        /// Revision that this node's replica of the shard has applied
        gauges "sisyphus_shard_revision" = each(&|it| it.revision);
        /// Bytes of the tables and memtables of this node's replica of the shard
        gauges "sisyphus_shard_size_bytes" = each(&|it| it.lsm.bytes());
        /// Voters of the shard
        gauges "sisyphus_shard_voters" = each(&|it| it.roster.membership.voters.len() as u64);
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
