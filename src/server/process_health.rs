//! The parts of the [health report](crate::gateway::health) that the process knows beside its node: certificates and backups.

use std::time::Duration;

use super::{certificates::Certificates, metrics::BackupMetrics};
use crate::{
    config::BackupSchedule,
    env::Clock,
    gateway::health::{BackupAge, CertificateExpiry, ProcessFacts},
    tls::TlsContext,
};

/// The interval at which the files of certificates are read again, even if no connection is opened.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The sources of these facts.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessHealth {
    ports: Vec<TlsContext>,
    /// The results of the scheduled backups, and their interval in seconds.
    backups: Option<(BackupMetrics, u64)>,
}

impl ProcessHealth {
    /// Follows the certificates of both ports, and the scheduled backups.
    pub fn new(
        certificates: &Certificates,
        backups: Option<(&BackupMetrics, &BackupSchedule)>,
    ) -> Self {
        let ports = certificates.client.iter().chain(&certificates.peer.tls);
        ProcessHealth {
            ports: ports.cloned().collect(),
            backups: backups
                .map(|(metrics, schedule)| (metrics.clone(), schedule.every_ms / 1_000)),
        }
    }

    /// Returns the present facts. Both ports may use the same file, which counts once.
    pub fn facts(&self) -> ProcessFacts {
        let mut files = Vec::from_iter(self.ports.iter().flat_map(TlsContext::expiries));
        files.sort();
        files.dedup_by(|next, kept| next.0 == kept.0);
        let certificates = files
            .into_iter()
            .map(|(file, expires_s)| CertificateExpiry {
                file: file.display().to_string(),
                expires_s,
            });
        ProcessFacts {
            certificates: certificates.collect(),
            backup: self
                .backups
                .as_ref()
                .map(|(metrics, interval_s)| BackupAge {
                    latest_s: metrics.latest.get().unsigned_abs(),
                    interval_s: *interval_s,
                }),
        }
    }

    /// Returns the number of failed attempts to save a backup or its log.
    pub fn backup_failures(&self) -> u64 {
        (self.backups.as_ref()).map_or(0, |(metrics, _)| metrics.failures.get())
    }

    /// Keeps the certificates current. Peers seldom open a connection, so their port would not notice a renewal.
    pub async fn follow_renewals(self, clock: Clock) {
        while !self.ports.is_empty() {
            clock.sleep(RELOAD_INTERVAL).await;
            for port in &self.ports {
                port.refresh().await;
            }
        }
    }
}
