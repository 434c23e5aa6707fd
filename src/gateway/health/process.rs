//! The facts that the process has beside its node, and their findings: certificates, backups and resources.

use std::time::Duration;

use super::{FindingKind, HealthFinding, facts::HealthFacts, rules::FREE_SPACE};
use crate::{Ceiling, admission::LoadFacts};

/// The time before its end from which on a certificate is a finding, in seconds.
const CERTIFICATE_NOTICE_S: u64 = 7 * DAY_S;
const DAY_S: u64 = 24 * HOUR_S;
const HOUR_S: u64 = 60 * 60;

/// The number of intervals after which a scheduled backup is overdue.
const BACKUP_INTERVALS_MAX: u64 = 2;

/// The time in which a node must have found a backup, and its leader have archived the log, in seconds. Each is tried at least twice.
const BACKUP_PATIENCE_S: u64 = 45;

/// The duration above which a sync of the log is slow.
pub const SLOW_SYNC: Duration = Duration::from_millis(100);

/// The least number of slow syncs that make a disk slow. Otherwise one would suffice on a quiet node.
const SLOW_SYNCS_MIN: u64 = 10;

/// The parts of its memory and of its files that a process may use, in percent.
const MEMORY_PERCENT_MAX: u64 = 90;
const FILES_PERCENT_MAX: u64 = 80;

/// The facts that the process has beside its node.
#[derive(Clone, Debug, Default)]
pub struct ProcessFacts {
    /// The files with certificates that it uses.
    pub certificates: Vec<CertificateExpiry>,
    /// `None` without a schedule.
    pub backup: Option<BackupFacts>,
    /// The syncs of the log in the last minutes.
    pub syncs: SyncCounts,
    /// Its resident memory in bytes.
    pub memory: ResourceUse,
    /// Its open files.
    pub files: ResourceUse,
    /// The state of its admission.
    pub load: LoadFacts,
    /// Its ceilings.
    pub ceilings: Vec<Ceiling>,
    /// The size of the store from which on that is a finding, in bytes.
    pub quota_bytes: Option<u64>,
    /// The path of the data directory, for remedies.
    pub data_dir: String,
}

/// The end of the certificates in a file.
#[derive(Clone, Debug)]
pub struct CertificateExpiry {
    /// The file.
    pub file: String,
    /// The last second of their validity, since 1970.
    pub expires_s: u64,
}

/// The state of scheduled backups.
#[derive(Clone, Copy, Debug)]
pub struct BackupFacts {
    /// The time of the latest complete one in seconds since 1970; 0 if none is known.
    pub latest_s: u64,
    /// The time between two, in seconds.
    pub interval_s: u64,
    /// True from a failure on this node until it finds a backup that is up to date.
    pub has_failed: bool,
    /// `None` if the log is not to be archived.
    pub archive: Option<ArchiveFacts>,
}

/// The work of this node on the archive of the log.
#[derive(Clone, Copy, Debug)]
pub struct ArchiveFacts {
    /// The time up to which it has archived all changes, in seconds since 1970; 0 if it has not.
    pub until_s: u64,
    /// True from a failure until the archive is complete again.
    pub has_failed: bool,
}

/// The use of a limited resource. Both numbers are 0 if the system does not tell.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceUse {
    /// The amount in use.
    pub used: u64,
    /// The amount that the process may use.
    pub limit: u64,
}

/// Numbers of syncs.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncCounts {
    /// All of them.
    pub all: u64,
    /// Those that took longer than [`SLOW_SYNC`].
    pub slow: u64,
}

impl HealthFacts {
    /// Returns the findings about this node's certificates, resources and backups.
    pub(super) fn of_process(&self) -> Vec<HealthFinding> {
        let certificates = self.process.certificates.iter();
        let certificates = certificates.map(|it| it.finding(self.now_s));
        let others = [
            self.of_free_space(),
            self.of_syncs(),
            self.of_memory(),
            self.of_files(),
            self.of_failed_backup(),
            self.of_archive(),
        ];
        let own = certificates.chain(others).flatten();
        let own = own.map(|it| it.on(self.node));
        own.chain(self.of_overdue_backup()).collect()
    }

    /// Returns the remedy for a disk that is slow, or does not respond.
    pub(super) fn check_disk(&self) -> String {
        let dir = &self.process.data_dir;
        format!("measure the disk with `sicli doctor --data-dir {dir}` on its machine")
    }

    fn of_free_space(&self) -> Option<HealthFinding> {
        let (free, reserve) = (self.disk.free_bytes?, self.disk.reserve_bytes);
        let is_filling = free < reserve.saturating_mul(2) && !self.full.contains(&self.node);
        is_filling.then(|| {
            let cause = format!(
                "{} has {} MiB of free disk space, and refuses puts below {} MiB",
                self.name(self.node),
                free >> 20,
                reserve >> 20
            );
            HealthFinding::new(FindingKind::DiskFilling, cause, FREE_SPACE)
        })
    }

