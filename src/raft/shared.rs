//! The state that a replica has in every role.

use std::collections::BTreeSet;

use super::election_timeout::{ElectionTimeout, TICK_PARTS};
use super::log::RaftLog;
use super::persist::PersistedLog;
use super::role::Transition;
use super::roll_call::RollCall;
use super::stall::Stalls;
use super::{
    Base, Body, Entry, HardState, LogConflict, Loss, LossFinding, Membership, Message, Notice,
    PRIORITY_MAX, RaftConfig, Ready, Restored,
};
use super::{census::Census, lease::SEND_TIMES_MAX, reads::READS_MAX};
use crate::rng::Rng;
use crate::types::{Index, LogPosition, NodeId, Term};

/// The state that outlives a role.
#[derive(Debug)]
pub(super) struct SharedState {
    pub config: RaftConfig,
    pub rng: Rng,
    /// The latest term seen.
    pub term: Term,
    /// The candidate that received this replica's vote in that term.
    pub vote: Option<NodeId>,
    pub log: RaftLog,
    pub disk: PersistedLog,
    /// The commit index. Everything up to it is in the log of every future leader.
    pub commit: Index,
    /// The largest number of reads that wait, and of requests for their indexes.
    pub reads_max: usize,
    /// The largest number of heartbeats whose send times a leader keeps.
    pub send_times_max: usize,
    /// The last index that was passed to the state machine.
    pub applying: Index,
    /// The last index that the state machine has applied.
    pub applied: Index,
    /// The number of this process's recovery requests, if the log may lack entries that it acknowledged.
    pub recovering: Option<u64>,
    /// True if an earlier process has begun the log.
    pub is_reopened: bool,
    /// The extent of that loss.
    pub loss: Loss,
    /// The reports of the other voters, while this replica has lost entries and has no leader.
    pub census: Census,
    /// What the other voters have answered since the start.
    pub roll_call: RollCall,
    /// A committed entry that another replica contradicts.
    pub conflict: Option<LogConflict>,
    /// The ticks since this replica first contradicted a leader; `None` if it has followed one since.
    pub contradiction_ticks: Option<u64>,
    /// The evidence of lost writes that the node has not taken yet.
    pub finding: Option<LossFinding>,
    /// The occasions on which this replica has led without progress.
    pub stalls: Stalls,
    /// True if it checks its links as a leader.
    pub checks_links: bool,
    /// The ticks since this replica last had a leader.
    pub leaderless_ticks: u64,
    /// The ticks since the role began, a message from the leader arrived, or a vote was granted.
    pub elapsed: u32,
    /// This replica's clock in microseconds, as last reported.
    pub now_us: u64,
    /// The wall clock in milliseconds since 1970, as last reported; 0 if there is none.
    pub wall_ms: u64,
    /// The time on the first of these clocks until which this replica votes for no candidate, because of a lease promise.
    pub promised_until_us: u64,
    /// The number of reads that were served by a lease.
    pub lease_reads: u64,
    /// The number of messages that were ignored because of an implausible term.
    pub implausible_terms: u64,
    /// The shortest election timeout at present.
    pub election_timeout: ElectionTimeout,
    /// The random election timeout in [`TICK_PARTS`], as drawn for the configured one.
    timeout: u64,
    /// Another replica asked for a pre-vote and cannot be elected, because its log is older than this one.
    pub is_needed: bool,
    /// The learners that are not promoted yet, although they may have caught up.
    pub held_learners: BTreeSet<NodeId>,
    /// The learners that are not promoted before their state is verified.
    pub unverified_learners: BTreeSet<NodeId>,
    /// The standby that is promoted once it has caught up.
    pub called_standby: Option<NodeId>,
    /// The standbys that the next output leaves out.
    pub held_standbys: Vec<NodeId>,
    /// True while no other voter may be replaced by a learner.
    pub keeps_voters: bool,
    /// The output for the next `ready`.
    pub out: Ready,
    /// The notices to send.
    pub notices: Vec<Notice>,
}

