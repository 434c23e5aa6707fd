//! The census: the election of a leader although too few voters have intact logs.
//!
//! A replica that has lost entries must not vote for a candidate that lacks them. If it does not know where its log ended, or no
//! log reaches that far, it could vote for nobody. So while it has no leader it asks all voters for their reports. Once every one
//! has answered, it knows the most recent log that is left. That log has every committed entry that any voter still has, so the
//! replica may vote for its holder, or campaign if it is the holder itself.
//!
//! A committed entry was on a quorum. So it can be missing only if the voters whose losses that log does not cover are a quorum.
//! Each of them then has its node keep its files and raise the alarm. None votes before all have done so, since a leader would
//! restore their logs, and the damaged files would be deleted.
//!
//! A report counts only if it answers an inquiry from after the loss, and comes from a replica without a leader. The voters are
//! those of the most recent log. A replica that finds itself the only one may have forgotten the others, and waits for them.

use std::collections::BTreeMap;

use super::shared::SharedState;
use super::{Loss, LossFinding, MEMBERS_MAX, Membership, Raft, ReplicaReport};
use crate::types::{LogPosition, NodeId};

/// The number of election timeouts without a leader after which a census begins.
const DELAY_TIMEOUTS: u64 = 2;

/// The reports that a replica has received since it last had a leader.
#[derive(Debug, Default)]
pub(super) struct Census {
    reports: BTreeMap<NodeId, ReplicaReport>,
    /// True once the node has been asked to record this replica's loss.
    has_requested_record: bool,
}

/// The result of a census that every voter has answered.
struct Tally {
    /// The end of the most recent log, and its holder.
    latest: (LogPosition, NodeId),
    /// The voters that may have lost a committed entry which that log lacks, with their losses.
    passed_over: BTreeMap<NodeId, Loss>,
}

impl Census {
    /// Forgets the reports.
    pub fn clear(&mut self) {
        self.reports.clear();
    }
}

impl SharedState {
    /// Returns whether a log that ends at `last` has every committed entry that this replica may have lost, and any voter still has.
    pub fn covers_loss(&self, last: LogPosition) -> bool {
        let permits = |tally: Tally| {
            let mut losses = tally.passed_over.values();
            last >= tally.latest.0 && losses.all(|loss| *loss == Loss::Recorded)
        };
        self.loss.is_covered_by(last) || self.tally().is_some_and(permits)
    }

    /// Returns the holder of the most recent log, if every voter has answered and that log is ahead of this one.
    pub fn census_holder(&self) -> Option<NodeId> {
        let (end, holder) = self.tally()?.latest;
        (end > self.log.last()).then_some(holder)
    }

    /// Returns whether this replica has lost entries, and has waited long enough for a leader.
    pub fn takes_census(&self) -> bool {
        let delay = DELAY_TIMEOUTS * u64::from(self.config.election_ticks);
        self.recovering.is_some() && self.leaderless_ticks >= delay
    }

    /// Records the report of a replica, if it answers an inquiry of this recovery.
    pub fn count_report(&mut self, from: NodeId, id: u64, report: ReplicaReport) {
        if self.recovering != Some(id) {
            return;
        }
        let reports = &mut self.census.reports;
        reports.remove(&from);
        if report.awaits_election && reports.len() < MEMBERS_MAX {
            reports.insert(from, report);
        }
    }

    /// Asks the voters again, and has the loss recorded if this log is to be passed over.
    pub fn tick_census(&mut self) {
        let interval = self.config.heartbeat_ticks.into();
        if !self.takes_census() || !self.leaderless_ticks.is_multiple_of(interval) {
            return;
        }
        self.inquire_of_others(self.census_membership().electors().collect());
        if let Some(tally) = self.tally()
            && tally.passed_over.contains_key(&self.id())
            && !std::mem::replace(&mut self.census.has_requested_record, true)
        {
            let (latest, holder) = tally.latest;
            self.finding = Some(LossFinding::PassedOver { latest, holder });
        }
    }

    /// Asks these voters for their reports, except this replica.
    pub fn inquire_of_others(&mut self, voters: Vec<NodeId>) {
        let own = self.id();
        for voter in voters.into_iter().filter(|voter| *voter != own) {
            self.inquire(voter);
        }
    }

    /// Returns the membership of the most recent log that is known.
    fn census_membership(&self) -> &Membership {
        let latest = self.census.reports.values().max_by_key(|it| it.end);
        let latest = latest.filter(|report| report.end > self.durable_end());
        latest.map_or(self.membership(), |report| &report.membership)
    }

    /// Returns the result; `None` if a voter has not answered, or all have lost everything.
    fn tally(&self) -> Option<Tally> {
        let membership = self.census_membership();
        if self.recovering.is_none() || membership.electors().eq([self.id()]) {
            return None;
        }
        let state = |voter| match self.census.reports.get(&voter) {
            _ if voter == self.id() => Some((voter, (self.durable_end(), self.loss))),
            report => report.map(|report| (voter, (report.end, report.loss))),
        };
        let states: BTreeMap<_, _> = membership.electors().map(state).collect::<Option<_>>()?;
        let ends = states.iter().map(|(voter, (end, _))| (*end, *voter));
        let has_intact = states.values().any(|(_, loss)| *loss == Loss::Nothing);
        let latest = ends.max().filter(|(end, _)| has_intact || end.index > 0)?;
        let losses = states.into_iter().map(|(voter, (_, loss))| (voter, loss));
        let mut passed_over = BTreeMap::from_iter(losses);
        passed_over.retain(|_, loss| !loss.is_covered_by(latest.0));
        if !membership.has_quorum(|voter| passed_over.contains_key(&voter)) {
            passed_over.clear();
        }
        Some(Tally {
            latest,
            passed_over,
        })
    }
}

#[doc(hidden)]
impl Raft {
    /// Records that the node has kept the files after a [`LossFinding`], and will raise the alarm.
    pub fn loss_recorded(&mut self) {
        if self.shared.census.has_requested_record {
            self.shared.loss = Loss::Recorded;
        }
    }
}
