//! Disks that lose synced data, and what a node does about it.

use sisyphus_base::types::NodeId;
use sisyphus_raft::Base;

use super::{Cluster, Image, Packet};

/// The patience of a roll call in ticks.
pub const PATIENCE: u64 = 8;

impl Cluster {
    /// Crashes a replica, whose disk then lacks the last `count` entries and reports it.
    pub fn damage(&mut self, id: NodeId, count: usize) {
        self.crash(id, None);
        self.replica(id).image.lose(count);
        self.oracle.tally.damaged += 1;
        self.say(|| format!("{id} loses {count} entries"));
    }

    /// Takes a copy of the disk of a replica.
    pub fn copy(&mut self, id: NodeId) {
        let replica = self.replica(id);
        replica.copy = Some((replica.image.clone(), replica.flushed.clone()));
    }

    /// Crashes a replica, and replaces its disk by the copy. A second history may begin.
    pub fn roll_back(&mut self, id: NodeId) {
        self.crash(id, None);
        let replica = self.replica(id);
        (replica.image, replica.flushed) = replica.copy.clone().expect("a copy was taken");
        self.oracle.may_fork = true;
    }

    /// Sends the notices of a replica, and records its finding of a loss. Returns whether there was any.
    pub(super) fn pump_notices(&mut self, id: NodeId) -> bool {
        let Some(raft) = self.raft(id) else {
            return false;
        };
        let notices = raft.take_notices();
        let finding = raft.take_finding();
        let has_any = !notices.is_empty() || finding.is_some();
        if let Some(finding) = finding {
            raft.loss_recorded();
            self.findings.push((id, finding));
            self.oracle.may_fork = true;
        }
        self.network.extend(notices.into_iter().map(Packet::Notice));
        has_any
    }

    /// Restarts a replica without its log and its state, if a majority has outvoted it.
    pub fn rebuild_if_outvoted(&mut self, id: NodeId) {
        let is_outvoted = |raft: &&mut sisyphus_raft::Raft| {
            (raft.brief().conflict).is_some_and(|conflict| conflict.is_outvoted)
        };
        let Some(raft) = self.raft(id).filter(is_outvoted) else {
            return;
        };
        let base = Base {
            membership: raft.membership().clone(),
            ..Base::default()
        };
        assert!(self.oracle.may_fork, "{id} is outvoted without a loss");
        self.crash(id, None);
        let replica = self.replica(id);
        replica.flushed = base.clone();
        replica.image = Image {
            hard_state: replica.image.hard_state,
            base,
            entries: Vec::new(),
            damaged: true,
        };
        self.start(id);
    }
}