impl SharedState {
    /// Creates the state of a replica that has just started.
    pub fn new(config: RaftConfig, restored: Restored, mut rng: Rng, now_us: u64) -> Self {
        config.assert_sound();
        let Restored {
            hard_state,
            base,
            entries,
            applied,
            damaged,
        } = restored;
        let log = RaftLog::new(base, entries);
        let applied = applied.max(log.base().index);
        assert!(
            applied <= log.last().index,
            "index {applied} is applied but not in the log"
        );
        let mut shared = SharedState {
            reads_max: READS_MAX,
            send_times_max: SEND_TIMES_MAX,
            disk: PersistedLog::new(hard_state, &log),
            term: hard_state.term,
            vote: hard_state.vote,
            commit: applied,
            applying: applied,
            applied,
            recovering: damaged.then(|| rng.next_u64()),
            loss: if damaged {
                Loss::Unknown
            } else {
                Loss::Nothing
            },
            census: Census::default(),
            roll_call: RollCall::default(),
            is_reopened: false,
            conflict: None,
            contradiction_ticks: None,
            finding: None,
            stalls: Stalls::default(),
            checks_links: false,
            leaderless_ticks: 0,
            elapsed: 0,
            now_us,
            wall_ms: 0,
            promised_until_us: 0,
            lease_reads: 0,
            implausible_terms: 0,
            election_timeout: ElectionTimeout::new(config.election_ticks),
            timeout: 0,
            is_needed: false,
            held_learners: BTreeSet::new(),
            unverified_learners: BTreeSet::new(),
            called_standby: None,
            held_standbys: Vec::new(),
            keeps_voters: false,
            out: Ready::default(),
            notices: Vec::new(),
            config,
            rng,
            log,
        };
        // A snapshot of a later term may have become durable before that term did.
        shared.enter_term(hard_state.term.max(shared.log.last().term));
        shared.restart_timer();
        if hard_state.term > 0 {
            // It may have given a promise just before it stopped.
            shared.promised_until_us = now_us.saturating_add(shared.config.promise_us);
        }
        shared
    }

    /// Takes over a clock reading. An earlier time than the last one is ignored.
    pub fn update_clock(&mut self, now_us: u64) {
        self.now_us = self.now_us.max(now_us);
    }

    /// Promises to vote for no other candidate for a while, and returns its duration in microseconds. Returns
    /// 0 as long as the term is not durable: a replica that knows of no term would not keep the promise after
    /// a crash.
    pub fn promise_lease(&mut self) -> u64 {
        if !self.is_hard_state_durable() {
            return 0;
        }
        let promise_us = self.config.promise_us;
        let until_us = self.now_us.saturating_add(promise_us);
        self.promised_until_us = self.promised_until_us.max(until_us);
        promise_us
    }

    /// Returns whether a lease promise is in force.
    pub fn is_bound_by_lease(&self) -> bool {
        self.now_us < self.promised_until_us
    }

    /// Returns this replica's id.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// Returns the membership in force.
    pub fn membership(&self) -> &Membership {
        self.log.membership()
    }

    /// Returns whether this replica's vote counts, as far as it knows.
    pub fn is_voter(&self) -> bool {
        self.membership().is_voter(self.id())
    }

    /// Returns whether this replica may be needed as a candidate: it is a voter, or was one before a change
    /// that it does not know to be committed (thesis §4.2.2). In the latter case it may have the only log
    /// that is up to date enough for the present voters; its own vote does not count.
    pub fn is_eligible(&self) -> bool {
        let mut memberships = self.log.memberships_since(self.commit);
        let needed = memberships.any(|membership| membership.is_voter(self.id()));
        let last = self.log.last();
        let is_fit = !self.is_outvoted() && !self.stalls.is_pausing();
        needed && is_fit && self.covers_loss(last) && !self.roll_call.outdates(last)
    }

    /// Returns whether this replica is eligible, and its roll call has ended.
    pub fn may_campaign(&self) -> bool {
        self.is_eligible() && !self.roll_call.is_waiting()
    }

    /// Returns the position of the last durable entry.
    pub fn durable_end(&self) -> LogPosition {
        let index = self.disk.durable();
        let term = self.log.term_at(index);
        term.map_or(self.log.base(), |term| LogPosition { term, index })
    }

    /// Ends a recovery: the log has everything that it ever acknowledged, so this replica may vote again.
    pub fn end_recovery(&mut self) {
        self.recovering = None;
        self.loss = Loss::Nothing;
        self.census = Census::default();
        self.disk.set_damaged(false);
    }

    /// Begins a recovery because the log lacks entries that this replica acknowledged, which the disk did not
    /// report. It does not vote until it has them again.
    pub fn begin_recovery(&mut self) {
        if self.recovering.is_none() {
            self.recovering = Some(self.rng.next_u64());
            self.loss = Loss::Unknown;
            self.disk.set_damaged(true);
        }
    }

    /// Returns whether the membership in force is committed.
    pub fn is_membership_committed(&self) -> bool {
        self.commit >= self.log.membership_index()
    }

    /// Returns the transition of a leader that gives up its leadership within its term.
    pub fn step_down(&self) -> Transition {
        let (term, leader) = (self.term, None);
        Transition::Follow { term, leader }
    }

    /// Returns the term and vote that should be durable.
    pub fn hard_state(&self) -> HardState {
        HardState {
            term: self.term,
            vote: self.vote,
        }
    }

