//! The report, as it is sent in JSON.

use std::{cmp::Reverse, fmt, time::Duration};

use serde::{Deserialize, Serialize};

use super::MirrorReport;
use crate::types::NodeId;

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
    /// The state as a mirror; absent if the cluster has never been one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<MirrorReport>,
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
    /// A shard has no leader, or this node reaches none.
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
    /// A shard with several voters cannot lose another.
    AtRisk,
    /// The alarm `NOSPACE` is active. It is critical while puts are refused.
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
    /// Writes fail, and no other finding explains that.
    WritesFailing,
    /// The last attempt at a scheduled backup has failed.
    BackupFailed,
    /// The changes since the latest backup are not archived.
    ArchiveStopped,
    /// A member that seems to run has sent no report.
    MemberUnknown,
    /// The syncs of the log are slow.
    SlowDisk,
    /// The leader changes often.
    FrequentElections,
    /// The number of voters stays even.
    EvenVoters,
    /// The process is near its limit of memory.
    MemoryHigh,
    /// The process is near its limit of open files.
    OpenFilesHigh,
    /// The node has refused requests, or closed connections, because of its load.
    Overloaded,
    /// A limit on what the cluster stores or serves is nearly reached.
    NearCeiling,
    /// The store is larger than its quota, which refuses nothing.
    AboveQuota,
    /// The mirror cannot continue the history of its source.
    MirrorStopped,
    /// A node of a mirror has lacked revisions of the source for a while, or cannot tell.
    MirrorBehind,
    /// The promotion of a mirror has fenced this cluster.
    Fenced,
    /// One zone has most voters of a shard, although the members could avoid that.
    ZoneAtRisk,
    /// The commits of a member are much slower than those of the others.
    MemberSlow,
    /// A shard needs another replica, and no member can take it.
    MoveBlocked,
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

/// The answer of another member to a question.
#[derive(Clone, Debug)]
pub struct MemberAnswer<T> {
    /// The member.
    pub id: NodeId,
    /// The words by which messages name it.
    pub name: String,
    /// The answer, or the reason why there is none.
    pub answer: Result<T, String>,
}

impl FindingKind {
    /// The kinds of this release that are always critical.
    const CRITICAL: [FindingKind; 9] = [
        Self::NodeFailed,
        Self::NoLeader,
        Self::Corrupt,
        Self::Disputed,
        Self::LogConflict,
        Self::CertificateExpired,
        Self::WritesFailing,
        Self::MirrorStopped,
        Self::Fenced,
    ];

    /// The other kinds that a node finds by itself.
    const WARNINGS: [FindingKind; 23] = [
        Self::MemberSilent,
        Self::AtRisk,
        Self::NoSpace,
        Self::DiskFilling,
        Self::Repair,
        Self::Stalled,
        Self::Lag,
        Self::CertificateExpiring,
        Self::BackupOverdue,
        Self::BackupFailed,
        Self::ArchiveStopped,
        Self::SlowDisk,
        Self::FrequentElections,
        Self::EvenVoters,
        Self::MemoryHigh,
        Self::OpenFilesHigh,
        Self::Overloaded,
        Self::NearCeiling,
        Self::AboveQuota,
        Self::MirrorBehind,
        Self::ZoneAtRisk,
        Self::MemberSlow,
        Self::MoveBlocked,
    ];

    /// Returns the kinds that a node finds without asking others, each with every severity that it can have.
    pub fn all() -> impl Iterator<Item = (FindingKind, Severity)> {
        let kinds = Self::CRITICAL.into_iter().chain(Self::WARNINGS);
        let usual = kinds.map(|kind| (kind, kind.severity()));
        usual.chain([(Self::NoSpace, Severity::Critical)])
    }

    /// Returns its usual urgency.
    pub fn severity(self) -> Severity {
        if Self::CRITICAL.contains(&self) {
            Severity::Critical
        } else {
            Severity::Warning
        }
    }

