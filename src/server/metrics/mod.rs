//! Prometheus metrics of one node.
//!
//! There are three sources and one registry per node, because several nodes may share a process:
//!
//! * *instrumentation*: the protocol front ends count and time requests
//!   ([`Metrics::measure_http`], [`GrpcCall`]); a wrapper around the disk times fsync
//!   calls ([`Metrics::measure_disk`]);
//! * *collection at the scrape*: the state of the node (`state`, `members`), its connections (`network`) and its
//!   process (`process`), so that no value is older than the scrape or differs from `/v1/status`;
//! * *constants*: the version and the name of the cluster.
//!
//! Names begin with `sisyphus_` and end in their base unit (`_seconds`, `_bytes`). These names are
//! kept from the first version of this system, because existing dashboards query them:
//! `raft_current_term`, `raft_commit_index`, `raft_state` (0 follower, 1 candidate, 2 leader),
//! `raft_leader` (the leader's id, 0 for none), `kv_level_file_count`, `kv_level_size_bytes`,
//! `http_requests_total` and `http_request_duration_seconds`.
//!
//! Existing dashboards and alerts for etcd apply, because the same measurements are also exported under its names
//! (`etcd`, `grpc`), if they mean the same. Nothing is measured twice for that. Renamed metrics keep their names
//! of release 0.1 as well (`former`).
//!
//! Label values come from fixed sets: existing routes and methods, never text that a client sent.
//!
//! Left out: labels for the node and the cluster on every metric, which the scraper adds from its targets.

mod backups;
mod disk;
mod encode;
mod etcd;
mod former;
mod grpc;
mod health;
mod members;
mod network;
mod process;
mod requests;
mod shards;
mod state;
mod tally;

use std::sync::Arc;

use prometheus_client::{
    encoding::text,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use self::{
    disk::{FsyncDurations, MeasuredDisk},
    encode::register,
    grpc::GrpcMetrics,
    network::{ClientCollector, PeerCollector},
    process::ProcessCollector,
    requests::{HttpDurationLabels, HttpLabels, RequestLabels},
    tally::RequestTally,
};
use super::{connections::ConnectionLimits, process_health::ProcessHealth};
use crate::{
    env::{Clock, Disk},
    gateway::Gateway,
    peers::PeerTraffic,
};

pub use self::{backups::BackupMetrics, grpc::GrpcCall};
pub(crate) use self::{disk::RecentSyncs, tally::RequestCounts};

/// Upper bounds of the latency buckets, in seconds: from a read served from memory to a deadline.
pub(crate) const LATENCY_BUCKETS: [f64; 16] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.015, 0.03, 0.06, 0.12, 0.25, 0.5,
    1.0, 2.5, 5.0,
];

/// The metrics of one node.
#[derive(Debug)]
pub struct Metrics {
    registry: parking_lot::RwLock<Registry>,
    clock: Clock,
    requests: Family<RequestLabels, Counter>,
    request_duration: Family<RequestLabels, Histogram, fn() -> Histogram>,
    reads: Arc<RequestTally>,
    writes: Arc<RequestTally>,
    grpc: GrpcMetrics,
    http_requests: Family<HttpLabels, Counter>,
    http_duration: Family<HttpDurationLabels, Histogram, fn() -> Histogram>,
    fsync_durations: FsyncDurations,
    /// The answers of `/health` that were negative, and the positive ones.
    health_checks: [Gauge; 2],
}

