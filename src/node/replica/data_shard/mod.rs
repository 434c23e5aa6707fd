//! The duties of a data shard's leader: it gets revisions for its requests (`sequencer`, `allocator`), brings its members to its place
//! (`members`), reports its progress to the system group, and hands over to the leader that the place names (`leadership`).
//!
//! All of this goes through the replica of the system group on the same node, and acts on its applied state. So a leader whose node
//! is cut off from the system group, or does not apply its entries, hands the shard to another voter (`system_watch`).

mod allocator;
mod leadership;
mod members;
mod order_check;
mod sequencer;
mod system_watch;

use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;

pub(crate) use self::allocator::Allocator;
use self::{
    leadership::{Balancing, FirstElection},
    sequencer::Sequencer,
    system_watch::{SystemSigns, SystemWatch},
};
use super::{
    group::RaftGroup,
    handle::{Shard, SystemLink},
    inputs::LocalRequest,
    proposer::{Proposer, RequestStep},
    resources::NodeResources,
};
use crate::{
    cluster::Roster,
    env::{
        rare,
        task::{oneshot, watch},
    },
    machine::{Reader, ShardCommand, ShardOrder, ShardPlace, ShardReport},
    raft::{Membership, MembershipChange},
    rpc::{LeaderRequest, LeaderResult},
    types::Term,
};

/// The number of election timeouts for which a leader waits for the system group at first.
const SYSTEM_TIMEOUTS: u32 = 4;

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
    /// The number of ticks for which this replica has led.
    led_ticks: u32,
    system_watch: SystemWatch,
    first_election: FirstElection,
    balancing: Balancing,
    /// The last term in which it has tried to hand over because it is to leave the shard.
    yielded: Term,
}

/// Returns the request that commits a command in the system group, and the receiver of its result.
fn system_request(
    command: &ShardCommand,
    arrived_us: u64,
) -> (LocalRequest, oneshot::Receiver<LeaderResult>) {
    let (waiter, result) = oneshot::channel();
    let request = LocalRequest::Leader {
        request: LeaderRequest::Write(command.encode()),
        waiter,
        arrived_us,
        expires_us: u64::MAX,
    };
    (request, result)
}

impl DataDuties {
    /// Creates the duties of a replica that starts.
    pub fn new(node: &NodeResources, reader: Reader, roster: watch::Receiver<Roster>) -> Self {
        let link = node.system.clone();
        let system = link.get();
        DataDuties {
            sequencer: Sequencer::new(system.clone(), node.allocator.clone(), reader.clone()),
            link,
            system,
            reader,
            roster,
            report: None,
            led_ticks: 0,
            system_watch: SystemWatch::default(),
            first_election: FirstElection::default(),
            balancing: Balancing::default(),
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
        let patience_ticks = self
            .system_watch
            .patience_ticks(least_patience_ticks(group));
        self.sequencer.advance(group, proposer, patience_ticks);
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
        self.first_election.tick(group, &self.system.reader);
        self.balancing.count(group);
        let signs = self.system_signs(group);
        let gives_up = (self.system_watch).tick(signs, self.led_ticks, least_patience_ticks(group));
        let Some(proposed) = self.sequencer.proposed() else {
            self.report = None;
            self.led_ticks = 0;
            return;
        };
        self.led_ticks = self.led_ticks.saturating_add(1);
        if gives_up {
            rare::probe("a leader gave its shard up, for lack of the system group");
            let is_new = !group.raft.is_transferring_leadership();
            if group.raft.transfer_leadership(None).is_ok() && is_new {
                self.system_watch.gave_up();
            }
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
            Some(place) if !has_only(group.raft.membership(), &place) => {
                self.change_members(group, &place)
            }
            Some(place) if !self.system_watch.is_slow() => {
                self.balancing.hand_over(group, place.leader)
            }
            _ => {}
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
            && let Some(to) = successors.find(|id| group.can_lead(&status, *id))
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

    /// Returns the state of the system group at this tick.
    fn system_signs(&mut self, group: &RaftGroup) -> SystemSigns {
        let ticks_since = |us: u64| {
            let ticks = group
                .now_us()
                .saturating_sub(us)
                .div_ceil(group.limits.tick_ms * 1_000);
            u32::try_from(ticks).unwrap_or(u32::MAX)
        };
        let board = &self.system.board;
        SystemSigns {
            leaderless_ticks: board.leaderless_since_us().map_or(0, ticks_since),
            is_unheard: group.findings.is_cut_off.load(Relaxed),
            is_stalled: board.read().is_stalled,
            waited_ticks: self.sequencer.waits_since_us().map_or(0, ticks_since),
            lagged_ticks: self.sequencer.lags_since_us().map_or(0, ticks_since),
            has_timed_out: self.sequencer.take_timeout(),
        }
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
            let (request, result) = system_request(&command, group.now_us());
            if self.system.requests.try_send(request).is_ok() {
                self.report = Some((result, least_patience_ticks(group)));
            }
        }
    }
}

/// Returns the number of ticks for which a leader waits for the system group at first.
fn least_patience_ticks(group: &RaftGroup) -> u32 {
    SYSTEM_TIMEOUTS * group.limits.election_ticks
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
