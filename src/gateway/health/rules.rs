//! The findings that follow from the facts.

use std::{collections::BTreeSet, time::Duration};

use super::{
    CertificateExpiry, FindingKind, HealthFinding, HealthReport, ShardQuorum,
    facts::{HealthFacts, LeaderKnowledge, MemberFacts, ShardFacts},
    report::OTHERS_UNKNOWN,
};
use crate::{
    SHARD,
    cluster::member_label,
    node::ShardStatus,
    types::{NodeId, ShardId},
};

/// The time before its end from which on a certificate is a finding, in seconds.
const CERTIFICATE_NOTICE_S: u64 = 7 * DAY_S;
const DAY_S: u64 = 24 * HOUR_S;
const HOUR_S: u64 = 60 * 60;

/// The number of entries by which a member may be behind its leader.
const LAG_ENTRIES_MAX: u64 = 5_000;

/// The number of intervals after which a scheduled backup is overdue.
const BACKUP_INTERVALS_MAX: u64 = 2;

impl HealthFacts {
    /// Returns the report.
    pub fn judge(&self) -> HealthReport {
        let mut findings = self.of_process();
        let mut report = HealthReport {
            member: self.node.0,
            ..HealthReport::default()
        };
        match &self.failure {
            // It receives no messages any more.
            Some(reason) => {
                let cause = format!("{} has failed: {reason}", self.name(self.node));
                let remedy = "restart it; if it fails again, see docs/errors.md";
                findings
                    .push(HealthFinding::new(FindingKind::NodeFailed, cause, remedy).on(self.node));
                report.unknown = vec!["the state of the other members: ask them".to_owned()];
            }
            None => {
                findings.extend(self.members.iter().filter_map(|it| self.of_member(it)));
                findings.extend(self.of_alarms());
                for shard in &self.shards {
                    let quorum = self.quorum(shard);
                    findings.extend(self.of_quorum(shard, &quorum));
                    findings.extend(self.of_replica(shard));
                    report.shards.push(quorum);
                }
                report.unknown = self.unknown();
            }
        }
        report.add_findings(findings);
        report
    }

    /// Returns the time for which a member has been silent; `None` if it is not. The time before this node's start does not count.
    fn silent_for(&self, id: NodeId) -> Option<Duration> {
        let member = self.members.iter().find(|it| it.id == id);
        let time = member.and_then(|it| it.heard).unwrap_or(self.uptime);
        (id != self.node && time >= self.silence).then_some(time)
    }

    fn name(&self, id: NodeId) -> String {
        let member = self.members.iter().find(|it| it.id == id);
        member_label(id, member.map_or("", |it| &it.name))
    }

    fn names(&self, ids: &[u64]) -> String {
        Vec::from_iter(ids.iter().map(|id| self.name(NodeId(*id)))).join(", ")
    }

    fn of_member(&self, member: &MemberFacts) -> Option<HealthFinding> {
        let time = self.silent_for(member.id)?;
        let name = self.name(member.id);
        let cause = match member.has_started {
            true => format!("{name} is down, or does not reach {}", self.name(self.node)),
            false => format!("{name} is a member, but has never started"),
        };
        let mut remedy = "start it, or look for `not connected` in its log".to_owned();
        // A removal needs the majority of each shard.
        if self.shards.iter().all(|it| self.quorum(it).spare >= 0) {
            let id = member.id.0;
            remedy += &format!("; if it is gone for good, run `sicli cluster remove {id}`");
        }
        let finding = HealthFinding::new(FindingKind::MemberSilent, cause, remedy);
        Some(finding.on(member.id).lasting(time))
    }

    fn of_alarms(&self) -> impl Iterator<Item = HealthFinding> {
        let corrupt = self.corrupt.iter().map(|id| {
            let cause = match id.0 {
                0 => "the alarm CORRUPT is active: replicas differ, or a shard has lost writes"
                    .to_owned(),
                _ => format!(
                    "the alarm CORRUPT is active: the state of {} was wrong",
                    self.name(*id)
                ),
            };
            let remedy =
                "follow docs/runbooks.md#sisyphusreplicasdiverged, then run `etcdctl alarm disarm`";
            HealthFinding::new(FindingKind::Corrupt, cause, remedy).on(*id)
        });
        let full = self.full.iter().map(|id| {
            let cause = match id.0 {
                0 => "the alarm NOSPACE is active for all members".to_owned(),
                _ => format!("the alarm NOSPACE is active for {}", self.name(*id)),
            };
            let remedy = "enlarge the disk, or delete keys and run `sicli compact`; `etcdctl alarm disarm` ends an alarm that was raised by hand";
            HealthFinding::new(FindingKind::NoSpace, cause, remedy).on(*id)
        });
        corrupt.chain(full)
    }

