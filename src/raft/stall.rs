//! Stalls: a leader is judged by its progress, and not by its heartbeats.
//!
//! A link may pass heartbeats and lose appends, as with a wrong MTU. The leader then keeps its office and commits nothing. So it
//! steps down if a quorum could store its outstanding entries, and has stored none for [`PATIENCE_TIMEOUTS`] and the time that
//! their bytes need. A transfer would wait for the same entries.
//!
//! A voter could not store them if it was silent, received a snapshot, or was busy with its disk or its state machine. Another
//! leader would wait for it too, so slow disks rotate no leader.
//!
//! The former leader keeps voting. It campaigns only after a pause, and reports the lowest priority, so that no leader transfers to
//! it. Each stall doubles the pause and the patience, in case all links are merely slow, and each is forgotten after a while.

use std::collections::{BTreeMap, BTreeSet};

use super::progress::Progress;
use super::role::Role;
use super::shared::SharedState;
use super::{PeerState, Raft};
use crate::types::{Index, NodeId};

/// The number of election timeouts without progress after which a leader without earlier stalls steps down.
const PATIENCE_TIMEOUTS: u64 = 10;

/// The number of bytes for which it waits one more election timeout. By default, that is a link of 1.7 Mbit/s.
const BYTES_PER_TIMEOUT: u64 = 32 << 10;

/// The pause after the first stall, in election timeouts. The others need at most two for an election.
const PAUSE_TIMEOUTS: u64 = 4;

/// The largest number of doublings.
const STALLS_MAX: u32 = 4;

/// The number of election timeouts after which one stall is forgotten.
const MEMORY_TIMEOUTS: u64 = 400;

/// A leader's observation of its progress.
#[derive(Debug, Default)]
pub(super) struct ProgressWatch {
    /// The last index that a quorum is known to hold.
    reached: Index,
    /// The ticks for which later entries have been outstanding.
    ticks: u64,
    /// The peers that could not have stored them at some time meanwhile.
    excused: BTreeSet<NodeId>,
}

/// The recent stalls of a replica.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// The number of those that are not forgotten.
    recent: u32,
    /// The ticks since that number last changed.
    age: u64,
    /// The ticks until the replica may campaign again.
    pause_left: u64,
}

impl Stalls {
    /// Returns whether the replica leaves elections to others.
    pub fn is_pausing(&self) -> bool {
        self.pause_left > 0
    }

    /// Counts a tick.
    pub fn tick(&mut self, election_ticks: u32) {
        self.pause_left = self.pause_left.saturating_sub(1);
        self.age += 1;
        if self.age >= MEMORY_TIMEOUTS * u64::from(election_ticks) {
            self.age = 0;
            self.recent = self.recent.saturating_sub(1);
        }
    }
}

impl ProgressWatch {
    /// Counts a tick of a leader whose quorum holds the entries up to `reached`. Returns whether it has to step down.
    pub fn has_stalled(
        &mut self,
        shared: &mut SharedState,
        peers: &BTreeMap<NodeId, Progress>,
        reached: Index,
    ) -> bool {
        // Without notices it could not tell a slow follower from a broken link.
        let is_outstanding = reached < shared.log.last().index && shared.roll_call.is_enabled();
        if reached != self.reached || !is_outstanding {
            self.restart(reached);
            return false;
        }
        self.ticks += 1;
        for (id, peer) in peers {
            let status = peer.status();
            if !status.active || status.state == PeerState::Snapshot {
                self.excused.insert(*id);
            }
        }
        if self.ticks < patience(shared, reached) {
            return false;
        }
        if shared.disk.durable() <= reached {
            self.excused.insert(shared.id());
        }
        let has_stalled = (shared.membership()).has_quorum(|id| !self.excused.contains(&id));
        self.restart(reached);
        if has_stalled {
            shared.record_stall();
        }
        has_stalled
    }

    fn restart(&mut self, reached: Index) {
        self.reached = reached;
        self.ticks = 0;
        self.excused.clear();
    }
}

/// Returns the ticks that the first append after `reached` may take.
fn patience(shared: &SharedState, reached: Index) -> u64 {
    let log = &shared.log;
    let outstanding = log.bytes_between(reached, Index::MAX);
    let append = outstanding.min(shared.config.append_bytes_max as u64);
    let bytes = append.max(log.bytes_between(reached, reached + 1));
    shared.stall_patience(bytes)
}

impl SharedState {
    /// Returns the ticks that a message of so many bytes may take to reach a quorum.
    pub fn stall_patience(&self, bytes: u64) -> u64 {
        let timeouts = PATIENCE_TIMEOUTS + bytes / BYTES_PER_TIMEOUT;
        (timeouts * u64::from(self.election_timeout.ticks())) << self.stalls.recent
    }

    /// Records that this replica steps down because of a stall.
    pub fn record_stall(&mut self) {
        let (stalls, ticks) = (&mut self.stalls, self.election_timeout.ticks());
        stalls.age = 0;
        stalls.recent = (stalls.recent + 1).min(STALLS_MAX);
        stalls.pause_left = (PAUSE_TIMEOUTS * u64::from(ticks)) << (stalls.recent - 1);
    }

    /// Returns the priority that this replica reports to its leader.
    pub fn priority(&self) -> u8 {
        match self.stalls.recent {
            0 => self.config.priority,
            _ => 0,
        }
    }
}

#[doc(hidden)]
impl Raft {
    /// Returns whether this replica has stepped down because of a stall, and does not campaign yet.
    pub fn is_pausing(&self) -> bool {
        self.shared.stalls.is_pausing()
    }

    /// Records that a follower is busy.
    pub(super) fn excuse(&mut self, follower: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && leader.peers.contains_key(&follower)
        {
            leader.watch.excused.insert(follower);
        }
    }
}
