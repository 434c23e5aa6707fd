//! The parts of the [health report](crate::gateway::health) that the process knows beside its node: certificates, backups and resources.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::{
    certificates::Certificates,
    metrics::{BackupMetrics, Metrics, RecentSyncs},
};
use crate::{
    backup::BackupError,
    config::BackupSchedule,
    env::{Clock, ProcessUsage},
    gateway::{
        Gateway,
        health::{ArchiveFacts, BackupFacts, CertificateExpiry, ProcessFacts, ResourceUse},
    },
    lifecycle::BackupObserver,
    tls::TlsContext,
};

/// The interval at which the resources are measured, and the files of certificates are read again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The sources of these facts.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessHealth {
    ports: Vec<TlsContext>,
    backups: Option<Arc<BackupResults>>,
    syncs: Option<Arc<RecentSyncs>>,
    /// The last measurement. Counting the open files takes too long for each report.
    usage: Arc<Mutex<ProcessUsage>>,
    data_dir: String,
    quota_bytes: Option<u64>,
}

/// The results of the scheduled backups of this node.
#[derive(Debug)]
pub(crate) struct BackupResults {
    schedule: BackupSchedule,
    metrics: BackupMetrics,
    has_failed: AtomicBool,
    has_archive_failed: AtomicBool,
}

impl ProcessHealth {
    /// Follows the certificates of both ports, the scheduled backups, and the disk that `metrics` measures.
    pub fn new(
        certificates: &Certificates,
        backups: Option<Arc<BackupResults>>,
        metrics: &Metrics,
        data_dir: &Path,
        quota_bytes: Option<u64>,
    ) -> Self {
        let ports = certificates.client.iter().chain(&certificates.peer.tls);
        let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
        ProcessHealth {
            ports: ports.cloned().collect(),
            backups,
            syncs: Some(metrics.recent_syncs()),
            usage: Arc::default(),
            data_dir: data_dir.display().to_string(),
            quota_bytes,
        }
    }

    /// Returns the present facts of the process around a gateway. Both ports may use the same file, which counts once.
    pub fn facts(&self, gateway: &Gateway) -> ProcessFacts {
        let mut files = Vec::from_iter(self.ports.iter().flat_map(TlsContext::expiries));
        files.sort();
        files.dedup_by(|next, kept| next.0 == kept.0);
        let certificates = files
            .into_iter()
            .map(|(file, expires_s)| CertificateExpiry {
                file: file.display().to_string(),
                expires_s,
            });
        let usage = *self.usage.lock();
        ProcessFacts {
            certificates: certificates.collect(),
            backup: self.backups.as_deref().map(BackupResults::facts),
            syncs: (self.syncs.as_deref().map(RecentSyncs::counts)).unwrap_or_default(),
            memory: ResourceUse {
                used: usage.resident_bytes,
                limit: usage.memory_limit_bytes,
            },
            files: ResourceUse {
                used: usage.open_files,
                limit: usage.open_files_max,
            },
            load: gateway.admission().load(),
            ceilings: gateway.ceilings(),
            quota_bytes: self.quota_bytes,
            data_dir: self.data_dir.clone(),
        }
    }

    /// Keeps the resources and the certificates current. Peers seldom open a connection, so their port would not notice a renewal.
    pub async fn refresh(self, clock: Clock) {
        loop {
            let usage = ProcessUsage::measure().unwrap_or_default();
            *self.usage.lock() = usage;
            clock.sleep(REFRESH_INTERVAL).await;
            for port in &self.ports {
                port.refresh().await;
            }
        }
    }
}

impl BackupResults {
    /// Creates the results of a schedule, and adds them to the metrics.
    pub fn new(schedule: &BackupSchedule, metrics: &Metrics) -> Arc<Self> {
        Arc::new(BackupResults {
            schedule: schedule.clone(),
            metrics: metrics.measure_backups(schedule),
            has_failed: AtomicBool::new(false),
            has_archive_failed: AtomicBool::new(false),
        })
    }

    fn facts(&self) -> BackupFacts {
        BackupFacts {
            latest_s: self.metrics.latest.get().unsigned_abs(),
            interval_s: self.schedule.every_ms / 1_000,
            has_failed: self.has_failed.load(Relaxed),
            archive: self.schedule.archive_log.then(|| ArchiveFacts {
                until_s: self.metrics.log.get().unsigned_abs(),
                has_failed: self.has_archive_failed.load(Relaxed),
            }),
        }
    }
}

impl BackupObserver for BackupResults {
    fn found_latest(&self, time_ms: u64) {
        self.metrics.latest.set((time_ms / 1_000).cast_signed());
    }

    fn archived_until(&self, time_ms: u64) {
        self.metrics.log.set((time_ms / 1_000).cast_signed());
        self.has_archive_failed.store(false, Relaxed);
    }

    fn failed(&self, _: &BackupError) {
        self.metrics.failures.inc();
        self.has_failed.store(true, Relaxed);
    }

    fn archive_failed(&self, _: &BackupError) {
        self.metrics.failures.inc();
        self.has_archive_failed.store(true, Relaxed);
    }

    fn up_to_date(&self) {
        self.has_failed.store(false, Relaxed);
    }
}
