//! The node's state under the names that etcd's servers use, so that its dashboards and alerts apply.
//!
//! A metric is exported only if it means the same as in etcd. `docs/monitoring.md` lists the others.

use std::{fmt, sync::atomic::Ordering::Relaxed};

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet},
    metrics::{MetricType, gauge::ConstGauge},
};

use super::{encode::encode, network::etcd_id};
use crate::{
    api::{etcd::ETCD_VERSION, grpc::quota_bytes},
    gateway::Gateway,
    node::{FollowerStatus, ShardStatus, Status},
    raft::RoleName,
};

/// Encodes the state of a node. `failed_writes` is the number of writes that failed on it, and `quota` the configured one.
pub(super) fn encode(
    status: &Status,
    shard: &ShardStatus,
    (failed_writes, quota): (u64, Option<u64>),
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    server(status, shard, quota, encoder)?;
    identity(status, shard, encoder)?;
    encode! { encoder;
        /// Leader changes that this process has seen
        counter "etcd_server_leader_changes_seen" = shard.raft.leader_changes;
        /// Commit index
        counter "etcd_server_proposals_committed" = shard.raft.commit;
        /// Index of the last applied entry
        counter "etcd_server_proposals_applied" = shard.raft.applied;
        /// Writes that failed on this node, or whose outcome is unknown
        counter "etcd_server_proposals_failed" = failed_writes;
    }
    round_trips(shard, encoder)
}

fn server(
    status: &Status,
    shard: &ShardStatus,
    quota: Option<u64>,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let membership = &shard.roster.membership;
    let bytes = shard.lsm.bytes();
    encode! { encoder;
        /// 1 if this node leads
        gauge "etcd_server_is_leader" = u64::from(shard.raft.role == RoleName::Leader);
        /// 1 if this node does not vote
        gauge "etcd_server_is_learner" = u64::from(membership.true_learners().any(|(id, _)| id == status.node));
        /// Writes that are not committed yet
        gauge "etcd_server_proposals_pending" = shard.raft.pending;
        /// Size of the data
        gauge "etcd_mvcc_db_total_size_in_bytes" = bytes;
        /// Size of the data
        gauge "etcd_mvcc_db_total_size_in_use_in_bytes" = bytes;
        /// Current revision of the store
        gauge "etcd_debugging_mvcc_current_revision" = shard.revision;
        /// Oldest revision that can be read
        gauge "etcd_debugging_mvcc_compact_revision" = shard.compacted;
    }
    let Some(quota) = quota_bytes(quota, bytes, &status.disk) else {
        return Ok(());
    };
    encode! { encoder;
        /// The quota, or else the size of the data at which puts are refused
        gauge "etcd_server_quota_backend_bytes" = quota;
    }
    Ok(())
}

/// Encodes the versions and the members, whose facts are in the labels.
fn identity(
    status: &Status,
    shard: &ShardStatus,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let (cluster_version, _) = ETCD_VERSION.rsplit_once('.').unwrap_or_default();
    encode! { encoder;
        /// Version of etcd whose API this server has; the value is always 1
        gauges "etcd_server_version" = ("server_version", [(ETCD_VERSION, 1)]);
        /// The same without its last number
        gauges "etcd_cluster_version" = ("cluster_version", [(cluster_version, 1)]);
        /// Id of this member; the value is always 1
        gauges "etcd_server_id" = ("server_id", [(etcd_id(status.node), 1)]);
    }
    let help = "Members that this node knows; the value is always 1";
    let mut metric =
        encoder.encode_descriptor("etcd_network_known_peers", help, None, MetricType::Gauge)?;
    for member in shard.roster.members.iter() {
        let labels = [
            ("Local", etcd_id(status.node)),
            ("Remote", etcd_id(member.id)),
        ];
        ConstGauge::new(1_u64).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Encodes the changes that a node has applied, and the watches and renewals that it serves.
pub(super) fn activity(gateway: &Gateway, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let (changes, activity) = (gateway.change_counts(), gateway.activity());
    encode! { encoder;
        /// Keys that this node has written
        counter "etcd_mvcc_put" = changes.puts.load(Relaxed);
        /// Keys that this node has deleted
        counter "etcd_mvcc_delete" = changes.deletions.load(Relaxed);
        /// Size of the keys and values that this node has written
        gauge "etcd_debugging_mvcc_total_put_size_in_bytes" = changes.put_bytes.load(Relaxed);
        /// Open streams of watches
        gauge "etcd_debugging_mvcc_watch_stream_total" = activity.watch_streams.count();
        /// Open watches
        gauge "etcd_debugging_mvcc_watcher_total" = activity.watches.count();
        /// Events that were sent to watches
        counter "etcd_debugging_mvcc_events" = activity.events.load(Relaxed);
        /// Renewals of leases that this node has confirmed to its clients
        counter "etcd_debugging_lease_renewed" = activity.renewals.load(Relaxed);
        /// Revision of the users and roles
        gauge "etcd_debugging_auth_revision" = gateway.settings().auth.revision();
    }
    Ok(())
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
