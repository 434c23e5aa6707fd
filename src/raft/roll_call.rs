//! The roll call: the questions of a started replica to the other voters.
//!
//! A replica cannot tell whether its directory was replaced by an earlier copy. Then it has forgotten votes and
//! acknowledgements, and could help to elect a leader that lacks committed entries. So it first asks all voters for
//! their terms and logs. Until they have answered, or its patience has ended, it takes part in nothing. Afterwards:
//!
//! * It votes only in terms above the highest one reported, because it may have voted in the others.
//! * It supports no candidate, itself included, with an older log than a reported one, as long as the holder of that
//!   log keeps answering. The holder campaigns, since it has refused a pre-vote (`election.rs`). If it does not manage to
//!   lead, its entries are copied (`fetch.rs`). A report has only durable entries, since a full disk may never store the others.
//!
//! The question is a pre-vote request, whose answer shows the term. A voter that grants it has no more recent log. One that
//! refuses also sends a *report*: a pre-vote request for the term of its own last entry, in which no election can follow. It has
//! answered when both have arrived. Releases that know no reports take one for a late request, so the roll call needs no new cluster
//! version; beside them it lasts its whole patience.
//!
//! Committed entries are still lost if no replica that has them answers in time. So a replica that has missed an answer, or
//! passes a reported log over, leaps to a distant term first (`leap.rs`).
//!
//! A sole voter asks its learners. It may also have forgotten voters, whom it cannot ask. So it waits its whole patience for them
//! to call (`forgotten.rs`), and leaps.

use std::collections::{BTreeMap, BTreeSet};

use super::shared::SharedState;
use super::{Body, Message, Raft};
use crate::types::{LogPosition, NodeId, Term};

/// The report of a voter that has nothing to report: no message can carry term 0, and the first entry holds no write.
pub(super) const NO_LOG: LogPosition = LogPosition { term: 1, index: 1 };

/// The time after the start for which the pre-vote requests of a candidate count as reports, in percent of the patience. A peer
/// rejects a restarted member for up to three seconds (`cluster/processes.rs`), and the member then connects within half a second.
/// Any longer would only delay the election beside a candidate that receives nothing.
const UNASKED_PERCENT: u64 = 350;

/// The number of questions within the patience, while the replica has a leader. They only keep the reports from expiring. Each
/// has three answers, which a slow leader sends all at once, ahead of its entries.
const QUESTIONS_BESIDE_LEADER: u64 = 4;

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
    /// True if a voter had not answered by the end of the wait, or a history may be lost.
    is_incomplete: bool,
    /// True once the replica has followed a leader, or has leapt.
    is_settled: bool,
    /// The highest term at the end of the wait.
    term: Term,
    /// The logs that are more recent than this replica's, by their holders.
    reports: BTreeMap<NodeId, LogReport>,
    /// The ends of all logs that were reported lately, also after the roll call.
    pub recent: BTreeMap<NodeId, LogPosition>,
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
    /// Returns whether the replica has had a roll call. Only then it answers those of others, and sends notices.
    pub fn is_enabled(&self) -> bool {
        self.patience > 0
    }

    /// Returns the number of ticks for which an answer is awaited.
    pub fn patience(&self) -> u64 {
        self.patience
    }

    /// Returns whether the replica waits for answers.
    pub fn is_waiting(&self) -> bool {
        self.unanswered.is_some()
    }

    /// Returns the replica with the most recent reported log, among those that still answer and are ahead of `last`.
    pub fn holder(&self, last: LogPosition) -> Option<NodeId> {
        let reports = self.reports.iter();
        let ahead = reports.filter(|(_, it)| it.is_ahead_of(last) && self.ticks < it.expiry);
        ahead.max_by_key(|(_, it)| it.last).map(|(id, _)| *id)
    }

    /// Returns whether a replica that still answers has reported a log that is more recent than one ending at `last`.
    pub fn outdates(&self, last: LogPosition) -> bool {
        self.holder(last).is_some()
    }

    /// Stops deferring to a holder. Returns `false` if the replica did not.
    pub fn pass_over(&mut self, holder: NodeId) -> bool {
        let has_deferred = self.reports.remove(&holder).is_some();
        self.is_incomplete |= has_deferred;
        has_deferred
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
            Body::PreVote { last } if self.is_enabled() && message.term == last.term => {
                self.record_log(from, LogReport { last, expiry });
                self.record_answer(from, |awaited| awaited.has_log = true);
                if self.recent.len() < super::MEMBERS_MAX {
                    self.recent.insert(from, last);
                }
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

#[doc(hidden)]
impl Raft {
    /// Has a replica that was just created ask the other voters for their terms and logs, because its durable state may be an
    /// earlier copy. It takes part in nothing until all have answered, or `patience` ticks have passed.
    pub fn call_roll(&mut self, patience: u64) {
        let shared = &mut self.shared;
        let mut asked = match shared.is_only_voter() {
            true => shared.membership().members(),
            false => shared.membership().electors().collect(),
        };
        asked.remove(&shared.id());
        let others = BTreeMap::from_iter(asked.into_iter().map(|id| (id, Default::default())));
        shared.roll_call = RollCall {
            patience,
            unanswered: Some(others).filter(|others| !others.is_empty()),
            ..RollCall::default()
        };
        shared.ask_voters();
    }

    /// Keeps the election timer from running during the roll call. To be called once in every tick.
    pub fn hold_timer(&mut self) {
        if self.shared.roll_call.is_waiting() {
            self.shared.restart_timer();
        }
    }

    /// Has the replica leap before it supports a candidate, because another cluster may have continued the same log.
    pub fn suspect_lost_history(&mut self) {
        self.shared.roll_call.is_incomplete = true;
    }

    /// Has a sole voter wait for the whole patience of its roll call, so that the voters of a larger group can call it.
    pub fn await_forgotten_voters(&mut self) {
        if self.shared.is_only_voter() {
            let call = &mut self.shared.roll_call;
            call.unanswered.get_or_insert_default();
            call.ticks_min = call.patience;
        }
    }
}

impl SharedState {
    /// Advances the roll call by one tick. The wait ends here and not with the last answer, whose term is then known.
    pub fn tick_roll_call(&mut self) {
        let is_alone = self.is_only_voter();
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
            let has_past = self.term > 0 || self.is_reopened;
            call.is_incomplete |= has_past && (is_alone || !silent.is_empty());
        }
        let heartbeat = u64::from(self.config.heartbeat_ticks);
        let interval = if call.is_waiting() || self.leaderless_ticks > 0 {
            heartbeat
        } else {
            heartbeat.max(call.patience / QUESTIONS_BESIDE_LEADER)
        };
        if call.ticks.is_multiple_of(interval) {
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

    /// Reports this log to a replica that is refused a pre-vote, if this replica could lead, or the other is the only voter.
    pub fn report_log(&mut self, to: NodeId) {
        let is_needed = self.is_eligible() || self.membership().electors().eq([to]);
        let own = is_needed.then(|| self.durable_end());
        let last = own.unwrap_or_default().max(NO_LOG);
        if self.roll_call.is_enabled() {
            self.send_in(last.term, to, Body::PreVote { last });
        }
    }
}
