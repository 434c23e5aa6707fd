//! The roll call: the questions of a started replica to the other voters.
//!
//! A replica cannot tell whether its directory was replaced by an earlier copy. Then it has forgotten votes and
//! acknowledgements, and could help to elect a leader that lacks committed entries. So it first asks all voters for
//! their terms and logs. Until they have answered, or its patience has ended, it takes part in nothing. Afterwards:
//!
//! * It votes only in terms above the highest one reported, because it may have voted in the others.
//! * It supports no candidate, itself included, with an older log than a reported one, as long as the holder of that
//!   log keeps answering. The holder campaigns, since it has refused a pre-vote (`election.rs`).
//!
//! The question is a pre-vote request, whose answer shows the term. A voter that grants it has no more recent log. One that
//! refuses also sends a *report*: a pre-vote request for the term of its own last entry, in which no election can follow. It has
//! answered when both have arrived. Releases that know no reports take one for a late request, so the roll call needs no new cluster
//! version; beside them it lasts its whole patience.
//!
//! Committed entries are still lost if no replica that has them answers in time. So a replica that has missed an answer, or
//! passes a reported log over, leaps to a random term first (`leap.rs`).

use std::collections::{BTreeMap, BTreeSet};

use super::shared::SharedState;
use super::{Body, Message};
use crate::types::{LogPosition, NodeId, Term};

/// The report of a voter that has nothing to report: no message can carry term 0, and the first entry holds no write.
const NO_LOG: LogPosition = LogPosition { term: 1, index: 1 };

/// The time after the start for which the pre-vote requests of a candidate count as reports, in percent of the patience. A peer
/// rejects a restarted member for up to three seconds (`cluster/processes.rs`), and the member then connects within half a second.
/// Any longer would only delay the election beside a candidate that receives nothing.
const UNASKED_PERCENT: u64 = 350;

/// The state of a roll call. The default is that of a replica which neither asks nor reports.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    /// The number of ticks for which an answer is awaited.
    patience: u64,
    /// The number of ticks since the start.
    ticks: u64,
    /// The voters that have not answered; `None` after the wait.
    unanswered: Option<BTreeMap<NodeId, PartialAnswer>>,
    /// The number of ticks that the wait lasts at least.
    ticks_min: u64,
    /// True if a voter had not answered by the end of the wait.
    is_incomplete: bool,
    /// True once the replica has followed a leader, or has leapt.
    is_settled: bool,
    /// The highest term at the end of the wait.
    term: Term,
    /// The logs that are more recent than this replica's, by their holders.
    reports: BTreeMap<NodeId, LogReport>,
}

/// The parts of a voter's answer that have arrived. Either message may be lost.
#[derive(Debug, Default)]
struct PartialAnswer {
    has_term: bool,
    has_log: bool,
}

/// The log of another voter.
#[derive(Debug)]
struct LogReport {
    /// Its oldest reported end. Later entries cannot have been acknowledged by an earlier process of this replica.
    last: LogPosition,
    /// The tick at which the holder counts as silent.
    expiry: u64,
}

impl LogReport {
    /// Returns whether this log is more recent than one that ends at `last`.
    fn is_ahead_of(&self, last: LogPosition) -> bool {
        self.last > last.max(NO_LOG)
    }
}

impl RollCall {
    /// Returns whether the replica waits for answers.
    pub fn is_waiting(&self) -> bool {
        self.unanswered.is_some()
    }

    /// Returns whether a voter that still answers has reported a log that is more recent than one ending at `last`.
    pub fn outdates(&self, last: LogPosition) -> bool {
        let mut reports = self.reports.values();
        reports.any(|report| report.is_ahead_of(last) && self.ticks < report.expiry)
    }

    /// Returns whether the replica may support a candidate for `term` whose log ends at `last`.
    pub fn permits(&self, term: Term, last: LogPosition) -> bool {
        !self.is_waiting() && term > self.term && !self.outdates(last)
    }

    /// Returns whether a leader whose log ends at `last` might lack entries that the replica has forgotten.
    pub fn needs_leap(&self, last: LogPosition) -> bool {
        let is_passed_over = self.reports.values().any(|it| it.is_ahead_of(last));
        !self.is_settled && (self.is_incomplete || is_passed_over)
    }

    /// Records that the replica is in a term that it cannot have forgotten.
    pub fn settle(&mut self) {
        self.is_settled = true;
    }

