//! The report, as it is sent in JSON.

use serde::{Deserialize, Serialize};

/// The health of a cluster as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealthReport {
    /// The member that has made it.
    pub member: u64,
    /// The gravest severity of the findings.
    pub severity: Severity,
    /// The findings, the gravest first.
    pub findings: Vec<HealthFinding>,
    /// The voters of each shard, from shard 0 on.
    pub shards: Vec<ShardQuorum>,
    /// What this member cannot know.
    pub unknown: Vec<String>,
}

/// The urgency of a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Nothing has to be done.
    #[default]
    Ok,
    /// The cluster serves, and needs an operator soon.
    Warning,
    /// Requests fail, or data may be wrong.
    Critical,
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealthFinding {
    /// Its kind.
    pub kind: FindingKind,
    /// Its urgency.
    pub severity: Severity,
    /// The member that it concerns, if any.
    pub member: Option<u64>,
    /// The shard that it concerns, if any.
    pub shard: Option<u32>,
    /// The time for which it has lasted at least, in seconds; `None` if that is unknown.
    pub for_seconds: Option<u64>,
    /// What is wrong.
    pub cause: String,
    /// What to do.
    pub remedy: String,
}

/// The kinds of findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FindingKind {
    /// The node has stopped serving.
    NodeFailed,
    /// A shard has no leader.
    NoLeader,
    /// The alarm `CORRUPT` is active.
    Corrupt,
    /// The replicas of a shard differ, and no majority agrees.
    Disputed,
    /// Two logs disagree on a committed entry.
    LogConflict,
    /// A certificate has expired.
    CertificateExpired,
    /// A member is not heard.
    MemberSilent,
    /// A shard has lost voters, and cannot lose another.
    AtRisk,
    /// The alarm `NOSPACE` is active.
    NoSpace,
    /// The disk is close to its reserve.
    DiskFilling,
    /// A replica is being restored from the others.
    Repair,
    /// A replica applies no entries.
    Stalled,
    /// A member is far behind its leader.
    Lag,
    /// A certificate expires soon.
    CertificateExpiring,
    /// The scheduled backups have stopped.
    BackupOverdue,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

/// The voters of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardQuorum {
    /// The shard.
    pub shard: u32,
    /// Its voters.
    pub voters: Vec<u64>,
    /// Those that are not heard.
    pub silent: Vec<u64>,
    /// The number of further voters that it can lose; negative without a majority.
    pub spare: i64,
}

impl FindingKind {
    /// All kinds of this release, with their names and their urgency.
    pub const ALL: [(FindingKind, &str, Severity); 15] = [
        (Self::NodeFailed, "node-failed", Severity::Critical),
        (Self::NoLeader, "no-leader", Severity::Critical),
        (Self::Corrupt, "corrupt", Severity::Critical),
        (Self::Disputed, "disputed", Severity::Critical),
        (Self::LogConflict, "log-conflict", Severity::Critical),
        (
            Self::CertificateExpired,
            "certificate-expired",
            Severity::Critical,
        ),
        (Self::MemberSilent, "member-silent", Severity::Warning),
        (Self::AtRisk, "at-risk", Severity::Warning),
        (Self::NoSpace, "no-space", Severity::Warning),
        (Self::DiskFilling, "disk-filling", Severity::Warning),
        (Self::Repair, "repair", Severity::Warning),
        (Self::Stalled, "stalled", Severity::Warning),
        (Self::Lag, "lag", Severity::Warning),
        (
            Self::CertificateExpiring,
            "certificate-expiring",
            Severity::Warning,
        ),
        (Self::BackupOverdue, "backup-overdue", Severity::Warning),
    ];
}

impl Severity {
    /// Returns its name.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Ok => "ok",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

impl HealthFinding {
    /// Creates a finding about no particular member or shard.
    pub(super) fn new(kind: FindingKind, cause: String, remedy: impl Into<String>) -> Self {
        let row = FindingKind::ALL.iter().find(|(known, ..)| *known == kind);
        HealthFinding {
            kind,
            severity: row.map_or(Severity::Warning, |(.., severity)| *severity),
            member: None,
            shard: None,
            for_seconds: None,
            cause,
            remedy: remedy.into(),
        }
    }
}

impl HealthReport {
    /// Returns the findings of a kind.
    pub fn of_kind(&self, kind: FindingKind) -> impl Iterator<Item = &HealthFinding> {
        self.findings.iter().filter(move |it| it.kind == kind)
    }
}
