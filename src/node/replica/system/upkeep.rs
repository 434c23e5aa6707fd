//! Duties of a leader that no client asks for: the compaction of old revisions, the cluster version, and the first revision
//! after a restore.

use std::num::NonZero;

use crate::{
    cluster::Roster,
    config::HistoryLimit,
    env::{rare, task::watch},
    machine::{Command, Reader, Request, first_revision, permitted_version},
    node::replica::{
        applier::ApplierJob,
        group::RaftGroup,
        proposer::{Proposer, RequestStep},
        removal_polls::confirmed_followers,
        resources::NodeResources,
    },
    types::{LogPosition, Revision},
};

/// A history of some duration is compacted in so many steps.
const COMPACTION_STEPS: u64 = 64;
/// The longest time between two compactions, in milliseconds.
const COMPACTION_INTERVAL_MS_MAX: u64 = 60_000;
/// The time between two compactions of a history that is limited by revisions, in milliseconds.
const COMPACTION_INTERVAL_MS: u64 = 1_000;

/// The time between two attempts to raise the cluster version, in milliseconds.
const VERSION_INTERVAL_MS: u64 = 500;

/// The longest wait for the version of a member that replicates, in milliseconds. Then it counts like one that has not started.
const ANNOUNCEMENT_MS_MAX: u64 = 30_000;

/// The times at which these duties are due.
pub(in crate::replica) struct Upkeep {
    /// Reads the applied state.
    reader: Reader,
    /// The applied membership.
    roster: watch::Receiver<Roster>,
    history: HistoryLimit,
    /// The configured time between two compactions, in milliseconds.
    compaction_interval_ms: Option<u64>,
    /// The time of the node's clock at which history may be compacted again, in milliseconds.
    next_compaction_ms: u64,
    /// The entry of the last compaction that this replica has proposed.
    last_compaction: Option<LogPosition>,
    /// The time at which the cluster version or the first revision may be proposed again, in milliseconds.
    next_version_ms: u64,
    /// The time for which the cluster version has waited for a member, in milliseconds.
    awaited_ms: u64,
    /// True until the applied state is known not to be sealed.
    may_be_sealed: bool,
}

impl Upkeep {
    /// Creates the duties of a replica that starts. All are due, except for a compaction with a configured interval.
    pub(super) fn new(
        reader: Reader,
        roster: watch::Receiver<Roster>,
        node: &NodeResources,
    ) -> Self {
        let compaction_interval_ms = node.options.compaction_interval_ms.map(NonZero::get);
        let after = |ms: u64| ms.saturating_add(node.clock.now_us() / 1_000);
        Upkeep {
            reader,
            roster,
            history: node.config.history,
            compaction_interval_ms,
            next_compaction_ms: compaction_interval_ms.map_or(0, after),
            last_compaction: None,
            next_version_ms: 0,
            awaited_ms: 0,
            may_be_sealed: true,
        }
    }

    /// Performs the duties that are due. For the leader.
    pub(super) fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        let now_ms = group.now_us() / 1_000;
        match self.is_sealed() {
            true => self.unseal(group, proposer, now_ms),
            false => self.raise_version(group, proposer, now_ms),
        }
        self.find_compaction(group, proposer, now_ms);
    }

    /// Returns true while the state is a restored one whose revision no leader has chosen.
    pub fn is_sealed(&mut self) -> bool {
        // An empty state may still be replaced by a sealed one, but its node cannot lead before.
        self.may_be_sealed = self.may_be_sealed && self.reader.is_sealed();
        self.may_be_sealed
    }

    /// Proposes the first revision of a restored cluster. Only the first such entry has an effect.
    fn unseal(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, now_ms: u64) {
        if now_ms >= self.next_version_ms {
            self.next_version_ms = now_ms + VERSION_INTERVAL_MS;
            let revision = first_revision(group.clock.wall_ms());
            proposer.propose(
                group,
                Command::anonymous(Request::Unseal(revision)).encode(),
            );
        }
    }

    /// Proposes the newest cluster version that the members permit, if it is higher than today's. A member
    /// that is down counts with its last announcement.
    fn raise_version(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, now_ms: u64) {
        if now_ms < self.next_version_ms {
            return;
        }
        let supported = permitted_version(&self.roster.borrow().members);
        let awaited_ms_max = rare::bound(
            "the wait for a version",
            ANNOUNCEMENT_MS_MAX as usize,
            2_000,
        ) as u64;
        if supported <= proposer.cluster_version() {
            self.awaited_ms = 0;
        } else if self.awaits_announcement(group) && self.awaited_ms < awaited_ms_max {
            self.awaited_ms += group.limits.tick_ms;
        } else {
            self.next_version_ms = now_ms + VERSION_INTERVAL_MS;
            proposer.propose(
                group,
                Command::anonymous(Request::ClusterVersion(supported)).encode(),
            );
        }
    }

    /// Returns true if a member replicates and has not announced its version yet, which may be an older one.
    fn awaits_announcement(&self, group: &RaftGroup) -> bool {
        let roster = self.roster.borrow();
        let version_of = |id| roster.members.get(id).map(|it| it.supported_version);
        let followers = confirmed_followers(&group.raft.status());
        followers.into_iter().any(|id| version_of(id) == Some(0))
    }

    /// Lets the applier look for history to compact, when it is time to.
    fn find_compaction(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, now_ms: u64) {
        if now_ms < self.next_compaction_ms || self.reader.mirror().is_read_only() {
            return;
        }
        let compaction_interval_ms_max = rare::bound(
            "the time between compactions",
            COMPACTION_INTERVAL_MS_MAX as usize,
            200,
        ) as u64;
        let interval_ms = match (self.history, self.compaction_interval_ms) {
            (HistoryLimit::Forever, _) => return,
            (_, Some(configured)) => configured,
            (HistoryLimit::Revisions(_), None) => rare::bound(
                "the interval of compactions",
                COMPACTION_INTERVAL_MS as usize,
                20,
            ) as u64,
            (HistoryLimit::Duration { ms }, None) => {
                (ms / COMPACTION_STEPS).min(compaction_interval_ms_max)
            }
        };
        self.next_compaction_ms = now_ms.saturating_add(interval_ms);
        let log_time_ms = proposer.log_time_ms(group);
        group
            .applier
            .offer(ApplierJob::FindCompaction { log_time_ms });
    }

    /// Proposes to compact the history before `revision`, unless the last compaction is not applied yet. On slow disks they would
    /// otherwise fill the log ahead of all writes. If it is not proposed now, the next look finds the same or more.
    pub fn compact_history(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        revision: Revision,
    ) {
        let is_pending = |at: LogPosition| {
            at.index > group.applied() && group.raft.position(at.index) == Some(at)
        };
        if self.last_compaction.is_some_and(is_pending) {
            return;
        }
        let command = Command::of_cluster(Request::Compact(revision), proposer.cluster_version());
        if let RequestStep::Proposed(at) = proposer.propose(group, command.encode()) {
            self.last_compaction = Some(at);
        }
    }
}