    /// Records an answer or a report. Returns whether the replica is to handle the message.
    pub fn receive(&mut self, message: &Message) -> bool {
        let from = message.from;
        let expiry = self.ticks + self.patience;
        match message.body {
            Body::PreVote { last } if self.patience > 0 && message.term == last.term => {
                self.record_log(from, LogReport { last, expiry });
                self.record_answer(from, |awaited| awaited.has_log = true);
                false
            }
            Body::PreVote { last } => {
                // A holder whose messages arrive may not receive the questions yet.
                let expiry = expiry.min(self.patience * UNASKED_PERCENT / 100);
                self.record_log(from, LogReport { last, expiry });
                true
            }
            Body::PreVoteReply { granted } => {
                self.record_answer(from, |awaited| {
                    awaited.has_term = true;
                    awaited.has_log |= granted;
                });
                true
            }
            _ => !self.is_waiting(),
        }
    }

    fn record_log(&mut self, holder: NodeId, report: LogReport) {
        if let Some(known) = self.reports.get_mut(&holder) {
            known.last = known.last.min(report.last);
            known.expiry = known.expiry.max(report.expiry);
        } else if self.ticks < self.patience && self.reports.len() < super::MEMBERS_MAX {
            self.reports.insert(holder, report);
        }
    }

    fn record_answer(&mut self, voter: NodeId, record: impl FnOnce(&mut PartialAnswer)) {
        if let Some(unanswered) = &mut self.unanswered
            && let Some(answer) = unanswered.get_mut(&voter)
        {
            record(answer);
            if answer.has_term && answer.has_log {
                unanswered.remove(&voter);
            }
        }
    }
}

impl SharedState {
    /// Begins a roll call that waits for at most `patience` ticks.
    pub fn begin_roll_call(&mut self, patience: u64) {
        let others = self
            .membership()
            .electors()
            .filter(|voter| *voter != self.id());
        let others = BTreeMap::from_iter(others.map(|voter| (voter, PartialAnswer::default())));
        self.roll_call = RollCall {
            patience,
            unanswered: Some(others).filter(|others| !others.is_empty()),
            ..RollCall::default()
        };
        self.ask_voters();
    }

    /// Has the only voter of a group in term 0 wait for so many ticks.
    pub fn delay_first_election(&mut self, ticks: u64) {
        if self.term == 0 && self.membership().electors().eq([self.id()]) {
            self.roll_call.unanswered = Some(BTreeMap::new());
            self.roll_call.ticks_min = ticks;
        }
    }

    /// Advances the roll call by one tick. The wait ends here and not with the last answer, whose term is then known.
    pub fn tick_roll_call(&mut self) {
        let call = &mut self.roll_call;
        let last = self.log.last();
        call.ticks += 1;
        call.reports.retain(|_, report| report.is_ahead_of(last));
        let is_late = call.ticks >= call.patience;
        let may_end = call.ticks >= call.ticks_min;
        let has_ended = |silent: &mut BTreeMap<_, _>| is_late || may_end && silent.is_empty();
        if let Some(silent) = call.unanswered.take_if(has_ended) {
            call.term = self.term;
            // At its first start, a replica of a new cluster has nothing to forget.
            call.is_incomplete = !silent.is_empty() && (self.term > 0 || self.is_reopened);
        }
        if call
            .ticks
            .is_multiple_of(self.config.heartbeat_ticks.into())
        {
            self.ask_voters();
        }
    }

    /// Asks the voters that have not answered, and those whose logs are ahead.
    fn ask_voters(&mut self) {
        let call = &self.roll_call;
        let last = self.log.last();
        let asked = call
            .unanswered
            .iter()
            .flat_map(BTreeMap::keys)
            .chain(call.reports.keys());
        for to in BTreeSet::from_iter(asked.copied()) {
            self.send_in(self.term + 1, to, Body::PreVote { last });
        }
    }

    /// Reports this log to a replica that is refused a pre-vote, if this replica could lead.
    pub fn report_log(&mut self, to: NodeId) {
        let own = Some(self.log.last()).filter(|_| self.is_eligible());
        let last = own.unwrap_or_default().max(NO_LOG);
        if self.roll_call.patience > 0 {
            self.send_in(last.term, to, Body::PreVote { last });
        }
    }
}
