//! The report, as it is sent in JSON.

use std::{cmp::Reverse, fmt};

use serde::{Deserialize, Serialize};

/// The part of [`HealthReport::unknown`] that [`HealthReport::complete`] resolves.
pub(super) const OTHERS_UNKNOWN: &str = "the certificates, disks and repairs of the other members";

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
    /// The kinds of this release that are critical.
    const CRITICAL: [FindingKind; 6] = [
        Self::NodeFailed,
        Self::NoLeader,
        Self::Corrupt,
        Self::Disputed,
        Self::LogConflict,
        Self::CertificateExpired,
    ];

    /// Those that are warnings.
    const WARNINGS: [FindingKind; 9] = [
        Self::MemberSilent,
        Self::AtRisk,
        Self::NoSpace,
        Self::DiskFilling,
        Self::Repair,
        Self::Stalled,
        Self::Lag,
        Self::CertificateExpiring,
        Self::BackupOverdue,
    ];

    /// Returns all kinds of this release.
    pub fn all() -> impl Iterator<Item = FindingKind> {
        Self::CRITICAL.into_iter().chain(Self::WARNINGS)
    }

    /// Returns its urgency.
    pub fn severity(self) -> Severity {
        if Self::CRITICAL.contains(&self) {
            Severity::Critical
        } else {
            Severity::Warning
        }
    }

    /// Returns true if each node finds it by itself, from the state of the cluster. The others concern one node's disk, files or links.
    fn is_known_to_all(self) -> bool {
        use FindingKind::{AtRisk, BackupOverdue, Corrupt, NoLeader, NoSpace};
        matches!(self, NoLeader | Corrupt | AtRisk | NoSpace | BackupOverdue)
    }
}

/// Its name in JSON.
impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Its name in JSON.
impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl HealthFinding {
    /// Creates a finding about no particular member or shard.
    pub(super) fn new(kind: FindingKind, cause: String, remedy: impl Into<String>) -> Self {
        HealthFinding {
            kind,
            severity: kind.severity(),
            member: None,
            shard: None,
            for_seconds: None,
            cause,
            remedy: remedy.into(),
        }
    }

    /// Returns true if two findings are about the same fault, whoever reports them and whenever.
    pub fn is_same(&self, other: &HealthFinding) -> bool {
        let subject = |it: &HealthFinding| (it.kind, it.member, it.shard);
        subject(self) == subject(other)
    }
}

impl HealthReport {
    /// Returns the findings of a kind.
    pub fn of_kind(&self, kind: FindingKind) -> impl Iterator<Item = &HealthFinding> {
        self.findings.iter().filter(move |it| it.kind == kind)
    }

    /// Adds those findings of another node that this report lacks.
    pub fn add_findings(&mut self, others: impl IntoIterator<Item = HealthFinding>) {
        // A node may have several certificates that expire, so its own findings are not compared with each other.
        let is_new = |other: &HealthFinding| !self.findings.iter().any(|it| it.is_same(other));
        let new = Vec::from_iter(others.into_iter().filter(is_new));
        self.findings.extend(new);
        (self.findings).sort_by_key(|it| (Reverse(it.severity), it.kind));
        self.severity = self.findings.first().map_or(Severity::Ok, |it| it.severity);
    }

    /// Completes the report with what only the other members know. Each comes with its name, and with its own report or the reason
    /// why there is none. A member that this node does not hear may be cut off, so whom it misses does not count.
    pub fn complete(&mut self, others: Vec<(String, Result<HealthReport, String>)>) {
        self.unknown.retain(|text| text != OTHERS_UNKNOWN);
        let silent = Vec::from_iter(self.of_kind(FindingKind::MemberSilent).map(|it| it.member));
        for (name, report) in others {
            let report = match report {
                Ok(report) => report,
                Err(reason) => {
                    let what = format!("the certificates, disk and repairs of {name}: {reason}");
                    self.unknown.push(what);
                    continue;
                }
            };
            let is_heard = !silent.contains(&Some(report.member));
            let counts = |it: &HealthFinding| match it.kind {
                FindingKind::MemberSilent => is_heard,
                kind => !kind.is_known_to_all(),
            };
            self.add_findings(report.findings.into_iter().filter(counts));
        }
    }
}
