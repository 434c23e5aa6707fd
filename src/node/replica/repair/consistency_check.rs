//! The consistency check: replicas that have applied the same entries must have the same state.
//!
//! Two values are compared (`comparison`). The *rolling hash* covers the applied entries and their outcomes, and costs nothing.
//! It also finds logs that differ in entries of equal index and term, which Raft takes for equal. The *digest* covers that hash
//! and the stored keys, and needs a scan (`verification`).
//!
//! A replica sends its hash to all members after certain entries ([`is_due`]), with its last digest. While no entries come it
//! repeats both, for a member that has restarted or installed a snapshot.

use std::collections::BTreeSet;

use super::{
    comparison::{Comparison, ComparisonResult, KEPT, ToldValue},
    verification::Verification,
};
use crate::{
    env::rare,
    node::{
        FailureCause,
        data_dir::repair_marks::{Repair, RepairCause},
        findings::describe_dispute,
        replica::{applier::ApplierJob, group::RaftGroup},
    },
    raft::{Entry, Payload},
    rpc::{PeerBody, StateHash, StateReport, Trust},
    types::{Index, NodeId, Term},
};

/// Hashes are compared at the multiples of this index. It limits the number of entries that are applied to a
/// corrupt state, at a negligible cost.
const EVERY: Index = 64;

/// Hashes are also compared at this interval, in milliseconds. It limits the time for which a corrupt state is served.
const INTERVAL_MS: u64 = 1_000;

/// The time for which further voters can decide a dispute before it raises an alarm, in microseconds.
const ALARM_AFTER_US: u64 = 1_000_000;

/// Returns true if hashes are compared after an entry that has moved the log time from `before_ms` to `after_ms`. All
/// replicas choose the same entries. A leader begins its term with a no-op.
pub(crate) fn is_due(entry: &Entry, before_ms: u64, after_ms: u64) -> bool {
    entry.at.index.is_multiple_of(EVERY)
        || entry.payload == Payload::Noop
        || before_ms / INTERVAL_MS != after_ms / INTERVAL_MS
}

/// The hashes of a batch of applied entries.
#[derive(Debug)]
pub(crate) struct BatchHashes {
    /// After the entries that are [due](is_due).
    pub due: Vec<StateHash>,
    /// After the last entry.
    pub last: StateHash,
    /// The last entry for which a scan has begun.
    pub scanned: Option<Index>,
}

/// A state that a snapshot has brought.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InstalledState {
    pub state: StateHash,
    /// True if the replica had a value that differs from the sender's.
    pub is_contradicted: bool,
    /// True if that value counts as wrong, because no digest can decide about it any more.
    pub is_outvoted: bool,
}

/// The doubts about a state that its data directory records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Doubts {
    pub is_unverified: bool,
    pub is_disputed: bool,
}

/// The comparisons of one replica with the others.
pub(crate) struct ConsistencyCheck {
    hashes: Comparison,
    digests: Comparison,
    verification: Verification,
    trust: Trust,
    /// The members that have sent parts of snapshots to this process. `None` stands for the senders to an earlier one.
    senders: BTreeSet<Option<NodeId>>,
    /// The present state of this replica; `None` if it is empty.
    present: Option<StateHash>,
    /// The time at which that hash is sent unless the state has changed, in microseconds.
    repeat_us: u64,
    /// The term in which others have told their values beyond that state.
    term: Term,
    /// The last report that was sent.
    reported: Option<StateReport>,
    /// The doubts that the applier has been told to record.
    recorded: Doubts,
    /// The time at which a dispute raises its alarm next, in microseconds; `None` without one.
    alarm_us: Option<u64>,
    /// The values of a dispute that were logged last.
    logged: Option<String>,
    /// The finding that this replica is wrong.
    outvoted: Option<Repair>,
}

impl ConsistencyCheck {
    /// Creates the check of a replica that starts with this state.
    pub fn new(group: &RaftGroup, state: StateHash, doubts: Doubts) -> Self {
        let mut check = ConsistencyCheck {
            hashes: Comparison::default(),
            digests: Comparison::new(doubts.is_disputed),
            verification: Verification::default(),
            trust: match doubts.is_unverified {
                true => Trust::Unverified,
                false => Trust::Verified,
            },
            senders: BTreeSet::from_iter(doubts.is_unverified.then_some(None)),
            present: None,
            repeat_us: 0,
            term: 0,
            reported: None,
            recorded: doubts,
            alarm_us: None,
            logged: None,
            outvoted: None,
        };
        check.changed(state, group.now_us());
        check.show_dispute(group);
        check
    }

    /// Returns the last hashes of a replica, in the order of the log.
    pub fn known(&self, replica: NodeId) -> impl Iterator<Item = StateHash> {
        let known = self.hashes.known(replica);
        known.map(|(index, hash)| StateHash { index, hash })
    }

    /// Publishes the hashes of a batch of entries.
    pub fn applied(&mut self, group: &RaftGroup, batch: BatchHashes) {
        self.follow_term(group);
        self.changed(batch.last, group.now_us());
        if let Some(index) = batch.scanned {
            self.verification.began(index, group.now_us());
        }
        // Nobody would keep the earlier ones.
        for state in &batch.due[batch.due.len().saturating_sub(KEPT)..] {
            self.publish(group, *state);
        }
    }

