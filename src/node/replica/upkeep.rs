//! Duties of a leader that no client asks for: the stamp of log time on every command, the compaction of old
//! revisions, the cluster version, and the first revision after a restore.

use bytes::Bytes;

use super::{Replica, applier::ApplierJob, requests::RequestStep};
use crate::{
    config::HistoryLimit,
    env::rare,
    machine::{Command, Request, permitted_version, version_of_command},
    raft::ProposeError,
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

impl Replica {
    /// Proposes an encoded command, stamped with the log time. One that not all members can apply yet is
    /// refused here: a node that met it in its log would have to stop.
    pub(super) fn propose(&mut self, command: Bytes) -> RequestStep {
        let is_supported =
            |needed: Option<u32>| needed.is_some_and(|needed| needed <= self.cluster_version);
        // A follower may be behind, and only passes the request on.
        if self.is_leader() && !is_supported(version_of_command(&command)) {
            return RequestStep::Busy(
                "not all members support this request yet: upgrade them first",
            );
        }
        let log_time_ms = self.log_time_ms();
        let at = self.raft.propose(log_time_ms, command);
        if let (Ok(at), Some(observer)) = (&at, &self.outbox.observer) {
            observer.stamped(self.outbox.node, *at, log_time_ms);
        }
        proposed(at)
    }

    /// Performs the duties that are due, if this node leads.
    pub(super) fn tick_upkeep(&mut self) {
        if self.is_leader() && !self.damage.cannot_apply() {
            let now_ms = self.clock.now_us() / 1_000;
            match self.is_sealed() {
                true => self.unseal(now_ms),
                false => self.raise_version(now_ms),
            }
            self.find_compaction(now_ms);
        }
    }

    /// Returns true while the state is a restored one whose revision no leader has chosen.
    pub(super) fn is_sealed(&mut self) -> bool {
        // An empty state may still be replaced by a sealed one, but its node cannot lead before.
        self.may_be_sealed = self.may_be_sealed && self.reader.is_sealed();
        self.may_be_sealed
    }

    /// Proposes the first revision of a restored cluster. Only the first such entry has an effect.
    fn unseal(&mut self, now_ms: u64) {
        if now_ms >= self.next_version_ms {
            self.next_version_ms = now_ms + VERSION_INTERVAL_MS;
            let revision = self.clock.wall_ms().saturating_mul(1_000);
            self.propose(Command::anonymous(Request::Unseal(revision)).encode());
        }
    }

    /// Proposes the newest cluster version that the members permit, if it is higher than today's. A member
    /// that is down counts with its last announcement.
    fn raise_version(&mut self, now_ms: u64) {
        if now_ms < self.next_version_ms {
            return;
        }
        let supported = permitted_version(&self.roster.borrow().members);
        if supported > self.cluster_version && !self.awaits_announcement() {
            self.next_version_ms = now_ms + VERSION_INTERVAL_MS;
            self.propose(Command::anonymous(Request::ClusterVersion(supported)).encode());
        }
    }

    /// Returns true if a member replicates and has not announced its version yet, which may be an older one.
    fn awaits_announcement(&self) -> bool {
        let roster = self.roster.borrow();
        let version_of = |id| roster.members.get(id).map(|it| it.supported_version);
        let mut peers = self.raft.status().progress.into_iter();
        peers.any(|(id, peer)| peer.active && peer.matched > 0 && version_of(id) == Some(0))
    }

    /// Lets the applier look for history to compact, when it is time to.
    fn find_compaction(&mut self, now_ms: u64) {
        if now_ms < self.next_compaction_ms {
            return;
        }
        let interval_ms = match self.history {
            HistoryLimit::Forever => return,
            HistoryLimit::Revisions(_) => rare::bound(
                "the interval of compactions",
                COMPACTION_INTERVAL_MS as usize,
                20,
            ) as u64,
            HistoryLimit::Duration { ms } => {
                (ms / COMPACTION_STEPS).min(COMPACTION_INTERVAL_MS_MAX)
            }
        };
        self.next_compaction_ms = now_ms + interval_ms;
        let log_time_ms = self.log_time_ms();
        self.applier_job(ApplierJob::FindCompaction { log_time_ms });
    }

    /// Proposes to compact the history before `revision`.
    pub(super) fn compact_history(&mut self, revision: Revision) {
        // If it cannot be proposed now, the next look finds the same or more.
        let request = Request::Compact(revision);
        self.propose(Command::of_cluster(request, self.cluster_version).encode());
    }
}

/// Returns the result of a proposal.
fn proposed(at: Result<LogPosition, ProposeError>) -> RequestStep {
    match at {
        Ok(at) => RequestStep::Proposed(at),
        Err(ProposeError::Busy) => RequestStep::Busy("too many requests"),
        Err(ProposeError::NotLeader { leader }) => RequestStep::NotLeader(leader),
    }
}