    /// Returns true if each node finds it by itself, from the state of the cluster. The others concern one node's disk, files or links.
    fn is_known_to_all(self) -> bool {
        use FindingKind::{
            AtRisk, Corrupt, Fenced, MirrorStopped, MoveBlocked, NoLeader, NoSpace, ZoneAtRisk,
        };
        matches!(
            self,
            NoLeader
                | Corrupt
                | AtRisk
                | NoSpace
                | MirrorStopped
                | Fenced
                | ZoneAtRisk
                | MoveBlocked
        )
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

    /// Names the member that it concerns; 0 stands for none.
    pub(super) fn on(self, member: NodeId) -> Self {
        let member = Some(member.0).filter(|id| *id != 0);
        HealthFinding { member, ..self }
    }

    pub(super) fn lasting(self, time: Duration) -> Self {
        let for_seconds = Some(time.as_secs());
        HealthFinding {
            for_seconds,
            ..self
        }
    }

    /// Returns true if it is critical, and names a cause of writes that get no answer.
    pub(super) fn explains_failed_writes(&self) -> bool {
        use FindingKind::{Disputed, Fenced, NoLeader};
        matches!(self.kind, NoLeader | Disputed | Fenced)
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

    /// Adds those findings of another node that this report lacks, or has with less urgency.
    pub(super) fn add_findings(&mut self, others: impl IntoIterator<Item = HealthFinding>) {
        // A node may have several certificates that expire, so its own findings are not compared with each other.
        let mut new = Vec::from_iter(others);
        let covers = |one: &HealthFinding, other: &HealthFinding| {
            one.is_same(other) && one.severity >= other.severity
        };
        new.retain(|other| !self.findings.iter().any(|own| covers(own, other)));
        (self.findings).retain(|own| !new.iter().any(|other| covers(other, own)));
        self.findings.extend(new);
        (self.findings).sort_by_key(|it| (Reverse(it.severity), it.kind));
        self.severity = self.findings.first().map_or(Severity::Ok, |it| it.severity);
    }

    /// Returns true if its member hears a majority of the system group.
    fn has_majority(&self) -> bool {
        self.shards.first().is_some_and(|it| it.spare >= 0)
    }

    /// Returns true if it has the finding that a member is not heard.
    pub fn misses(&self, member: NodeId) -> bool {
        let mut silent = self.of_kind(FindingKind::MemberSilent);
        silent.any(|it| it.member == Some(member.0))
    }

    /// Completes the report with what only the other members know. A member that this node does not hear may be cut off, so whom it
    /// misses does not count.
    pub fn complete(&mut self, others: Vec<MemberAnswer<HealthReport>>) {
        self.unknown.retain(|text| text != OTHERS_UNKNOWN);
        let silent = Vec::from_iter(others.iter().map(|it| self.misses(it.id)));
        for (MemberAnswer { id, name, answer }, is_silent) in others.into_iter().zip(silent) {
            match answer {
                Ok(report) => {
                    let counts = |it: &HealthFinding| match it.kind {
                        FindingKind::MemberSilent => !is_silent,
                        kind => !kind.is_known_to_all(),
                    };
                    self.add_findings(report.findings.into_iter().filter(counts));
                }
                Err(reason) => {
                    let what = format!("the certificates, disk and repairs of {name}: {reason}");
                    self.unknown.push(what);
                    let cause = format!("the health of {name} is unknown: it has sent no report");
                    let remedy = format!(
                        "check that {name} runs, and that its peer port accepts new connections"
                    );
                    let finding = HealthFinding::new(FindingKind::MemberUnknown, cause, remedy);
                    self.add_findings((!is_silent).then(|| finding.on(id)));
                }
            }
        }
    }

    /// Merges the complete reports of several members; `None` if there are none. If some of them hear a majority, the others are cut
    /// off, and whom they miss does not count. A member with a report of its own is not unknown.
    pub fn merge(reports: &[HealthReport]) -> Option<HealthReport> {
        let connected = reports.iter().find(|it| it.has_majority());
        let mut merged = HealthReport {
            findings: Vec::new(),
            ..connected.or(reports.first())?.clone()
        };
        let has_report = |member| reports.iter().any(|it| Some(it.member) == member);
        for report in reports {
            let is_cut_off = connected.is_some() && !report.has_majority();
            let counts = |it: &&HealthFinding| match it.kind {
                FindingKind::MemberSilent | FindingKind::AtRisk | FindingKind::MoveBlocked => {
                    !is_cut_off
                }
                FindingKind::MemberUnknown => !is_cut_off && !has_report(it.member),
                _ => true,
            };
            merged.add_findings(report.findings.iter().filter(counts).cloned());
            merged.unknown.retain(|it| report.unknown.contains(it));
        }
        Some(merged)
    }
}
