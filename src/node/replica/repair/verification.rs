//! Verification: after a certain entry every replica computes a digest of its stored state, in the background.
//!
//! That entry is a no-op which does not begin its term. The leader appends one every hour, and whenever a member has missed the
//! last one: it has started, has installed a snapshot, or could not read its files. So any two members soon have digests of
//! the same entry. It also appends one if digests differ, and the voters have changed since. A later entry ends the scan for an earlier one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::report_unreadable;
use crate::{
    env::{rare, task::Sender},
    machine::{DigestScan, MachineError},
    node::{
        pace::ScanPace,
        replica::{group::RaftGroup, inputs::StageCompletion},
    },
    raft::{Entry, Payload},
    rpc::{StateReport, Trust},
    types::{Index, LogPosition, NodeId, ShardId},
};

/// The time from the end of a verification to the next one, if no member needs it earlier.
const PERIOD: Duration = Duration::from_secs(60 * 60);

/// The time after which a member that has sent no report is not considered any more, in microseconds.
const SILENCE_US: u64 = 3_000_000;

/// The time for which an unverified replica waits for slower ones, beyond that of its own scan, in microseconds.
const PATIENCE_US: u64 = 1_000_000;

/// The work between two pauses of a scan, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// Returns true if an entry that follows the position `before` begins a verification.
pub(crate) fn begins(entry: &Entry, before: LogPosition) -> bool {
    entry.payload == Payload::Noop && entry.at.term == before.term
}

/// Computes the digest of a state, and reports it to its replica.
pub(crate) async fn scan(
    shard: ShardId,
    mut scan: DigestScan,
    pace: ScanPace,
    done: Sender<StageCompletion>,
) {
    let index = scan.index();
    let result = digest(&mut scan, &pace).await;
    drop(scan);
    if let Err(error) = &result {
        report_unreadable(shard, "the state to be verified", error, &done).await;
    }
    let digest = result.ok();
    // A closed channel means that the node is stopping.
    let _ = done.send(StageCompletion::Scanned { index, digest }).await;
}

async fn digest(scan: &mut DigestScan, pace: &ScanPace) -> Result<u64, MachineError> {
    loop {
        let began_us = pace.clock.now_us();
        if let Some(digest) = scan.advance(PIECE_BYTES).await? {
            return Ok(digest);
        }
        pace.rest(began_us, PIECE_BYTES).await;
    }
}

/// The part of this replica in the last verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ScanState {
    /// It has no digest of its present state, and computes none.
    #[default]
    Missed,
    /// It has begun at this time, in microseconds.
    Running(u64),
    /// It has this digest.
    Done(u64),
}

/// The last message of a member.
struct MemberReport {
    heard_us: u64,
    /// The last entry that it had applied.
    applied: Index,
    /// `None` if its release does not verify.
    report: Option<StateReport>,
}

/// The progress of verifications, on this replica and on the others.
#[derive(Default)]
pub(super) struct Verification {
    /// The entry of the last verification, or of a later snapshot.
    index: Index,
    state: ScanState,
    members: BTreeMap<NodeId, MemberReport>,
    /// The time until which other replicas may need for the first verification of this state, in microseconds; `None` until
    /// its own scan has ended.
    slowest_us: Option<u64>,
    /// The times from which on the next one may begin, and has to begin.
    earliest_us: u64,
    latest_us: u64,
    /// The last entry for a verification that this replica has proposed.
    proposed: LogPosition,
    /// The voters at that time.
    voters: BTreeSet<NodeId>,
}

impl Verification {
    /// Records that the scan for an entry has begun. Its end may be known already.
    pub fn began(&mut self, index: Index, now_us: u64) {
        if index > self.index {
            self.index = index;
            self.state = ScanState::Running(now_us);
        }
    }

    /// Records the end of a scan, which has no digest after an error. False if it was not the last one.
    pub fn ended(&mut self, group: &RaftGroup, index: Index, digest: Option<u64>) -> bool {
        let now_us = group.now_us();
        self.began(index, now_us);
        let (ScanState::Running(began_us), true) = (self.state, index == self.index) else {
            return false;
        };
        self.state = digest.map_or(ScanState::Missed, ScanState::Done);
        let took_us = now_us - began_us;
        if digest.is_some() {
            let (shard, took_ms) = (group.outbox.shard, took_us / 1_000);
            tracing::info!("{shard}: computed the digest after entry {index}, in {took_ms} ms");
            (self.slowest_us).get_or_insert(now_us + took_us + PATIENCE_US);
        }
        // However often members start, a replica scans for at most half of the time.
        self.earliest_us = self.earliest_us.max(now_us + took_us);
        let least = Duration::from_millis(500);
        let period = rare::interval("the period of verifications", PERIOD, least);
        self.latest_us = now_us + period.as_micros() as u64;
        true
    }