    /// Records that a member sends a part of a snapshot.
    pub fn receives_from(&mut self, member: NodeId) {
        // Two are enough to know that there is no single one.
        if self.senders.len() < 2 {
            self.senders.insert(Some(member));
        }
    }

    /// Records that a snapshot has replaced the state, and tells the others before Raft does.
    pub fn installed(&mut self, group: &RaftGroup, installed: InstalledState) {
        self.follow_term(group);
        let state = installed.state;
        if installed.is_contradicted {
            self.digests.doubt(state.index);
            self.recorded.is_disputed = true;
        }
        if installed.is_outvoted {
            let shard = group.outbox.shard;
            self.outvoted = Some(Repair {
                cause: RepairCause::Outvoted,
                reason: FailureCause::Outvoted(shard).because(format!(
                    "{shard}: this replica was outvoted: it had values of another history when the cluster was split"
                )),
            });
        }
        self.trust = Trust::Unverified;
        self.recorded.is_unverified = true;
        self.verification.installed(state.index);
        for comparison in [&mut self.hashes, &mut self.digests] {
            comparison.retain(|member| member != group.outbox.node);
        }
        self.changed(state, group.now_us());
        self.publish(group, state);
    }

    /// Records the end of a scan, which has no digest after an error.
    pub fn scanned(&mut self, group: &RaftGroup, index: Index, digest: Option<u64>) {
        if self.verification.ended(group, index, digest) {
            self.repeat(group);
        }
    }

    /// Processes the hash of another replica, and its report if its release makes one.
    pub fn receive(
        &mut self,
        group: &mut RaftGroup,
        from: NodeId,
        state: StateHash,
        report: Option<StateReport>,
    ) {
        let is_of_other_epoch = report.is_some_and(|it| it.epoch != group.raft.epoch());
        if is_of_other_epoch || !group.raft.membership().contains(from) {
            return;
        }
        self.follow_term(group);
        (self.verification).heard(from, state.index, report, group.now_us());
        (group.raft).hold_unverified(from, report.is_some_and(|it| it.is_verifying));
        self.compare(group, from, state, report);
    }

    /// Has the other replicas take this one's data, on behalf of an operator. Errors: the reason why not.
    pub fn keep(&mut self, group: &RaftGroup) -> Result<(), String> {
        let (own, shard) = (group.outbox.node, group.outbox.shard);
        if self.trust == Trust::Kept {
            return Ok(());
        }
        if !group.findings.disputed.has(shard) || self.outvoted.is_some() {
            return Err(format!(
                "shard {} is not disputed on {own}: check --shard",
                shard.0
            ));
        }
        if !group.raft.membership().voters.contains(&own) {
            return Err(format!("{own} is no voter of {shard}: choose one"));
        }
        if let Some(other) = self.verification.kept_member(group.now_us()) {
            return Err(format!("the replica of {other} is being kept already"));
        }
        self.trust = Trust::Kept;
        self.repeat(group);
        Ok(())
    }

    /// Performs what is due: a repetition, a verification, an alarm, and the jobs for which the applier had no room.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        let (own, now_us) = (group.outbox.node, group.now_us());
        let membership = group.raft.membership();
        let is_member = |id| id == own || membership.contains(id);
        self.hashes.retain(is_member);
        self.digests.retain(is_member);
        self.verification.retain(is_member);
        if group.speaks_for_node() {
            *group.findings.versions.lock() = self.verification.versions();
        }

