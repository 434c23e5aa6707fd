//! Metrics of the backups that the servers take by themselves.

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

use super::{Metrics, encode::register};
use crate::config::BackupSchedule;

/// The metrics of scheduled backups. They exist only if there is a schedule, so that an alert does not fire without one.
#[derive(Clone, Debug, Default)]
pub struct BackupMetrics {
    /// The time of the latest complete backup in seconds since 1970; 0 if there is none.
    pub latest: Gauge,
    /// The time up to which this node has archived all changes, as the leader, in seconds since 1970; 0 if it has not led.
    pub log: Gauge,
    /// The backups, and the attempts to archive the log, that have failed on this node.
    pub failures: Counter,
}

impl Metrics {
    /// Adds the metrics of scheduled backups.
    pub fn measure_backups(&self, schedule: &BackupSchedule) -> BackupMetrics {
        let (metrics, interval) = (BackupMetrics::default(), Gauge::<i64>::default());
        interval.set((schedule.every_ms / 1_000).cast_signed());
        let mut registry = self.registry.write();
        register! { registry;
            /// Time between two scheduled backups
            "sisyphus_backup_interval_seconds" = interval;
        }
        if schedule.archive_log {
            register! { registry;
                /// Time up to which this node has archived all changes as the leader, in seconds since 1970
                "sisyphus_backup_log_timestamp_seconds" = metrics.log.clone();
            }
        }
        register! { registry;
            /// Time of the latest complete backup in seconds since 1970, 0 if there is none
            "sisyphus_backup_latest_timestamp_seconds" = metrics.latest.clone();
            /// Backups, and attempts to archive the log, that have failed on this node
            "sisyphus_backup_failures" = metrics.failures.clone();
        }
        metrics
    }
}
