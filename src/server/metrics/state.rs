//! Metrics that are read from the node's status at each scrape.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

use super::{
    encode::{counter, gauge, gauges},
    etcd, former, health, members, shards,
};
use crate::{
    gateway::{Gateway, health::FindingKind},
    node::{ShardStatus, Status},
    process_health::ProcessHealth,
    raft::RoleName,
};

/// Reads the node's status through its gateway.
pub(super) struct StateCollector {
    gateway: Gateway,
    /// The name of the cluster.
    cluster: String,
    process: ProcessHealth,
}

impl StateCollector {
    pub(super) fn new(gateway: Gateway, cluster: String, process: ProcessHealth) -> Self {
        StateCollector {
            gateway,
            cluster,
            process,
        }
    }
}

impl fmt::Debug for StateCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StateCollector")
    }
}

impl Collector for StateCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let status = self.gateway.status_of_quorums();
        node(&status, &mut encoder)?;
        build_info(&self.cluster, &mut encoder)?;
        shards::encode(&status, &mut encoder)?;
        let process = self.process.facts(&self.gateway);
        let report = self.gateway.known_health(process.clone());
        health::encode(&report, &process, &mut encoder)?;
        match &shards::as_one(&status) {
            Some(shard) => {
                raft(shard, &mut encoder)?;
                store(shard, &mut encoder)?;
                levels(shard, &mut encoder)?;
                members::encode(shard, &mut encoder)?;
                gauge(
                    &mut encoder,
                    "sisyphus_corruption_alarms",
                    "Active CORRUPT alarms: the state of a member was wrong, or the replicas differ",
                    self.gateway.corruption_alarms().len() as u64,
                )?;
                former::encode(shard, &mut encoder)?;
                let is_led = report.of_kind(FindingKind::NoLeader).next().is_none();
                gauge(
                    &mut encoder,
                    "etcd_server_has_leader",
                    "1 if this node knows a leader, and knows of no shard without one",
                    (is_led && shard.raft.leader.is_some()).into(),
                )?;
                let failed_writes = self.gateway.failed_writes();
                etcd::encode(&status, shard, failed_writes, &mut encoder)
            }
            None => Ok(()),
        }
    }
}

fn node(status: &Status, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    gauge(
        encoder,
        "sisyphus_node_failed",
        "1 if the node has failed and no longer serves requests",
        u64::from(status.failure.is_some()),
    )?;
    let disk = &status.disk;
    for (name, help, value) in [
        (
            "sisyphus_disk_free_bytes",
            "Free bytes of the file system of the data directory",
            disk.free_bytes,
        ),
        (
            "sisyphus_disk_total_bytes",
            "Size of the file system of the data directory",
            disk.total_bytes,
        ),
    ] {
        if let Some(value) = value {
            gauge(encoder, name, help, value)?;
        }
    }
    gauge(
        encoder,
        "sisyphus_disk_reserve_bytes",
        "Free space that puts must not use",
        disk.reserve_bytes,
    )?;
    gauge(
        encoder,
        "sisyphus_disk_space_low",
        "1 while the free space is less than the reserve",
        disk.is_low.into(),
    )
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
        RoleName::Follower => 0,
        RoleName::PreCandidate | RoleName::Candidate => 1,
        RoleName::Leader => 2,
    };
    let entries = (raft.last.index + 1).saturating_sub(raft.first);
    // Only a leader tells how much is committed.
    if raft.leader.is_some() {
        gauge(
            encoder,
            "sisyphus_applied_lag_entries",
            "Entries that are committed but not yet applied; absent without a leader",
            raft.commit.saturating_sub(raft.applied),
        )?;
    }
    for (name, help, value) in [
        ("raft_current_term", "Current Raft term", raft.term),
        ("raft_commit_index", "Raft commit index", raft.commit),
        (
            "raft_state",
            "Raft role: 0 follower, 1 candidate, 2 leader",
            role,
        ),
        (
            "raft_leader",
            "Id of the current leader, 0 if unknown",
            raft.leader.map_or(0, |id| id.0),
        ),
        (
            "sisyphus_applied_index",
            "Index of the last applied entry",
            raft.applied,
        ),
        (
            "sisyphus_log_last_index",
            "Index of the last entry in the Raft log",
            raft.last.index,
        ),
        ("sisyphus_log_entries", "Entries in the Raft log", entries),
        (
            "sisyphus_log_recovering",
            "1 while the leader is restoring entries that the local disk has lost",
            raft.recovering.into(),
        ),
        (
            "sisyphus_log_conflict",
            "1 while this node and another one disagree on a committed entry",
            raft.conflict.is_some().into(),
        ),
        (
            "sisyphus_revision",
            "Current revision of the store",
            shard.revision,
        ),
    ] {
        gauge(encoder, name, help, value)?;
    }
    counter(
        encoder,
        "sisyphus_raft_lease_reads",
        "Read batches served under the leader lease",
        raft.lease_reads,
    )
}

fn store(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let lsm = &shard.lsm;
    for (name, help, value) in [
        (
            "sisyphus_memtable_bytes",
            "Memory used by active and immutable memtables",
            lsm.memtable_bytes,
        ),
        (
            "sisyphus_immutable_memtables",
            "Memtables waiting to be flushed",
            lsm.frozen,
        ),
        (
            "sisyphus_compaction_debt_bytes",
            "Bytes by which levels exceed their target size",
            lsm.compaction_debt_bytes,
        ),
    ] {
        gauge(encoder, name, help, value)?;
    }
    for (name, help, value) in [
        (
            "sisyphus_user_bytes",
            "Bytes of keys and values written by users",
            lsm.user_bytes,
        ),
        (
            "sisyphus_flush_bytes",
            "Bytes written by flushes",
            lsm.flush_bytes,
        ),
        (
            "sisyphus_compaction_bytes",
            "Bytes written by compactions",
            lsm.compaction_bytes,
        ),
        (
            "sisyphus_compaction_read_bytes",
            "Bytes read by compactions",
            lsm.compaction_read_bytes,
        ),
        (
            "sisyphus_compactions",
            "Completed compactions",
            lsm.compactions,
        ),
        (
            "sisyphus_write_slowdowns",
            "Write slowdowns caused by lagging flushes or compactions",
            lsm.slowdowns,
        ),
        (
            "sisyphus_write_stalls",
            "Write stalls caused by lagging flushes or compactions",
            lsm.stalls,
        ),
        (
            "sisyphus_background_retries",
            "Flushes and compactions retried after an error",
            lsm.retries,
        ),
        (
            "sisyphus_scrubbed_bytes",
            "Bytes of tables verified by the scrubber",
            lsm.scrubbed_bytes,
        ),
        (
            "sisyphus_corruptions_detected",
            "Corruptions found by the scrubber",
            lsm.damaged,
        ),
    ] {
        counter(encoder, name, help, value)?;
    }
    let stalled_seconds = lsm.stalled.us as f64 / 1e6;
    encoder
        .encode_descriptor(
            "sisyphus_write_stall_seconds",
            "Total duration of write stalls",
            None,
            MetricType::Counter,
        )
        .and_then(|metric| ConstCounter::new(stalled_seconds).encode(metric))
}

fn levels(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let lsm = &shard.lsm;
    let by_level = |values: &[u64]| values.iter().copied().enumerate().collect::<Vec<_>>();
    gauges(
        encoder,
        ("kv_level_file_count", "Tables per level"),
        "level",
        by_level(&lsm.tables),
    )?;
    gauges(
        encoder,
        ("kv_level_size_bytes", "Bytes of tables per level"),
        "level",
        by_level(&lsm.level_bytes),
    )
}