    /// Returns whether the term and vote are durable. Only then may this replica make a promise in the term.
    pub fn is_hard_state_durable(&self) -> bool {
        self.disk.hard_state() == self.hard_state()
    }

    /// Enters `term`. No vote is given yet in a new one. Panics if `term` is an earlier one.
    pub fn enter_term(&mut self, term: Term) {
        assert!(term >= self.term, "from term {} to {term}", self.term);
        if term > self.term {
            self.term = term;
            self.vote = None;
            // The next leader may have the entry.
            self.conflict.take_if(|conflict| !conflict.is_outvoted);
        }
    }

    /// Restarts the election timer with a random timeout, since equal timeouts could split every vote (§5.2).
    /// The timeout is longer for a lower priority, but bounded.
    pub fn restart_timer(&mut self) {
        let ticks = u64::from(self.config.election_ticks);
        let steps_down = u64::from(PRIORITY_MAX - self.config.priority);
        self.elapsed = 0;
        self.is_needed = false;
        let shortest = ticks + steps_down * ticks / 2;
        self.timeout = shortest * TICK_PARTS + self.rng.below(ticks * TICK_PARTS);
    }

    /// Returns whether this replica has waited for an election timeout. If it is needed, the configured one counts:
    /// no other election is in progress that slow disks could delay.
    pub fn is_timed_out(&self) -> bool {
        let timeout = match self.is_needed {
            true => self.timeout,
            false => self.election_timeout.extend(self.timeout),
        };
        u64::from(self.elapsed) >= timeout / TICK_PARTS
    }

    /// Sends a message in the present term.
    pub fn send(&mut self, to: NodeId, body: Body) {
        self.send_in(self.term, to, body);
    }

    /// Sends a message with this term.
    pub fn send_in(&mut self, term: Term, to: NodeId, body: Body) {
        let from = self.id();
        self.out.send.push(Message {
            from,
            to,
            term,
            body,
        });
    }

    /// Sends a message to all other voters.
    pub fn broadcast_in(&mut self, term: Term, body: &Body) {
        let own = self.id();
        let others: Vec<NodeId> = self.membership().electors().collect();
        for to in others.into_iter().filter(|to| *to != own) {
            self.send_in(term, to, body.clone());
        }
    }

    /// Advances the commit index to `index`. Panics if the log does not reach there.
    pub fn commit_to(&mut self, index: Index) {
        assert!(index <= self.log.last().index, "commit beyond the log");
        self.commit = self.commit.max(index);
    }

    /// Makes the log match a leader's (§5.3). The entries follow one that is in the log. Conflicting entries
    /// are replaced, matching ones stay. Returns `false` and changes nothing if an entry up to `verified`
    /// would have to change, which no correct leader requests.
    pub fn merge(&mut self, entries: Vec<Entry>, verified: Index) -> bool {
        let Some(new) = entries.iter().position(|entry| !self.log.has(entry.at)) else {
            return true;
        };
        let from = entries[new].at.index;
        if from <= self.log.last().index {
            if from <= verified {
                return false;
            }
            self.log.truncate(from);
            self.disk.overwritten(from);
        }
        for entry in entries.into_iter().skip(new) {
            self.log.append(entry);
        }
        true
    }

    /// Returns the next committed entries for the state machine. Only entries that are durable here are
    /// returned. Otherwise the state machine could become durable at an index that this replica's log has not
    /// reached, which only a standby may risk.
    pub fn next_applicable(&mut self, bytes_max: usize) -> Vec<Entry> {
        let end = match self.is_standby() {
            true => self.commit,
            false => self.commit.min(self.disk.durable()),
        };
        if bytes_max == 0 || self.applying >= end || self.is_outvoted() {
            return Vec::new();
        }
        let entries = self.log.slice(self.applying + 1, end, bytes_max);
        self.applying += entries.len() as u64;
        entries
    }

    /// Records a snapshot of `base` that the state machine has installed. Returns `false` if `base` was
    /// applied already, or contradicts a committed entry.
    pub fn install(&mut self, base: Base) -> bool {
        let at = base.at;
        if at.index <= self.applied {
            return false;
        }
        let kept = self.log.has(at);
        if kept {
            self.log.rebase(base.clone());
        } else if let Some(other) = self.contradicted(at, &[]) {
            // A snapshot contains committed entries only.
            self.report_conflict(LogConflict {
                at: other,
                peer: None,
                is_outvoted: true,
            });
            (self.applying, self.applied) = (self.applying.max(at.index), at.index);
            return false;
        } else {
            self.log = RaftLog::new(base.clone(), Vec::new());
        }
        self.disk.installed(base, kept);
        self.commit = self.commit.max(at.index);
        self.applying = self.applying.max(at.index);
        self.applied = at.index;
        true
    }
}