    fn of_syncs(&self) -> Option<HealthFinding> {
        let SyncCounts { all, slow } = self.process.syncs;
        (slow >= SLOW_SYNCS_MIN && slow * 100 > all).then(|| {
            let cause = format!(
                "the disk of {} is slow: {slow} of its last {all} syncs of the log took more than {SLOW_SYNC:?}",
                self.name(self.node)
            );
            let remedy = self.check_disk() + ", and see docs/runbooks.md#sisyphusslowdisk";
            HealthFinding::new(FindingKind::SlowDisk, cause, remedy)
        })
    }

    fn of_memory(&self) -> Option<HealthFinding> {
        let ResourceUse { used, limit } = self.process.memory;
        exceeds(used, limit, MEMORY_PERCENT_MAX).then(|| {
            let (name, used, limit) = (self.name(self.node), used >> 20, limit >> 20);
            let cause = format!("{name} uses {used} of its {limit} MiB of memory");
            let remedy = "raise its limit, or lower its --memory: see docs/sizing.md#memory";
            HealthFinding::new(FindingKind::MemoryHigh, cause, remedy)
        })
    }

    fn of_files(&self) -> Option<HealthFinding> {
        let ResourceUse { used, limit } = self.process.files;
        exceeds(used, limit, FILES_PERCENT_MAX).then(|| {
            let name = self.name(self.node);
            let cause = format!("{name} has {used} open files, and may have {limit}");
            let remedy = "raise its limit: see docs/runbooks.md#sisyphusopenfileshigh";
            HealthFinding::new(FindingKind::OpenFilesHigh, cause, remedy)
        })
    }

    /// The error itself names the destination, which only administrators may see.
    fn of_failed_backup(&self) -> Option<HealthFinding> {
        self.process.backup?.has_failed.then(|| {
            let name = self.name(self.node);
            let cause = format!("a scheduled backup has failed on {name}");
            let remedy = format!(
                "remove the cause that the log of {name} gives after `no backup`; the node then tries again"
            );
            HealthFinding::new(FindingKind::BackupFailed, cause, remedy)
        })
    }

    fn of_overdue_backup(&self) -> Option<HealthFinding> {
        let backup = self.process.backup?;
        let overdue_s = backup.interval_s.saturating_mul(BACKUP_INTERVALS_MAX);
        let (age_s, age_s_max, cause) = match backup.latest_s {
            0 => (
                self.uptime.as_secs(),
                overdue_s.min(BACKUP_PATIENCE_S),
                "no complete scheduled backup is known",
            ),
            latest_s => (
                self.now_s.saturating_sub(latest_s),
                overdue_s,
                "the latest backup is older than twice its interval",
            ),
        };
        let remedy = "unless a backup is in progress, look for `no backup` in the logs of the nodes: see \
                      docs/runbooks.md#sisyphusbackupmissing";
        let finding = HealthFinding::new(FindingKind::BackupOverdue, cause.to_owned(), remedy);
        (age_s > age_s_max).then(|| finding.lasting(Duration::from_secs(age_s)))
    }

    /// Only the leader archives.
    fn of_archive(&self) -> Option<HealthFinding> {
        let (archive, leading) = (self.process.backup?.archive?, self.trends.leading?);
        let age_s = (self.now_s.saturating_sub(archive.until_s)).min(leading.as_secs());
        (archive.has_failed || age_s > BACKUP_PATIENCE_S).then(|| {
            let name = self.name(self.node);
            let cause = format!("{name} does not archive the changes since the latest backup");
            let remedy = format!(
                "look for `archived` in the log of {name}: see docs/runbooks.md#sisyphuslognotarchived"
            );
            let finding = HealthFinding::new(FindingKind::ArchiveStopped, cause, remedy);
            finding.lasting(Duration::from_secs(age_s))
        })
    }
}

/// Returns true if more than so many percent of a limit are used.
pub(super) fn exceeds(used: u64, limit: u64, percent: u64) -> bool {
    u128::from(used) * 100 > u128::from(limit) * u128::from(percent)
}

impl CertificateExpiry {
    /// Returns the finding at a time in seconds since 1970; `None` while the end is far.
    pub fn finding(&self, now_s: u64) -> Option<HealthFinding> {
        let file = &self.file;
        let remedy = "renew it; a node reads the new file without a restart";
        let Some(left_s) = self.expires_s.checked_sub(now_s) else {
            let cause = format!("a certificate in {file} has expired");
            let finding = HealthFinding::new(FindingKind::CertificateExpired, cause, remedy);
            return Some(finding.lasting(Duration::from_secs(now_s - self.expires_s)));
        };
        let cause = format!(
            "a certificate in {file} expires within {} h",
            left_s.div_ceil(HOUR_S)
        );
        let finding = HealthFinding::new(FindingKind::CertificateExpiring, cause, remedy);
        (left_s < CERTIFICATE_NOTICE_S).then_some(finding)
    }
}