    /// Returns the voters of a shard, as far as this node hears them.
    pub fn quorum(&self, shard: &ShardFacts) -> ShardQuorum {
        let membership = &shard.membership;
        let is_silent = |id: &NodeId| self.silent_for(*id).is_some();
        let spare = |voters: &BTreeSet<NodeId>| {
            let heard = voters.iter().filter(|id| !is_silent(id)).count();
            heard as i64 - (voters.len() / 2 + 1) as i64
        };
        // During a change, both sets need their majority.
        let sets = [&membership.voters, &membership.outgoing].into_iter();
        let spare = sets.filter(|set| !set.is_empty()).map(spare).min();
        ShardQuorum {
            shard: shard.id.0,
            voters: membership.electors().map(|id| id.0).collect(),
            silent: (membership.electors().filter(is_silent).map(|id| id.0)).collect(),
            spare: spare.unwrap_or(0),
        }
    }

    fn has_system_majority(&self) -> bool {
        (self.shards.iter()).any(|it| it.id == SHARD && self.quorum(it).spare >= 0)
    }

    fn of_quorum(&self, shard: &ShardFacts, quorum: &ShardQuorum) -> Option<HealthFinding> {
        let subject = match shard.id {
            SHARD => "the cluster".to_owned(),
            ShardId(id) => format!("shard {id}"),
        };
        let voters = quorum.voters.len();
        let heard = voters - quorum.silent.len();
        let silent = self.names(&quorum.silent);
        let (is_lost, time) = match shard.leader {
            LeaderKnowledge::Present => (false, None),
            LeaderKnowledge::Missing(time) => {
                (quorum.spare < 0 || time >= self.absence, Some(time))
            }
            LeaderKnowledge::Unasked => (quorum.spare < 0, None),
            LeaderKnowledge::Unanswered => (true, None),
        };
        let mut finding = if is_lost {
            let cause = format!(
                "{subject} has no leader, and takes no writes; {heard} of {voters} voters are heard"
            );
            let remedy = match shard.id {
                _ if quorum.spare >= 0 => {
                    "look in the voters' logs for `not connected`, a damaged replica or a slow disk"
                        .to_owned()
                }
                // That command needs a replica, and a majority in shard 0.
                ShardId(id @ 1..) if heard > 0 && self.has_system_majority() => {
                    format!("start {silent}; if they are lost, see `sicli shard recover {id}`")
                }
                _ => format!(
                    "start {silent}; if they are lost, see docs/recovery.md#permanent-loss-of-the-majority"
                ),
            };
            HealthFinding::new(FindingKind::NoLeader, cause, remedy)
        } else if quorum.spare <= 0 && heard < voters {
            let cause = format!(
                "the next failure of a voter stops {subject}; {heard} of {voters} voters are heard"
            );
            let remedy = format!("stop no other node, and start or replace {silent}");
            HealthFinding::new(FindingKind::AtRisk, cause, remedy)
        } else {
            return None;
        };
        finding.shard = Some(shard.id.0);
        finding.for_seconds = time.filter(|_| is_lost).map(|time| time.as_secs());
        Some(finding)
    }

    /// Returns the findings about this node's replica of a shard, and about its followers.
    fn of_replica(&self, shard: &ShardFacts) -> Vec<HealthFinding> {
        let Some(own) = &shard.own else {
            return Vec::new();
        };
        let id = shard.id.0;
        let replica = format!("the replica of shard {id} on {}", self.name(self.node));
        let mut found = Vec::from_iter(state_of(own, &replica).map(|it| it.on(self.node)));
        if shard.is_disputed {
            let cause = format!("the replicas of shard {id} differ, and no majority agrees");
            let remedy = format!(
                "start the missing members, or choose the data with `sicli cluster keep-replica MEMBER --shard {id}`"
            );
            found.push(HealthFinding::new(FindingKind::Disputed, cause, remedy));
        }
        for (member, follower) in &own.followers {
            let lag = follower.lag_entries;
            if follower.is_reachable && lag > LAG_ENTRIES_MAX && shard.membership.is_voter(*member)
            {
                let cause = format!(
                    "{} is {lag} entries behind in shard {id}",
                    self.name(*member)
                );
                let remedy =
                    "if it does not catch up, check its disk and its network with `sicli doctor`";
                found.push(HealthFinding::new(FindingKind::Lag, cause, remedy).on(*member));
            }
        }
        found.iter_mut().for_each(|it| it.shard = Some(id));
        found
    }

