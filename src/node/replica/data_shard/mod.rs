//! The duties of a data shard's leader: it gets revisions for its requests (`sequencer`), brings its members to its place
//! (`members`), reports its progress to the system group, and hands over to the leader that the place names.
//!
//! All of this goes through the replica of the system group on the same node, and acts on its applied state. So a leader whose node
//! is cut off from the system group, or does not apply its entries, hands the shard to another voter.

mod members;
mod order_check;
mod sequencer;

use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;

use self::sequencer::Sequencer;
use super::{
    group::RaftGroup,
    handle::{Shard, SystemLink},
    inputs::LocalRequest,
    proposer::{Proposer, RequestStep},
};
use crate::{
    cluster::Roster,
    env::{
        rare,
        task::{oneshot, watch},
    },
    machine::{Reader, ShardCommand, ShardOrder, ShardPlace, ShardReport},
    raft::{Membership, MembershipChange, PeerState, ReplicaStatus},
    rpc::{LeaderRequest, LeaderResult},
    types::{NodeId, Term},
};

/// The number of election timeouts for which a leader waits for the system group.
const SYSTEM_TIMEOUTS: u32 = 4;

/// The number of election timeouts before an attempt to hand a shard to its preferred leader. It doubles with each attempt, up to
/// so many times, since that one may give it back.
const BALANCE_TIMEOUTS: usize = 40;
const BALANCE_DOUBLINGS_MAX: u32 = 4;

/// The number of times that a leader without the system group gives its shard up promptly.
const PROMPT_HANDOVERS: u32 = 2;

/// The number of times that its patience doubles afterwards.
const DOUBLINGS_MAX: u32 = 5;

/// The state of these duties in one replica.
pub(super) struct DataDuties {
    pub sequencer: Sequencer,
    link: SystemLink,
    /// The replica of the system group that these duties follow.
    system: Arc<Shard>,
    /// Reads the applied state of the shard.
    reader: Reader,
    /// The applied membership of the shard.
    roster: watch::Receiver<Roster>,
    /// The result of the report in progress, and the number of ticks that it is still awaited.
    report: Option<(oneshot::Receiver<LeaderResult>, u32)>,
    /// The number of ticks for which this replica has led without an attempt to hand over.
    led_ticks: usize,
    /// The number of ticks for which this node has been unable to apply entries of the system group.
    stalled_ticks: u64,
    /// The number of ticks for which it has followed the system group without that.
    calm_ticks: u32,
    /// The number of times that it has given the shard up since this node last did so for a while. Slow disks stall again and again.
    vain_handovers: u32,
    /// The receiver of its attempts to hand over for balance, and their number.
    handovers: (NodeId, u32),
    /// The last term in which it has tried to hand over because it is to leave the shard.
    yielded: Term,
}

