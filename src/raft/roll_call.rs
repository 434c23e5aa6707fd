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
//! The question is a pre-vote request, whose answer shows the term. A voter with a more recent log also sends a
//! *report*: a pre-vote request for the term of its own last entry, in which no election can follow. Releases that know no
//! reports take it for a late request, so the roll call needs no new cluster version.
//!
//! Committed entries are still lost if no replica that has them answers in time.

use std::collections::{BTreeMap, BTreeSet};

use super::shared::SharedState;
use super::{Body, Message};
use crate::types::{LogPosition, NodeId, Term};

/// The state of a roll call. The default is that of a replica which neither asks nor reports.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    /// The number of ticks for which an answer is awaited.
    patience: u64,
    /// The number of ticks since the start.
    ticks: u64,
    /// The voters that have not answered; `None` after the wait.
    unanswered: Option<BTreeSet<NodeId>>,
    /// The highest term at the end of the wait.
    term: Term,
    /// The logs that are more recent than this replica's, by their holders.
    reports: BTreeMap<NodeId, LogReport>,
}

/// The log of another voter.
#[derive(Debug)]
struct LogReport {
    /// Its oldest reported end. Later entries cannot have been acknowledged by an earlier process of this replica.
    last: LogPosition,
    /// The tick of the last report.
    tick: u64,
}

impl RollCall {
    /// Returns whether the replica waits for answers.
    pub fn is_waiting(&self) -> bool {
        self.unanswered.is_some()
    }

    /// Returns whether a voter that still answers has reported a log that is more recent than one ending at `last`.
    pub fn outdates(&self, last: LogPosition) -> bool {
        let mut reports = self.reports.values();
        reports.any(|report| report.last > last && self.ticks < report.tick + self.patience)
    }

    /// Returns whether the replica may support a candidate for `term` whose log ends at `last`.
    pub fn permits(&self, term: Term, last: LogPosition) -> bool {
        !self.is_waiting() && term > self.term && !self.outdates(last)
    }

    /// Records an answer or a report. Returns whether the replica is to handle the message.
    pub fn receive(&mut self, message: &Message) -> bool {
        match message.body {
            Body::PreVote { last } if self.patience > 0 && message.term == last.term => {
                let tick = self.ticks;
                if let Some(report) = self.reports.get_mut(&message.from) {
                    (report.last, report.tick) = (report.last.min(last), tick);
                } else if tick < self.patience && self.reports.len() < super::MEMBERS_MAX {
                    // The answer may have overtaken the report, and ended the wait.
                    self.reports.insert(message.from, LogReport { last, tick });
                }
                false
            }
            Body::PreVote { .. } => true,
            Body::PreVoteReply { .. } => {
                if let Some(unanswered) = &mut self.unanswered {
                    unanswered.remove(&message.from);
                }
                true
            }
            _ => !self.is_waiting(),
        }
    }
}

impl SharedState {
    /// Begins a roll call that waits for at most `patience` ticks.
    pub fn begin_roll_call(&mut self, patience: u64) {
        let mut others: BTreeSet<NodeId> = self.membership().electors().collect();
        others.remove(&self.id());
        self.roll_call = RollCall {
            patience,
            unanswered: Some(others).filter(|others| !others.is_empty()),
            ..RollCall::default()
        };
        self.ask_voters();
    }

    /// Advances the roll call by one tick. The wait ends here and not with the last answer, whose term is then known.
    pub fn tick_roll_call(&mut self) {
        let call = &mut self.roll_call;
        let last = self.log.last();
        call.ticks += 1;
        call.reports.retain(|_, report| report.last > last);
        let is_late = call.ticks >= call.patience;
        let has_ended = |unanswered: &mut BTreeSet<NodeId>| is_late || unanswered.is_empty();
        if call.unanswered.take_if(has_ended).is_some() {
            call.term = self.term;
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
        let asked = call.unanswered.iter().flatten().chain(call.reports.keys());
        for to in BTreeSet::from_iter(asked.copied()) {
            self.send_in(self.term + 1, to, Body::PreVote { last });
        }
    }

    /// Reports this log to a replica whose log ends at `other`, if it is more recent and this replica could lead.
    pub fn report_log(&mut self, to: NodeId, other: LogPosition) {
        let last = self.log.last();
        if self.roll_call.patience > 0 && last > other && self.is_eligible() {
            self.send_in(last.term, to, Body::PreVote { last });
        }
    }
}