    /// Returns the findings about this node's certificates, its disk and its backups.
    fn of_process(&self) -> Vec<HealthFinding> {
        let certificates = self.process.certificates.iter();
        let certificates = certificates.filter_map(|it| it.finding(self.now_s));
        let mut found = Vec::from_iter(certificates.map(|it| it.on(self.node)));
        let reserve = self.disk.reserve_bytes;
        let free = self
            .disk
            .free_bytes
            .filter(|_| !self.full.contains(&self.node));
        if let Some(free) = free.filter(|free| *free < reserve.saturating_mul(2)) {
            let cause = format!(
                "{} has {} MiB of free disk space, and refuses puts below {} MiB",
                self.name(self.node),
                free >> 20,
                reserve >> 20
            );
            let remedy = "enlarge the disk, or delete keys and run `sicli compact`";
            found.push(HealthFinding::new(FindingKind::DiskFilling, cause, remedy).on(self.node));
        }
        found.extend(self.of_backups());
        found
    }

    fn of_backups(&self) -> Option<HealthFinding> {
        let backup = self.process.backup?;
        let (age_s, cause) = match backup.latest_s {
            0 => (self.uptime.as_secs(), "no scheduled backup is complete"),
            latest_s => (
                self.now_s.saturating_sub(latest_s),
                "the latest backup is older than twice its interval",
            ),
        };
        let remedy =
            "look for `backup` in the leader's log, and check the place with `sicli backup list`";
        let finding = HealthFinding::new(FindingKind::BackupOverdue, cause.to_owned(), remedy);
        let is_overdue = age_s > backup.interval_s.saturating_mul(BACKUP_INTERVALS_MAX);
        is_overdue.then(|| finding.lasting(Duration::from_secs(age_s)))
    }

    fn unknown(&self) -> Vec<String> {
        let mut unknown = Vec::new();
        let others = || self.members.iter().filter(|it| it.id != self.node);
        if others().next().is_some() {
            unknown.push(OTHERS_UNKNOWN.to_owned());
        }
        for member in others().filter(|it| it.heard.is_none() && self.uptime < self.silence) {
            let name = self.name(member.id);
            unknown.push(format!("whether {name} runs: this node has just started"));
        }
        for shard in &self.shards {
            let id = shard.id.0;
            match shard.leader {
                LeaderKnowledge::Present => {}
                LeaderKnowledge::Unasked => {
                    unknown.push(format!("the leader of shard {id}, which is on other nodes"))
                }
                LeaderKnowledge::Missing(_) if shard.id == SHARD => {
                    unknown.push(
                        "changes of members, shards and alarms since this node last had a leader"
                            .to_owned(),
                    );
                }
                LeaderKnowledge::Missing(_) | LeaderKnowledge::Unanswered => {}
            }
        }
        unknown
    }
}

/// Returns the gravest finding about the state of a `replica`.
fn state_of(own: &ShardStatus, replica: &str) -> Option<HealthFinding> {
    let raft = &own.raft;
    let waiting = "keep the other nodes running until that is complete";
    // A leader remembers a conflict for its whole term. The follower counts as unreachable only until it is repaired.
    let is_repaired = !own.followers.is_empty() && own.followers.values().all(|it| it.is_reachable);
    Some(if raft.conflict.is_some() && !is_repaired {
        let cause = format!(
            "{replica} and another one disagree on a committed entry: a disk has lost data"
        );
        HealthFinding::new(
            FindingKind::LogConflict,
            cause,
            "follow docs/runbooks.md#sisyphusdatadamaged",
        )
    } else if let Some(damage) = &own.damage {
        HealthFinding::new(
            FindingKind::Repair,
            format!("{replica} is being replaced: {damage}"),
            waiting,
        )
    } else if raft.recovering {
        let cause = format!("{replica} does not vote until a leader has restored its log");
        HealthFinding::new(FindingKind::Repair, cause, waiting)
    } else if raft.is_stalled {
        let cause = format!("{replica} applies no entries: its disk is full, or does not respond");
        HealthFinding::new(
            FindingKind::Stalled,
            cause,
            "check the disk with `sicli doctor --data-dir DIR`",
        )
    } else {
        return None;
    })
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

impl HealthFinding {
    /// Names the member that it concerns; 0 stands for none.
    fn on(self, member: NodeId) -> Self {
        let member = Some(member.0).filter(|id| *id != 0);
        HealthFinding { member, ..self }
    }

    fn lasting(self, time: Duration) -> Self {
        let for_seconds = Some(time.as_secs());
        HealthFinding {
            for_seconds,
            ..self
        }
    }
}
