//! The node's state under the names that etcd's servers use, so that its dashboards and alerts apply.
//!
//! A metric is exported only if it means the same as in etcd. `docs/monitoring.md` lists the others.

use std::fmt;

use prometheus_client::{
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
};

use super::{
    encode::{counter, gauge},
    network::etcd_id,
};
use crate::{
    node::{FollowerStatus, ShardStatus, Status},
    raft::RoleName,
};

/// Encodes the state of a node. `failed_writes` is the number of writes that failed on it.
pub(super) fn encode(
    status: &Status,
    shard: &ShardStatus,
    failed_writes: u64,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    server(status, shard, encoder)?;
    for (name, help, value) in [
        (
            "etcd_server_leader_changes_seen",
            "Leader changes that this process has seen",
            shard.raft.leader_changes,
        ),
        (
            "etcd_server_proposals_committed",
            "Commit index",
            shard.raft.commit,
        ),
        (
            "etcd_server_proposals_applied",
            "Index of the last applied entry",
            shard.raft.applied,
        ),
        (
            "etcd_server_proposals_failed",
            "Writes that failed on this node, or whose outcome is unknown",
            failed_writes,
        ),
    ] {
        counter(encoder, name, help, value)?;
    }
    round_trips(shard, encoder)
}

fn server(
    status: &Status,
    shard: &ShardStatus,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let membership = &shard.roster.membership;
    let bytes = shard.lsm.bytes();
    for (name, help, value) in [
        (
            "etcd_server_is_leader",
            "1 if this node leads",
            (shard.raft.role == RoleName::Leader).into(),
        ),
        (
            "etcd_server_is_learner",
            "1 if this node does not vote",
            membership
                .true_learners()
                .any(|(id, _)| id == status.node)
                .into(),
        ),
        (
            "etcd_server_proposals_pending",
            "Writes that are not committed yet",
            shard.raft.pending,
        ),
        (
            "etcd_mvcc_db_total_size_in_bytes",
            "Size of the data",
            bytes,
        ),
        (
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Size of the data",
            bytes,
        ),
        (
            "etcd_debugging_mvcc_current_revision",
            "Current revision of the store",
            shard.revision,
        ),
        (
            "etcd_debugging_mvcc_compact_revision",
            "Oldest revision that can be read",
            shard.compacted,
        ),
    ] {
        gauge(encoder, name, help, value)?;
    }
    let Some(free_bytes) = status.disk.free_bytes else {
        return Ok(());
    };
    gauge(
        encoder,
        "etcd_server_quota_backend_bytes",
        "Size of the data at which puts are refused: the present size, and the free space without the reserve",
        bytes + free_bytes.saturating_sub(status.disk.reserve_bytes),
    )
}

/// Encodes the round trips of heartbeats, which only a leader has.
fn round_trips(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(
        "etcd_network_peer_round_trip_time_seconds",
        "Time between a heartbeat of this leader and its answer",
        None,
        MetricType::Histogram,
    )?;
    for (id, FollowerStatus { round_trips, .. }) in &shard.followers {
        let buckets = round_trips.buckets.iter().enumerate().map(|(at, count)| {
            let bound_us = round_trips.bound_us(at);
            let bound = bound_us.map_or(f64::INFINITY, |bound_us| bound_us as f64 / 1e6);
            (bound, *count)
        });
        metric
            .encode_family(&[("To", etcd_id(*id))])?
            .encode_histogram::<NoLabelSet>(
                round_trips.sum_us as f64 / 1e6,
                round_trips.buckets.iter().sum(),
                &buckets.collect::<Vec<_>>(),
                None,
            )?;
    }
    Ok(())
}