        let report = self.report(group);
        if now_us >= self.repeat_us || self.reported != Some(report) {
            self.repeat(group);
        }
        // A conflict with the leader's log has its own repair and alarm. If no majority decides it, the leader has a dispute too.
        if self.alarm_us.is_some_and(|us| now_us >= us) && !group.contradicts_leader() {
            self.alarm_us = Some(now_us + INTERVAL_MS * 1_000);
            group.findings.disagreement.notify_one();
            let values = self.digests.describe().or(self.hashes.describe());
            if let Some(values) = values.filter(|it| self.logged.as_ref() != Some(it)) {
                tracing::error!("{} is disputed: {values}", group.outbox.shard);
                self.logged = Some(values);
            }
        }
        self.record(group);
        let is_alone = membership.voters.len() == 1 && membership.learners.is_empty();
        let is_needed = !is_alone || self.recorded != Doubts::default();
        if is_needed && group.is_leader() && !group.applier.cannot_apply() {
            self.verification.propose_if_due(group);
        }
    }

    /// Forgets the values beyond this replica's state when a term begins. If a majority has lost entries, the new leader uses their
    /// indexes again, and the old values would outvote every replica.
    fn follow_term(&mut self, group: &RaftGroup) {
        let term = group.raft.term();
        if std::mem::replace(&mut self.term, term) != term {
            let applied = self.present.map_or(0, |state| state.index);
            self.hashes.forget_after(applied);
            self.digests.forget_after(applied);
        }
    }

    /// Records the present state of this replica.
    fn changed(&mut self, state: StateHash, now_us: u64) {
        self.present = Some(state).filter(|state| state.index > 0);
        self.repeat_us = now_us + INTERVAL_MS * 1_000;
    }

    fn report(&self, group: &RaftGroup) -> StateReport {
        let source = self.senders.first().filter(|_| self.senders.len() == 1);
        (self.verification).report(group, self.trust, source.copied().flatten())
    }

    fn repeat(&mut self, group: &RaftGroup) {
        if let Some(state) = self.present {
            self.changed(state, group.now_us());
            self.publish(group, state);
        }
    }

    /// Sends a hash of this replica to all members, and compares it.
    fn publish(&mut self, group: &RaftGroup, state: StateHash) {
        let report = self.report(group);
        self.reported = Some(report);
        (group.findings.verifying).set(group.outbox.shard, report.is_verifying);
        // A new replica knows no member before its snapshot, and the leader must not promote it unverified.
        let leader = group.raft.leader().filter(|_| !group.is_leader());
        for member in BTreeSet::from_iter(group.others().chain(leader)) {
            (group.outbox).send(member, PeerBody::StateHash(state, Some(report)));
        }
        self.compare(group, group.outbox.node, state, Some(report));
    }

    /// Stores the values of a member, and judges this replica by them.
    fn compare(
        &mut self,
        group: &RaftGroup,
        member: NodeId,
        state: StateHash,
        report: Option<StateReport>,
    ) {
        let (own, membership) = (group.outbox.node, group.raft.membership());
        let trust = report.map_or(Trust::Verified, |report| report.trust);
        let source = report.and_then(|report| report.source);
        let told = |value| ToldValue {
            value,
            trust,
            source,
        };
        self.hashes.note(member, state.index, told(state.hash));
        if let ComparisonResult::Wrong(right) = self.hashes.judge(own, state.index, membership) {
            self.outvote(group, state.index, "hash", right);
        }
        if let Some((index, digest)) = report.and_then(|it| Some((it.index, it.digest?))) {
            self.digests.note(member, index, told(digest));
            match self.digests.judge(own, index, membership) {
                ComparisonResult::Right => self.verify(group),
                ComparisonResult::Wrong(right) => self.outvote(group, index, "digest", right),
                ComparisonResult::Open | ComparisonResult::Disputed => {}
            }
        }
        self.show_dispute(group);
    }

    /// Records that a digest of this replica is the right one.
    fn verify(&mut self, group: &RaftGroup) {
        let is_decided = match self.trust {
            Trust::Verified => false,
            Trust::Unverified => true,
            // The choice of the operator is needed until a majority has the same state.
            Trust::Kept => [&self.hashes, &self.digests]
                .iter()
                .all(|it| it.is_confirmed(group.outbox.node, group.raft.membership())),
        };
        if is_decided {
            rare::probe("a state was verified");
            tracing::info!("{}: the state is verified", group.outbox.shard);
            self.trust = Trust::Verified;
        }
    }

    /// Has this replica repaired, because a value after an entry is not the right one.
    fn outvote(&mut self, group: &RaftGroup, index: Index, what: &str, right: u64) {
        // A conflict of logs has its own repair, which discards the log too.
        if self.trust == Trust::Kept || self.outvoted.is_some() || group.contradicts_leader() {
            return;
        }
        let shard = group.outbox.shard;
        self.outvoted = Some(Repair {
            cause: RepairCause::Outvoted,
            reason: FailureCause::Outvoted(shard).because(format!(
                "{shard}: this replica was outvoted: after entry {index} its state does not have the {what} {right:016x}"
            )),
        });
        self.record(group);
    }

    /// Tells the node whether the shard is disputed.
    fn show_dispute(&mut self, group: &RaftGroup) {
        let (shard, is_wrong) = (group.outbox.shard, self.outvoted.is_some());
        let is_disputed = self.hashes.is_disputed() || self.digests.is_disputed();
        group.findings.disputed.set(shard, is_disputed || is_wrong);
        match (is_disputed && !is_wrong, self.alarm_us) {
            (true, None) => {
                rare::probe("replicas differed without a majority");
                tracing::error!("{}", describe_dispute(shard));
                self.alarm_us = Some(group.now_us() + ALARM_AFTER_US);
            }
            (false, Some(_)) => {
                tracing::warn!("{shard}: it is decided which replicas are right");
                self.alarm_us = None;
            }
            _ => {}
        }
    }

    /// Has the applier record the findings in the data directory. If it has no room, the next tick tries again.
    fn record(&mut self, group: &RaftGroup) {
        if let Some(repair) = &self.outvoted {
            group.applier.offer(ApplierJob::Repair(repair.clone()));
            return;
        }
        let is_disputed = self.digests.is_disputed();
        if is_disputed != self.recorded.is_disputed
            && group.applier.offer(ApplierJob::MarkDisputed(is_disputed))
        {
            self.recorded.is_disputed = is_disputed;
        }
        if self.recorded.is_unverified
            && self.trust == Trust::Verified
            && (group.applier).offer(ApplierJob::MarkVerified(self.digests.last_right()))
        {
            self.recorded.is_unverified = false;
        }
    }
}
