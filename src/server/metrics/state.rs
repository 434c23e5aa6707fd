//! Metrics that are read from the node's status at each scrape.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

use super::{encode::encode, etcd, former, health, members, shards};
use crate::{
    gateway::{Gateway, health::FindingKind},
    node::{ShardStatus, Status},
    process_health::ProcessHealth,
    raft::RoleName,
};

/// Reads the node's status through its gateway.
pub(super) struct StateCollector {
    pub gateway: Gateway,
    /// The name of the cluster.
    pub cluster: String,
    pub process: ProcessHealth,
}

impl fmt::Debug for StateCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StateCollector")
    }
}

impl Collector for StateCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = &mut encoder;
        let status = self.gateway.status_of_quorums();
        node(&status, encoder)?;
        build_info(&self.cluster, encoder)?;
        shards::encode(&status, encoder)?;
        let process = self.process.facts(&self.gateway);
        let report = self.gateway.known_health(process.clone());
        health::encode(&report, &process, encoder)?;
        let Some(shard) = &shards::as_one(&status) else {
            return Ok(());
        };
        raft(shard, encoder)?;
        store(shard, encoder)?;
        members::encode(shard, encoder)?;
        former::encode(shard, encoder)?;
        let is_led = report.of_kind(FindingKind::NoLeader).next().is_none();
        encode! { encoder;
            /// Active CORRUPT alarms: the state of a member was wrong, or the replicas differ
            gauge "sisyphus_corruption_alarms" = self.gateway.corruption_alarms().len() as u64;
            /// 1 if this node knows a leader, and knows of no shard without one
            gauge "etcd_server_has_leader" = u64::from(is_led && shard.raft.leader.is_some());
        }
        etcd::activity(&self.gateway, encoder)?;
        let failed_writes = self.gateway.failed_writes();
        etcd::encode(
            &status,
            shard,
            (failed_writes, process.quota_bytes),
            encoder,
        )
    }
}

fn node(status: &Status, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let disk = &status.disk;
    if let Some((free_bytes, total_bytes)) = disk.free_bytes.zip(disk.total_bytes) {
        encode! { encoder;
            /// Free bytes of the file system of the data directory
            gauge "sisyphus_disk_free_bytes" = free_bytes;
            /// Size of the file system of the data directory
            gauge "sisyphus_disk_total_bytes" = total_bytes;
        }
    }
    encode! { encoder;
        /// 1 if the node has failed and no longer serves requests
        gauge "sisyphus_node_failed" = u64::from(status.failure.is_some());
        /// Free space that puts must not use
        gauge "sisyphus_disk_reserve_bytes" = disk.reserve_bytes;
        /// 1 while the free space is less than the reserve
        gauge "sisyphus_disk_space_low" = u64::from(disk.is_low);
    }
    Ok(())
}

/// Encodes the identity of the software and the cluster. Alerts tell clusters apart by it, whatever labels the scraper adds.
fn build_info(cluster: &str, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let version = ConstGauge::new(1_u64);
    encoder
        .encode_descriptor(
            "sisyphus_build_info",
            "Version of the server and name of the cluster; the value is always 1",
            None,
            MetricType::Gauge,
        )?
        .encode_family(&[
            ("version", env!("CARGO_PKG_VERSION")),
            ("cluster_name", cluster),
        ])
        .and_then(|family| version.encode(family))
}

fn raft(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let raft = &shard.raft;
    let role = match raft.role {
        RoleName::Follower => 0_u64,
        RoleName::PreCandidate | RoleName::Candidate => 1,
        RoleName::Leader => 2,
    };
    let entries = (raft.last.index + 1).saturating_sub(raft.first);
    // Only a leader tells how much is committed.
    if raft.leader.is_some() {
        encode! { encoder;
            /// Entries that are committed but not yet applied; absent without a leader
            gauge "sisyphus_applied_lag_entries" = raft.commit.saturating_sub(raft.applied);
        }
    }
    encode! { encoder;
        /// Current Raft term
        gauge "raft_current_term" = raft.term;
        /// Raft commit index
        gauge "raft_commit_index" = raft.commit;
        /// Raft role: 0 follower, 1 candidate, 2 leader
        gauge "raft_state" = role;
        /// Id of the current leader, 0 if unknown
        gauge "raft_leader" = raft.leader.map_or(0, |id| id.0);
        /// Index of the last applied entry
        gauge "sisyphus_applied_index" = raft.applied;
        /// Index of the last entry in the Raft log
        gauge "sisyphus_log_last_index" = raft.last.index;
        /// Entries in the Raft log
        gauge "sisyphus_log_entries" = entries;
        /// 1 while the leader is restoring entries that the local disk has lost
        gauge "sisyphus_log_recovering" = u64::from(raft.recovering);
        /// 1 while this node and another one disagree on a committed entry
        gauge "sisyphus_log_conflict" = u64::from(raft.conflict.is_some());
        /// Current revision of the store
        gauge "sisyphus_revision" = shard.revision;
        /// Read batches served under the leader lease
        counter "sisyphus_raft_lease_reads" = raft.lease_reads;
    }
    Ok(())
}

fn store(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let lsm = &shard.lsm;
    let by_level = |values: &[u64]| ("level", Vec::from_iter(values.iter().copied().enumerate()));
    encode! { encoder;
        /// Memory used by active and immutable memtables
        gauge "sisyphus_memtable_bytes" = lsm.memtable_bytes;
        /// Memtables waiting to be flushed
        gauge "sisyphus_immutable_memtables" = lsm.frozen;
        /// Bytes by which levels exceed their target size
        gauge "sisyphus_compaction_debt_bytes" = lsm.compaction_debt_bytes;
        /// Bytes of keys and values written by users
        counter "sisyphus_user_bytes" = lsm.user_bytes;
        /// Bytes written by flushes
        counter "sisyphus_flush_bytes" = lsm.flush_bytes;
        /// Bytes written by compactions
        counter "sisyphus_compaction_bytes" = lsm.compaction_bytes;
        /// Bytes read by compactions
        counter "sisyphus_compaction_read_bytes" = lsm.compaction_read_bytes;
        /// Completed compactions
        counter "sisyphus_compactions" = lsm.compactions;
        /// Write slowdowns caused by lagging flushes or compactions
        counter "sisyphus_write_slowdowns" = lsm.slowdowns;
        /// Write stalls caused by lagging flushes or compactions
        counter "sisyphus_write_stalls" = lsm.stalls;
        /// Flushes and compactions retried after an error
        counter "sisyphus_background_retries" = lsm.retries;
        /// Bytes of tables verified by the scrubber
        counter "sisyphus_scrubbed_bytes" = lsm.scrubbed_bytes;
        /// Corruptions found by the scrubber
        counter "sisyphus_corruptions_detected" = lsm.damaged;
        /// Total duration of write stalls
        counter "sisyphus_write_stall_seconds" = lsm.stalled.us as f64 / 1e6;
        /// Tables per level
        gauges "kv_level_file_count" = by_level(&lsm.tables);
        /// Bytes of tables per level
        gauges "kv_level_size_bytes" = by_level(&lsm.level_bytes);
    }
    Ok(())
}