/// Returns the request that commits a command in the system group, and the receiver of its result.
fn system_request(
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

impl DataDuties {
    /// Creates the duties of a replica that starts.
    pub fn new(link: SystemLink, reader: Reader, roster: watch::Receiver<Roster>) -> Self {
        let system = link.get();
        DataDuties {
            sequencer: Sequencer::new(system.clone(), reader.clone()),
            link,
            system,
            reader,
            roster,
            report: None,
            led_ticks: 0,
            stalled_ticks: 0,
            calm_ticks: 0,
            vain_handovers: 0,
            handovers: (NodeId(0), 0),
            yielded: 0,
        }
    }

    /// Has a command wait for its revision, on the leader. A group that is no part of the keyspace proposes it at once.
    pub fn order(
        &self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        command: Bytes,
    ) -> RequestStep {
        match self.sequencer.is_ordered() {
            true => RequestStep::Unordered(command),
            false => proposer.propose(group, command),
        }
    }

    /// Proposes the requests and directives whose turn has come.
    pub fn before_ready(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        if !self.link.is(&self.system) {
            self.system = self.link.get();
            self.sequencer.follow_system(group, self.system.clone());
            // This node cannot order any request until its repair is complete. An error means that it does not lead.
            let _ = group.raft.transfer_leadership(None);
        }
        // A new replica does not wait for a tick: it would find the first message of a later epoch implausible.
        if group.raft.commit() == 0 {
            self.follow_epoch(group);
        }
        self.sequencer.advance(group, proposer);
    }

    /// Takes this replica into the epoch of its shard, if it is the survivor or has no entries. A former replica stays behind.
    fn follow_epoch(&self, group: &mut RaftGroup) {
        let shard = group.outbox.shard;
        let own = group.outbox.node;
        let epochs = self.system.reader.with_order_of(shard, |order| {
            let placed = order.placement().shard(shard);
            (placed.epoch_number(), placed.beginning_epoch())
        });
        match epochs {
            Some((number, Some(epoch))) if epoch.survivor == own => group.raft.begin_epoch(number),
            Some((number, _)) => group.raft.join_epoch(number),
            None => {}
        }
    }

    /// Performs the duties that are due, if this replica leads a part of the keyspace.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        self.follow_epoch(group);
        let is_stalled = self.system.board.read().is_stalled;
        self.stalled_ticks = if is_stalled {
            self.stalled_ticks + 1
        } else {
            0
        };
        let is_calm = !is_stalled && self.system.board.leaderless_since_us().is_none();
        self.calm_ticks = if is_calm {
            self.calm_ticks.saturating_add(1)
        } else {
            0
        };
        if self.calm_ticks >= SYSTEM_TIMEOUTS * group.limits.election_ticks {
            self.vain_handovers = 0;
        }
        let Some(proposed) = self.sequencer.proposed() else {
            (self.report, self.led_ticks) = (None, 0);
            return;
        };
        self.led_ticks += 1;
        if self.is_cut_off(group) {
            rare::probe("a leader gave its shard up, for lack of the system group");
            let is_new = !group.raft.is_transferring_leadership();
            let has_begun = group.raft.transfer_leadership(None).is_ok() && is_new;
            self.vain_handovers += u32::from(has_begun);
            return;
        }
        self.report_progress(group);
        let place = self
            .system
            .reader
            .with_order_of(group.outbox.shard, |order| {
                let placed = order.placement().shard(group.outbox.shard);
                // So the place is in the log before the change, and no later leader acts on an older one.
                let is_current = (placed.changed..=order.revision()).contains(&proposed);
                is_current.then(|| placed.place.clone())
            });
        match place.flatten() {
            Some(place) if has_only(group.raft.membership(), &place) => self.balance(group, &place),
            Some(place) => self.change_members(group, &place),
            None => {}
        }
    }

    /// Takes the next step to the nodes of a place. A leader that is not among them first tries to hand over, so that it still
    /// answers all its requests as a member.
    fn change_members(&mut self, group: &mut RaftGroup, place: &ShardPlace) {
        let (own, status) = (group.outbox.node, group.raft.status());
        let mut successors = [place.leader]
            .into_iter()
            .chain(place.nodes.iter().copied());
        if !place.nodes.contains(&own)
            && self.yielded != status.term
            && let Some(to) = successors.find(|id| can_lead(group, &status, *id))
        {
            self.yielded = status.term;
            let _ = group.raft.transfer_leadership(Some(to));
            return;
        }
        let is_up = |id| id == own || status.progress.get(&id).is_some_and(|it| it.active);
        match members::next_change(group.raft.membership(), &place.nodes, is_up) {
            Some(MembershipChange::Remove(id)) if !group.can_do_without(id) => {}
            // Refused while another change is in progress.
            Some(change) => _ = group.raft.propose_membership(&[change], Bytes::new()),
            None => {}
        }
    }

    /// Returns true if this node has not reached the system group for a while, although another voter may. A shard that
    /// keeps coming back is kept ever longer, since the system group then probably has no leader at all.
    fn is_cut_off(&mut self, group: &RaftGroup) -> bool {
        let ticks = u64::from(SYSTEM_TIMEOUTS * group.limits.election_ticks);
        let patience_us = ticks * group.limits.tick_ms * 1_000;
        let leaderless_since_us = self.system.board.leaderless_since_us();
        let lacks_leader = leaderless_since_us.is_some_and(|us| us + patience_us < group.now_us());
        let lacks_leader = lacks_leader || group.findings.is_cut_off.load(Relaxed);
        let doublings = self.vain_handovers.saturating_sub(PROMPT_HANDOVERS);
        let doublings_max =
            rare::bound("doublings of a handover", DOUBLINGS_MAX as usize, 4) as u32;
        let has_led_long = self.led_ticks as u64 >= ticks << doublings.min(doublings_max);
        let has_timed_out = self.sequencer.take_timeout() && doublings == 0;
        has_timed_out || (lacks_leader || self.stalled_ticks >= ticks) && has_led_long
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
        if (self.system.reader).with_order_of(shard, |order| {
            is_of_epoch(group, order) && order.lacks(shard, &report)
        }) == Some(true)
        {
            let command = ShardCommand::Report(shard, report);
            let (request, result) = system_request(group, &command);
            if self.system.requests.try_send(request).is_ok() {
                self.report = Some((result, SYSTEM_TIMEOUTS * group.limits.election_ticks));
            }
        }
    }

    /// Hands the shard to the leader of its place now and then, if that can lead.
    fn balance(&mut self, group: &mut RaftGroup, place: &ShardPlace) {
        if self.handovers.0 != place.leader {
            self.handovers = (place.leader, 0);
        }
        let timeouts = rare::bound("the time between moves of a leader", BALANCE_TIMEOUTS, 4);
        let balance_doublings_max = rare::bound(
            "doublings of a balancing",
            BALANCE_DOUBLINGS_MAX as usize,
            1,
        ) as u32;
        let timeouts = timeouts << self.handovers.1.min(balance_doublings_max);
        if self.led_ticks < timeouts * group.limits.election_ticks as usize {
            return;
        }
        self.led_ticks = 0;
        if can_lead(group, &group.raft.status(), place.leader) {
            self.handovers.1 += 1;
            let _ = group.raft.transfer_leadership(Some(place.leader));
        }
    }
}

/// Returns true unless a shard has been recovered without this replica.
fn is_of_epoch(group: &RaftGroup, order: &ShardOrder) -> bool {
    let placed = order.placement().shard(group.outbox.shard);
    !placed.has_left_behind(group.raft.term())
}

/// Returns true if a group has the nodes of a place as voters, and no other members.
fn has_only(membership: &Membership, place: &ShardPlace) -> bool {
    membership.voters == place.nodes && membership.learners.is_empty()
}

/// Returns true if a node is another voter that is up to date, and has no lower priority.
fn can_lead(group: &RaftGroup, status: &ReplicaStatus, id: NodeId) -> bool {
    let is_ready = status.progress.get(&id).is_some_and(|peer| {
        let is_near = peer.matched + group.limits.log_entries_kept >= status.commit;
        peer.active && peer.state == PeerState::Replicate && is_near
    });
    is_ready && group.raft.membership().voters.contains(&id) && group.raft.may_yield_to(id)
}
