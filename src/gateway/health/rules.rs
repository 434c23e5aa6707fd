//! The findings that follow from the facts.

use std::{collections::BTreeSet, time::Duration};

use super::{
    FindingKind, HealthFinding, HealthReport, Severity, ShardQuorum,
    facts::{HealthFacts, LeaderKnowledge, MemberFacts, ShardFacts},
    report::OTHERS_UNKNOWN,
    trends::ELECTIONS_WINDOW,
};
use crate::{
    SHARD,
    cluster::member_label,
    env::rare,
    raft::Aim,
    types::{NodeId, ShardId},
};

/// The least time for which writes must fail to be a finding. It is longer than a failover.
const FAILING_MIN: Duration = Duration::from_secs(3);

/// The number of elections that may happen within [`ELECTIONS_WINDOW`].
const ELECTIONS_MAX: usize = 3;

/// The time for which an even number of voters may be a step of a planned change.
const EVEN_VOTERS_MAX: Duration = Duration::from_secs(30 * 60);

/// The remedy for a disk that is nearly full.
pub(super) const FREE_SPACE: &str =
    "enlarge the disk, or delete keys and run `sicli compact latest`";

/// The remedy for too few voters.
const ADD_NODE: &str = "add a node: see docs/membership.md#add-a-node";

impl HealthFacts {
    /// Returns the report.
    pub fn judge(&self) -> HealthReport {
        let mut findings = self.of_process();
        findings.extend(self.of_load());
        let mut report = HealthReport {
            member: self.node.0,
            mirror: self.mirror.clone(),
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
                findings.extend(self.of_mirror());
                findings.extend(self.of_fence());
                for shard in &self.shards {
                    let quorum = self.quorum(shard);
                    findings.extend(self.of_quorum(shard, &quorum));
                    findings.extend(self.of_replica(shard));
                    report.shards.push(quorum);
                }
                findings.extend(self.of_placement());
                findings.extend(self.of_elections());
                findings.extend(self.of_even_voters());
                // A shard that disagrees may be the reason why its children have no leaders.
                let is_explained = findings.iter().any(HealthFinding::explains_failed_writes);
                if !is_explained || self.may_disagree() {
                    findings.extend(self.shards.iter().filter_map(|it| self.of_writes(it)));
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

    pub(super) fn name(&self, id: NodeId) -> String {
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
        // A change of members needs the leader of each shard.
        if !self.shards.iter().any(|it| self.is_leaderless(it)) {
            remedy += &format!("; if it is gone for good, {}", self.succession(member));
        }
        let finding = HealthFinding::new(FindingKind::MemberSilent, cause, remedy);
        let finding = finding.on(member.id);
        // The silence of one that has never started is only the uptime of this node.
        Some(match member.has_started {
            true => finding.lasting(time),
            false => finding,
        })
    }

    /// Returns the way to do without a member. A voter is replaced, because its removal would cost a tolerated failure.
    fn succession(&self, member: &MemberFacts) -> String {
        let groups = || self.shards.iter().map(|it| &it.membership);
        let mut learners = groups().flat_map(|it| &it.learners);
        if let Some((next, _)) = learners.find(|(_, aim)| **aim == Aim::Replace(member.id)) {
            return format!("start {}, which replaces it", self.name(*next));
        }
        // `sicli` writes and reads the random ids of etcd in hexadecimal.
        let id = match member.id.0 {
            id if u32::try_from(id).is_ok() => id.to_string(),
            id => format!("{id:x}"),
        };
        if !groups().any(|it| it.is_voter(member.id)) {
            return format!("run `sicli cluster remove {id}`");
        }
        let is_word = |name: &&str| {
            name.starts_with(char::is_alphanumeric)
                && (name.chars()).all(|it| it.is_alphanumeric() || "-_.".contains(it))
        };
        let name = Some(&member.name[..]).filter(is_word);
        let name = name.map_or_else(|| format!("successor-of-{id}"), str::to_owned);
        let peer = member.peer.as_deref().unwrap_or("HOST:PORT");
        format!(
            "run `sicli cluster replace {id} {name} {peer}`, or the same with a new address, and start the new node as it says"
        )
    }

    fn of_alarms(&self) -> impl Iterator<Item = HealthFinding> {
        let corrupt = self.corrupt.iter().map(|id| {
            let cause = match id.0 {
                0 => {
                    "the alarm CORRUPT is active: replicas differ, or a shard may have lost writes"
                        .to_owned()
                }
                _ => format!(
                    "the alarm CORRUPT is active: the state of {} was wrong",
                    self.name(*id)
                ),
            };
            let remedy =
                "follow docs/runbooks.md#sisyphusreplicasdiverged, then run `sicli alarm disarm`";
            HealthFinding::new(FindingKind::Corrupt, cause, remedy).on(*id)
        });
        corrupt.chain(self.full.iter().map(|id| self.of_space_alarm(*id)))
    }

    /// An alarm that was raised by hand stops all puts. That of a disk stops them if a shard needs the disk for its majority.
    fn of_space_alarm(&self, id: NodeId) -> HealthFinding {
        let has_space = |id| !self.full.contains(&id) && self.silent_for(id).is_none();
        let needs_disk =
            |it: &&ShardFacts| it.membership.is_voter(id) && !it.membership.has_quorum(has_space);
        let short = Vec::from_iter(self.shards.iter().filter(needs_disk).map(|it| it.id));
        let is_by_hand = self.full_by_hand.contains(&id);
        let cause = match id.0 {
            0 => "the alarm NOSPACE is active for all members".to_owned(),
            _ => format!("the alarm NOSPACE is active for {}", self.name(id)),
        };
        let remedy = match is_by_hand {
            true => "it was raised by hand: end it with `sicli alarm disarm`",
            false => FREE_SPACE,
        };
        let mut finding = HealthFinding::new(FindingKind::NoSpace, cause, remedy).on(id);
        if short.is_empty() && !is_by_hand {
            return finding;
        }
        let refused = match short[..] {
            _ if is_by_hand || self.shards.len() == 1 => "puts",
            // With data shards, no other puts pass through the log of the system group.
            [SHARD] => "transactions with puts to several slots",
            _ => "puts to some shards",
        };
        finding.severity = Severity::Critical;
        finding.cause += &format!(", and {refused} are refused");
        finding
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

    /// Returns true while the alarm is active that a shard raises if it disagrees with the system group.
    fn may_disagree(&self) -> bool {
        self.shards.len() > 1 && self.corrupt.contains(&NodeId(0))
    }

    fn has_system_majority(&self) -> bool {
        (self.shards.iter()).any(|it| it.id == SHARD && self.quorum(it).spare >= 0)
    }

    /// Returns true if a shard has no leader, and no election is about to end that.
    fn is_leaderless(&self, shard: &ShardFacts) -> bool {
        let lacks_majority = || self.quorum(shard).spare < 0;
        match shard.leader {
            LeaderKnowledge::Present => false,
            LeaderKnowledge::Missing(time) => time >= self.absence || lacks_majority(),
            LeaderKnowledge::Unasked => lacks_majority(),
            LeaderKnowledge::Unanswered => true,
        }
    }

    fn of_quorum(&self, shard: &ShardFacts, quorum: &ShardQuorum) -> Option<HealthFinding> {
        let subject = subject(shard.id);
        let mut finding = if self.is_leaderless(shard) {
            let finding = self.of_lost_leader(shard.id, quorum);
            match shard.leader {
                LeaderKnowledge::Missing(time) => finding.lasting(time),
                _ => finding,
            }
        } else if quorum.spare <= 0 && !quorum.silent.is_empty() {
            let heard = heard_voters(quorum);
            let cause = format!("the next failure of a voter stops {subject}; {heard}");
            let silent = self.names(&quorum.silent);
            let remedy = format!("stop no other node, and start or replace {silent}");
            HealthFinding::new(FindingKind::AtRisk, cause, remedy)
        } else if shard.membership.voters.len() == 2 {
            let cause = format!("the next failure of a voter stops {subject}, which has only two");
            HealthFinding::new(FindingKind::AtRisk, cause, ADD_NODE)
        } else {
            return None;
        };
        finding.shard = Some(shard.id.0);
        Some(finding)
    }

    /// Only a node that is in contact with the system group can speak for a whole shard.
    fn of_lost_leader(&self, shard: ShardId, quorum: &ShardQuorum) -> HealthFinding {
        let (subject, own) = (subject(shard), self.name(self.node));
        let (heard, silent) = (heard_voters(quorum), self.names(&quorum.silent));
        let is_led = |it: &ShardFacts| it.id == SHARD && it.leader == LeaderKnowledge::Present;
        let is_apart = !self.has_system_majority();
        let mut cause = match !is_apart && self.shards.iter().any(is_led) {
            true => format!("{subject} has no leader, and takes no writes; {heard}"),
            false => format!("{own} reaches no leader of {subject}, and takes no writes; {heard}"),
        };
        let recovery = "see docs/recovery.md#permanent-loss-of-the-majority";
        let logs = "look in the voters' logs for `not connected`, a damaged replica or a slow disk";
        let remedy = match shard {
            _ if quorum.silent.is_empty() => logs.to_owned(),
            // A majority with a full disk, or with lost entries, needs the other voters.
            _ if quorum.spare >= 0 => {
                format!("start {silent}, and {logs}; only if no leader follows, {recovery}")
            }
            _ if is_apart => {
                cause += &format!(": {own} is cut off, or the others are down");
                format!(
                    "ask the other members; if they serve, look for `not connected` in the log of {own}; otherwise start \
                     {silent}; only if they are lost, {recovery}"
                )
            }
            // That command needs a replica.
            ShardId(id) if quorum.silent.len() < quorum.voters.len() => {
                format!("start {silent}; if they are lost, see `sicli shard recover {id}`")
            }
            _ => format!("start {silent}; if they are lost, {recovery}"),
        };
        HealthFinding::new(FindingKind::NoLeader, cause, remedy)
    }

    /// Returns the finding that a shard takes no writes, from their failures or from a log that does not advance.
    fn of_writes(&self, shard: &ShardFacts) -> Option<HealthFinding> {
        let patience = (2 * self.absence).max(FAILING_MIN);
        let (subject, own) = (subject(shard.id), self.name(self.node));
        let stuck = self.trends.stuck.get(&shard.id).copied();
        let (time, cause) = if let Some(time) = stuck.filter(|time| *time >= patience) {
            (
                time,
                format!("{own} leads {subject}, and completes none of its writes"),
            )
        } else if shard.failing >= patience {
            (
                shard.failing,
                format!("all writes to {subject} through {own} fail"),
            )
        } else {
            return None;
        };
        let is_damaged = shard.own.as_ref().is_some_and(|it| it.damage.is_some());
        let lacks_successor = stuck.is_some() && is_damaged && shard.membership.voters.len() > 2;
        let remedy = if lacks_successor {
            format!(
                "its state is damaged, and it finds no successor: stop {own}, and the others continue without the writes \
                 that only it has"
            )
        } else if self.may_disagree() {
            "if the log of a node advises it, run `sicli shard reconcile`: see \
             docs/recovery.md#shards-that-disagree-with-shard-0"
                .to_owned()
        } else {
            format!(
                "check the disks of {own} and the leader, and whether their links pass large packets: see \
                 docs/runbooks.md#sisyphuswritesfailing"
            )
        };
        let mut finding = HealthFinding::new(FindingKind::WritesFailing, cause, remedy);
        finding.shard = Some(shard.id.0);
        Some(finding.on(self.node).lasting(time))
    }

    fn of_elections(&self) -> Option<HealthFinding> {
        let (count, minutes) = (self.trends.elections, ELECTIONS_WINDOW.as_secs() / 60);
        (count > ELECTIONS_MAX).then(|| {
            let cause = format!("the leader has changed {count} times within {minutes} minutes");
            let remedy = "unless nodes were restarted, check disks and network: see docs/runbooks.md#sisyphuselections";
            HealthFinding::new(FindingKind::FrequentElections, cause, remedy)
        })
    }

    /// Two voters are a finding at once, of another kind.
    fn of_even_voters(&self) -> Option<HealthFinding> {
        let time = self.trends.even_voters?;
        let voters = self.shards.first()?.membership.voters.len();
        let time_max = rare::interval("even voters", EVEN_VOTERS_MAX, Duration::from_secs(1));
        (voters > 2 && time >= time_max).then(|| {
            let cause = format!(
                "{voters} voters tolerate no more failures than {}",
                voters - 1
            );
            HealthFinding::new(FindingKind::EvenVoters, cause, ADD_NODE).lasting(time)
        })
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

/// Returns the words for a shard. Shard 0 stands for the cluster, which depends on it.
fn subject(shard: ShardId) -> String {
    match shard {
        SHARD => "the cluster".to_owned(),
        ShardId(id) => format!("shard {id}"),
    }
}

fn heard_voters(quorum: &ShardQuorum) -> String {
    let voters = quorum.voters.len();
    format!(
        "{} of {voters} voters are heard",
        voters - quorum.silent.len()
    )
}
