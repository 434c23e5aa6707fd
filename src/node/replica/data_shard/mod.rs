//! The duties of a data shard's leader: it gets revisions for its requests (`sequencer`), follows the members of the system group
//! (`members`), reports its progress there, and leaves its place to the voter whose turn it is.
//!
//! All of this goes through the replica of the system group on the same node, and acts on its applied state. So a leader whose node
//! is cut off from the system group hands the shard to another voter.

mod members;
mod sequencer;

use bytes::Bytes;

use self::sequencer::Sequencer;
use super::{group::RaftGroup, inputs::LocalRequest};
use crate::{
    cluster::Roster,
    env::{
        rare,
        task::{Sender, oneshot, watch},
    },
    machine::{Reader, ShardCommand, ShardReport},
    node::status::StatusCell,
    raft::PeerState,
    rpc::{LeaderRequest, LeaderResult},
};

/// The number of election timeouts for which a leader waits for the system group.
const SYSTEM_TIMEOUTS: u32 = 4;

/// The number of election timeouts before an attempt to hand a shard to its preferred leader. It doubles with each attempt, up to
/// so many times, since that one may give it back.
const BALANCE_TIMEOUTS: usize = 40;
const BALANCE_DOUBLINGS_MAX: u32 = 4;

/// The way from a data shard to the replica of the system group on its node.
#[derive(Clone)]
pub(crate) struct SystemLink {
    pub reader: Reader,
    pub status: StatusCell,
    pub requests: Sender<LocalRequest>,
}

/// The state of these duties in one replica.
pub(super) struct DataDuties {
    pub sequencer: Sequencer,
    system: SystemLink,
    /// Reads the applied state of the shard.
    reader: Reader,
    /// The applied membership of the shard.
    roster: watch::Receiver<Roster>,
    /// The result of the report in progress, and the number of ticks that it is still awaited.
    report: Option<(oneshot::Receiver<LeaderResult>, u32)>,
    /// The number of ticks for which this replica has led without an attempt to hand over.
    led_ticks: usize,
    /// The number of those attempts.
    handovers: u32,
}

impl SystemLink {
    /// Returns the request that commits a command in the system group, and the receiver of its result.
    fn request(
        group: &RaftGroup,
        command: &ShardCommand,
    ) -> (LocalRequest, oneshot::Receiver<LeaderResult>) {
        let (waiter, result) = oneshot::channel();
        let request = LocalRequest::Leader {
            request: LeaderRequest::Write(command.encode()),
            waiter,
            arrived_us: group.now_us(),
            expires_us: u64::MAX,
        };
        (request, result)
    }
}

impl DataDuties {
    /// Creates the duties of a replica that starts.
    pub fn new(system: SystemLink, reader: Reader, roster: watch::Receiver<Roster>) -> Self {
        DataDuties {
            sequencer: Sequencer::new(system.clone(), reader.clone()),
            system,
            reader,
            roster,
            report: None,
            led_ticks: 0,
            handovers: 0,
        }
    }

    /// Performs the duties that are due, if this replica leads a part of the keyspace.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        let Some(proposed) = self.sequencer.proposed() else {
            (self.report, self.led_ticks) = (None, 0);
            return;
        };
        self.led_ticks += 1;
        if self.is_cut_off(group) {
            rare::probe("a leader gave its shard up, for lack of the system group");
            let _ = group.raft.transfer_leadership(None);
            return;
        }
        self.report_progress(group);
        let change = self.system.reader.with_order(|order| {
            let (wanted, leaving, changed) = order.wanted_members();
            // So the wish is in the log before the change, and no later leader acts on an older one.
            let is_current = (changed..=order.revision()).contains(&proposed);
            is_current.then(|| members::next_change(group.raft.membership(), wanted, leaving))?
        });
        match change.flatten() {
            // Refused while another change is in progress.
            Some(change) => _ = group.raft.propose_membership(&[change], Bytes::new()),
            None => self.balance(group),
        }
    }

    /// Returns true if this node has not reached the system group for a while, although another voter may.
    fn is_cut_off(&mut self, group: &RaftGroup) -> bool {
        let ticks = u64::from(SYSTEM_TIMEOUTS * group.limits.election_ticks);
        let patience_us = ticks * group.limits.tick_ms * 1_000;
        let leaderless_since_us = self.system.status.leaderless_since_us();
        let lacks_leader = leaderless_since_us.is_some_and(|us| us + patience_us < group.now_us());
        self.sequencer.take_timeout() || lacks_leader && self.led_ticks as u64 > ticks
    }

    /// Tells the system group what it needs to know of the applied state.
    fn report_progress(&mut self, group: &RaftGroup) {
        if let Some((result, ticks @ 1..)) = &mut self.report
            && result.is_empty()
        {
            *ticks -= 1;
            return;
        }
        self.report = None;
        let (shard, revision) = (group.outbox.shard, self.reader.revision());
        let report = ShardReport {
            index: group.applied(),
            revision,
            membership: self.roster.borrow().membership.clone(),
        };
        if (self.system.reader).with_order(|order| order.lacks(shard, &report)) == Some(true) {
            let command = ShardCommand::Report(shard, report);
            let (request, result) = SystemLink::request(group, &command);
            if self.system.requests.try_send(request).is_ok() {
                self.report = Some((result, SYSTEM_TIMEOUTS * group.limits.election_ticks));
            }
        }
    }

    /// Hands the shard to its preferred leader now and then, if that is up to date. The voters take turns by shard, so each leads
    /// as many as the others. A node with a lower priority gets none.
    fn balance(&mut self, group: &mut RaftGroup) {
        let timeouts = rare::bound("the time between moves of a leader", BALANCE_TIMEOUTS, 4);
        let timeouts = timeouts << self.handovers.min(BALANCE_DOUBLINGS_MAX);
        if self.led_ticks < timeouts * group.limits.election_ticks as usize {
            return;
        }
        self.led_ticks = 0;
        let status = group.raft.status();
        let voters = &group.raft.membership().voters;
        let preferred = voters.iter().cycle().nth(group.outbox.shard.0 as usize);
        let is_ready = |id: &&_| {
            status.progress.get(*id).is_some_and(|peer| {
                let is_near = peer.matched + group.limits.log_entries_kept >= status.commit;
                peer.active && peer.state == PeerState::Replicate && is_near
            })
        };
        if let Some(to) = preferred.filter(is_ready).copied()
            && group.raft.may_yield_to(to)
        {
            self.handovers += 1;
            let _ = group.raft.transfer_leadership(Some(to));
        }
    }
}