    /// Records that a snapshot of an entry has replaced the state.
    pub fn installed(&mut self, index: Index) {
        self.index = index;
        self.state = ScanState::Missed;
        self.slowest_us = None;
    }

    /// Records the message of a member that has applied an entry.
    pub fn heard(
        &mut self,
        from: NodeId,
        applied: Index,
        report: Option<StateReport>,
        now_us: u64,
    ) {
        let member = MemberReport {
            heard_us: now_us,
            applied,
            report,
        };
        self.members.insert(from, member);
    }

    /// Forgets the reports of all but these members.
    pub fn retain(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.members.retain(|member, _| is_kept(*member));
    }

    /// Returns the report of this replica, whose state has this trust and source.
    pub fn report(&self, group: &RaftGroup, trust: Trust, source: Option<NodeId>) -> StateReport {
        StateReport {
            epoch: group.raft.epoch(),
            index: match self.state {
                ScanState::Missed => 0,
                _ => self.index,
            },
            digest: match self.state {
                ScanState::Done(digest) => Some(digest),
                _ => None,
            },
            trust,
            source,
            is_verifying: trust == Trust::Unverified && self.expects_result(group),
            supported_version: group.supported_version,
        }
    }

    /// Returns the newest cluster version that each member has reported; 0 for a release that reports none.
    pub fn versions(&self) -> BTreeMap<NodeId, u32> {
        let version = |member: &MemberReport| member.report.map_or(0, |it| it.supported_version);
        let members = self.members.iter();
        members.map(|(id, it)| (*id, version(it))).collect()
    }

    /// Returns another member that an operator has chosen to keep.
    pub fn kept_member(&self, now_us: u64) -> Option<NodeId> {
        let mut reports = self.recent_reports(now_us);
        reports.find_map(|(id, _, report)| (report.trust == Trust::Kept).then_some(id))
    }

    /// Begins a verification if one is due. For the leader.
    pub fn propose_if_due(&mut self, group: &mut RaftGroup) {
        let now_us = group.now_us();
        let is_pending =
            self.proposed.term == group.raft.term() && self.proposed.index > group.applied();
        let is_due = match self.state {
            _ if is_pending || now_us < self.earliest_us => false,
            ScanState::Missed => true,
            ScanState::Running(_) => false,
            ScanState::Done(digest) => {
                // The replicas may have judged by different majorities, so that only some of them know of a dispute.
                let is_unsettled = self.voters != group.raft.membership().voters
                    && self.differs_on_a_member(digest, now_us);
                now_us >= self.latest_us || self.is_missed_by_a_member(now_us) || is_unsettled
            }
        };
        if is_due && let Ok(at) = group.raft.propose_noop() {
            self.proposed = at;
            self.voters.clone_from(&group.raft.membership().voters);
            self.earliest_us = now_us + group.limits.election_timeout().as_micros() as u64;
        }
    }

    /// Returns true unless the others have had their time, or the release of the leader begins no verification.
    fn expects_result(&self, group: &RaftGroup) -> bool {
        let leader = group.raft.leader().and_then(|id| self.members.get(&id));
        match self.slowest_us {
            Some(us) => group.now_us() < us,
            None => leader.is_none_or(|leader| leader.report.is_some()),
        }
    }

    fn is_missed_by_a_member(&self, now_us: u64) -> bool {
        let mut reports = self.recent_reports(now_us);
        reports.any(|(_, applied, report)| report.index < self.index && self.index <= applied)
    }

    fn differs_on_a_member(&self, digest: u64, now_us: u64) -> bool {
        let mut reports = self.recent_reports(now_us);
        reports.any(|(.., it)| it.index == self.index && it.digest.is_some_and(|it| it != digest))
    }

    fn recent_reports(&self, now_us: u64) -> impl Iterator<Item = (NodeId, Index, StateReport)> {
        let members = self.members.iter();
        let recent = members.filter(move |(_, it)| now_us < it.heard_us + SILENCE_US);
        recent.filter_map(|(id, it)| Some((*id, it.applied, it.report?)))
    }
}