impl Metrics {
    /// Creates metrics that measure durations with `clock`.
    pub fn new(clock: Clock) -> Self {
        let mut registry = Registry::default();
        let metrics = Metrics {
            requests: Family::default(),
            request_duration: Family::new_with_constructor(latencies),
            reads: Arc::default(),
            writes: Arc::default(),
            grpc: GrpcMetrics::new(&mut registry),
            http_requests: Family::default(),
            http_duration: Family::new_with_constructor(latencies),
            fsync_durations: fsync_durations(&mut registry, &clock),
            health_checks: Default::default(),
            clock,
            registry: parking_lot::RwLock::default(),
        };
        register! { registry;
            /// Requests by protocol, operation and result (ok, refused, failed)
            "sisyphus_requests" = metrics.requests.clone();
            /// Duration of requests
            "sisyphus_request_duration_seconds" = metrics.request_duration.clone();
            /// HTTP requests by method, route and status
            "http_requests" = metrics.http_requests.clone();
            /// Negative answers of /health
            "etcd_server_health_failures" = metrics.health_checks[0].clone();
            /// Positive answers of /health
            "etcd_server_health_success" = metrics.health_checks[1].clone();
            /// Duration of HTTP requests
            "http_request_duration_seconds" = metrics.http_duration.clone();
        }
        registry.register_collector(Box::new(ProcessCollector));
        *metrics.registry.write() = registry;
        metrics
    }

    /// Adds the state of the node behind `gateway`, a member of this cluster, to every scrape.
    pub fn collect_state(&self, gateway: Gateway, cluster: String) {
        self.collect_health(gateway, cluster, ProcessHealth::default());
    }

    /// Does the same for a process that has certificates or takes backups.
    pub(super) fn collect_health(&self, gateway: Gateway, cluster: String, process: ProcessHealth) {
        let state = state::StateCollector {
            gateway,
            cluster,
            process,
        };
        self.registry.write().register_collector(Box::new(state));
    }

    /// Adds the traffic with peers to every scrape.
    pub fn collect_peers(&self, traffic: PeerTraffic) {
        self.registry
            .write()
            .register_collector(Box::new(PeerCollector(traffic)));
    }

    /// Adds the connections of clients to every scrape.
    pub fn collect_connections(&self, limits: ConnectionLimits) {
        self.registry
            .write()
            .register_collector(Box::new(ClientCollector(limits)));
    }

    /// Counts an answer of `/health`.
    pub(crate) fn count_health_check(&self, is_healthy: bool) {
        self.health_checks[usize::from(is_healthy)].inc();
    }

    /// Wraps `disk` so that its fsync calls are timed.
    pub fn measure_disk(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(MeasuredDisk::new(
            disk,
            self.fsync_durations.clone(),
            self.clock.clone(),
        ))
    }

    /// Returns the latest syncs of the log on those disks.
    pub(crate) fn recent_syncs(&self) -> Arc<RecentSyncs> {
        self.fsync_durations.recent.clone()
    }

    /// Encodes all metrics in the OpenMetrics text format.
    pub fn render(&self) -> String {
        let mut out = String::new();
        text::encode(&mut out, &self.registry.read()).expect("writing to a string does not fail");
        out
    }

    /// The current time on the metrics' clock, in microseconds.
    pub fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    /// Seconds since `began_us` on the metrics' clock.
    fn seconds_since(&self, began_us: u64) -> f64 {
        (self.clock.now_us() - began_us) as f64 / 1e6
    }
}

fn latencies() -> Histogram {
    Histogram::new(LATENCY_BUCKETS)
}

/// Registers the durations of fsync calls. etcd has other names for the same histograms.
fn fsync_durations(registry: &mut Registry, clock: &Clock) -> FsyncDurations {
    let durations =
        Family::<[(&str, &str); 1], Histogram, fn() -> Histogram>::new_with_constructor(latencies);
    let of = |files| durations.get_or_create(&[("files", files)]).clone();
    let fsync = FsyncDurations {
        log: of("log"),
        tables: of("tables"),
        all: latencies(),
        log_bytes: Counter::default(),
        recent: Arc::new(RecentSyncs::new(clock.clone())),
    };
    former::register_syncs(registry, fsync.all.clone());
    register! { registry;
        /// Duration of fsync calls for the Raft log
        "etcd_disk_wal_fsync_duration_seconds" = fsync.log.clone();
        /// Bytes written to the Raft log
        "etcd_disk_wal_write_bytes" = fsync.log_bytes.clone();
        /// Duration of fsync calls for tables
        "etcd_disk_backend_commit_duration_seconds" = fsync.tables.clone();
        /// Duration of fsync calls, by files: those of the log, or tables
        "sisyphus_fsync_duration_seconds" = durations;
    }
    fsync
}
