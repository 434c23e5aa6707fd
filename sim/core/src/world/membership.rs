//! Membership changes by an operator: adding, removing and replacing nodes.
//!
//! A lost machine is gone for good, whatever its node had promised. Through any server that answers, the
//! operator requests a new member in its place (Raft's thesis §4.3), starts it on an empty disk under the id
//! that the leader chose, and is done when it votes. Clients find the new node in the slot of the old one.
//! There is one change at a time. A second machine that is lost meanwhile waits for its turn, unless a removal needs it to go first.
//!
//! Half of the machines whose nodes were removed stay on or are switched on once more. Those nodes must stop by
//! themselves.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::json;
use sisyphus::{
    cluster::{AdminCommand, Roster},
    env::task::select,
    gateway::SHARD,
    node::RequestError,
    raft::Aim,
    types::{Endpoint, NodeId},
};

use super::{
    WorldLink,
    fleet::{LaunchSpec, votes},
    server,
};
use crate::{
    draw::{Stream, draw},
    oracle::Violation,
    trace::EventSource,
};

/// The time that one server has to carry out an admin command.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(400);

/// The removed nodes whose machines stay on.
const LINGERS: Stream = Stream::new("removed and left on");

/// The removed nodes whose machines are switched on again.
const WAKES: Stream = Stream::new("removed and switched on");

/// The size beyond which an operator adds no node.
const GROWN_NODES_MAX: usize = 12;

/// The operator who changes the members, and upgrades them.
pub(crate) struct MemberOperator {
    pub(super) world: WorldLink,
    /// Removed nodes whose machines are still on.
    lingering: Mutex<BTreeSet<NodeId>>,
}

impl MemberOperator {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(MemberOperator {
            world,
            lingering: Mutex::default(),
        })
    }

    /// Reserves the right to change the membership. Returns false if another change is in progress.
    pub(super) fn begin_change(&self) -> bool {
        let world = &self.world.get();
        !std::mem::replace(&mut world.fleet.lock().is_changing, true)
    }

    /// Puts a node on a new machine in the place of `old`, whose data is unusable, as soon as no other change is in progress and if it
    /// is still a member then. Runs on a machine that never fails.
    pub(super) async fn replace(self: Arc<Self>, old: NodeId) {
        let world = &self.world.get();
        if world.plan.deployment.chart().is_some() {
            return world.kubernetes.replace_volume(old);
        }
        let is_leaving = || world.fleet.lock().leaving.contains(&old);
        world
            .until(|| !world.is_present(old) || !is_leaving() && self.begin_change())
            .await;
        if !world.is_present(old) {
            return;
        }
        world.fleet.lock().leaving.insert(old);
        let Some((new, launch)) = Box::pin(self.request_replacement(old)).await else {
            return;
        };
        {
            let mut fleet = world.fleet.lock();
            let slot = fleet.slots.iter().find(|(_, id)| **id == old);
            let slot = slot.map(|(slot, _)| *slot).expect("it had a slot");
            fleet.slots.insert(slot, new);
        }
        world.note(
            EventSource::World,
            "member-replaced",
            &[old.0, new.0],
            || json!({ "text": format!("{new} replaces {old}") }),
        );
        self.start_member(new, launch, false).await;
        world.fleet.lock().leaving.remove(&old);
    }

    /// Adds a node, unless the cluster is too large for that. It becomes a voter, unless it is to stay a `learner`.
    pub(super) async fn grow(self: Arc<Self>, learner: bool) {
        let world = &self.world.get();
        if world.node_ids().len() >= GROWN_NODES_MAX || !self.begin_change() {
            return;
        }
        let name = format!("new-at-{}", world.now_us());
        let Some((new, launch)) = Box::pin(self.request_addition(name, learner)).await else {
            return;
        };
        world.fleet.lock().slots.insert(new.0, new);
        let detail = || json!({ "text": format!("{new} is added") });
        world.note(EventSource::World, "member-added", &[new.0], detail);
        self.start_member(new, launch, learner).await;
    }

    /// Requests a member in the place of `old`. Returns its id and its launch, or `None` if the run has no machine for it.
    async fn request_replacement(self: &Arc<Self>, old: NodeId) -> Option<(NodeId, LaunchSpec)> {
        let world = &self.world.get();
        if world.has_etcd_flags() {
            return self.replace_by_url(old).await;
        }
        let name = format!("replacement-of-{old}");
        let order = AdminCommand::Replace {
            old,
            name: name.clone(),
            peer: peer_url(&name),
        };
        Some((
            self.create_member(&order, &name).await?,
            LaunchSpec::named(name),
        ))
    }

    /// Does the same for a further member.
    async fn request_addition(
        self: &Arc<Self>,
        name: String,
        learner: bool,
    ) -> Option<(NodeId, LaunchSpec)> {
        let world = &self.world.get();
        if world.has_etcd_flags() {
            return self.add_by_url(name).await;
        }
        let order = AdminCommand::Add {
            name: name.clone(),
            peer: peer_url(&name),
            learner,
        };
        Some((
            self.create_member(&order, &name).await?,
            LaunchSpec::named(name),
        ))
    }

    /// Starts a new member, and waits until it votes, or has started as a `learner`.
    async fn start_member(self: &Arc<Self>, new: NodeId, launch: LaunchSpec, learner: bool) {
        let world = &self.world.get();
        let join = world.addresses_for(new);
        server::start(world, new, LaunchSpec { join, ..launch });
        // The leader promotes every other learner by itself.
        if !learner && world.agreed_roster().membership.learners.get(&new) == Some(&Aim::Stay) {
            self.insist_on(&AdminCommand::Promote(new)).await;
        }
        // If a reply was lost, the node has joined a second time, in its own place.
        let is_done = |node| match learner {
            true => world
                .node_ids()
                .into_iter()
                .any(|other| world.knows_directory(other, node)),
            false => world.rosters().iter().any(|roster| votes(roster, node)),
        };
        // One whose disk is damaged meanwhile is replaced by the next change.
        let is_unusable = |node| world.with_node(node, |it| it.unusable);
        world
            .until(|| is_done(world.occupant(new)) || is_unusable(world.occupant(new)))
            .await;
        world.fleet.lock().is_changing = false;
    }

    /// Returns whether the cluster can do without `node`.
    fn may_remove(&self, node: NodeId) -> bool {
        let world = &self.world.get();
        let mut voters = world.agreed_roster().membership.voters;
        // A forced cluster lists its former members until it has applied its first entry.
        voters.retain(|other| *other != node && world.is_present(*other));
        let impaired = &voters & &world.impaired();
        world.is_present(node) && voters.len() > 1 && 2 * impaired.len() < voters.len()
    }

    /// Removes `node`, if the cluster can do without it.
    pub(super) async fn shrink(self: Arc<Self>, node: NodeId) {
        let world = &self.world.get();
        if !self.may_remove(node) || !self.begin_change() {
            return;
        }
        world.fleet.lock().leaving.insert(node);
        let is_known = world.is_known_everywhere(node);
        self.insist_on_removal(node).await;
        world.fleet.lock().slots.retain(|_, id| *id != node);
        let detail = || json!({ "text": format!("{node} is removed") });
        world.note(EventSource::World, "member-removed", &[node.0], detail);
        let lingers = draw(world.plan.seed, LINGERS, node.0).chance(0.5);
        // Its machine may have returned as another member meanwhile.
        if !lingers && world.successor(node) == node {
            world.hold_down(node);
        }
        if world.has_etcd_flags() && is_known {
            Box::pin(self.start_removed_wrongly(node)).await;
        }
        let mut fleet = world.fleet.lock();
        if lingers {
            self.lingering.lock().insert(node);
        }
        fleet.leaving.remove(&node);
        fleet.is_changing = false;
    }

    /// Repeats the removal of `node` until it is done. A machine that is lost meanwhile is replaced first, as the refusals advise:
    /// the replicas or the vote of `node` may have no other place to go. Of two lost ones, a standby goes before a voter.
    pub(super) async fn insist_on_removal(&self, node: NodeId) {
        let world = &self.world.get();
        let is_lost = |id| world.with_node(id, |it| it.unusable);
        let is_standby = |id| world.group(SHARD, |group| group.membership.is_standby(id));
        let goes_first = |other| !is_lost(node) || is_standby(other) && !is_standby(node);
        let is_other_lost = || {
            let mut others = world.node_ids().into_iter().filter(|other| *other != node);
            others.any(|other| is_lost(other) && goes_first(other))
        };
        let order = AdminCommand::Remove(node);
        loop {
            select! {
                biased;
                () = self.insist_on(&order) => return,
                () = world.until(is_other_lost) => world.fleet.lock().is_changing = false,
            }
            world
                .until(|| !is_other_lost() && self.begin_change())
                .await;
        }
    }

    /// Restarts half of the removed nodes whose machines are on.
    pub(crate) fn restart_removed(&self) {
        let world = &self.world.get();
        let lingering = self.lingering.lock().clone();
        for node in lingering {
            if draw(world.plan.seed, WAKES, node.0).chance(0.5) {
                world.restart_after(node, || {});
            }
        }
    }

    /// Waits until all removed nodes have stopped, by themselves or because a member told them (thesis §4.2.3).
    pub(crate) async fn await_removed(&self, deadline: u64) -> Result<(), Violation> {
        let world = &self.world.get();
        let lingering = self.lingering.lock().clone();
        for node in lingering {
            world
                .await_owed(
                    deadline,
                    format!("the removed node {node} does not stop"),
                    || !self.runs_on(node),
                )
                .await?;
        }
        Ok(())
    }

    /// Returns whether a removed node runs although its drive is sound and it knows a member that would tell it.
    fn runs_on(&self, node: NodeId) -> bool {
        let world = &self.world.get();
        let Some(server) = world.server(node).filter(|_| world.is_sound(node)) else {
            return false;
        };
        let roster = server.roster(SHARD).map(|roster| roster.borrow().clone());
        let members = roster.map_or_else(|_| Default::default(), |roster| roster.members);
        let present = world.node_ids();
        let mut known = present.iter().filter_map(|other| members.get(*other));
        let knows_member =
            known.any(|member| member.client.is_some() || !world.has_moved(member.id));
        server.status().failure.is_none() && knows_member
    }

    /// Transfers the leadership to `node`, if the first server that is asked can do that.
    pub(super) async fn transfer_leadership(self: Arc<Self>, node: NodeId) {
        let world = &self.world.get();
        let order = AdminCommand::Lead(Some(node));
        if let Some(node) = world.node_ids().first() {
            self.send_command(*node, &order).await;
        }
    }

    /// Asks `node` to transfer its leadership, as before a shutdown.
    pub(super) fn resign(&self, node: NodeId) {
        let world = &self.world.get();
        if let Some(server) = world.server(node) {
            madsim::task::spawn(async move { server.step_down().await });
        }
    }

    /// Requests a new member. Returns its id, or `None` if the run has no machine for that id.
    pub(super) async fn create_member(&self, order: &AdminCommand, name: &str) -> Option<NodeId> {
        let world = &self.world.get();
        self.insist_on(order).await;
        let url = peer_url(name);
        let members = world.agreed_roster().members;
        let new = members.iter().find(|it| it.peer.as_ref() == Some(&url))?.id;
        // A cluster that has lost writes may assign an id again. After a violation the operator has not insisted.
        if world.has_failed() || world.is_beyond() && world.nodes.lock().contains_key(&new) {
            return None;
        }
        if !world.drives.contains_key(&new) {
            let what =
                format!("the member {name:?} got the id {new}, for which there is no machine");
            world.report(Violation::new("LIVE", what));
            return None;
        }
        Some(new)
    }

    /// Repeats an admin command until some server has carried it out.
    pub(super) async fn insist_on(&self, order: &AdminCommand) {
        let world = &self.world.get();
        let is_carried_out = || order.is_fulfilled(&world.agreed_roster());
        let attempt = |number, node| async move {
            // The reply to an earlier attempt may have been lost. A lost learner never catches up.
            if is_carried_out() || matches!(order, AdminCommand::Promote(id) if world.is_lost(*id))
            {
                return Some(());
            }
            let result = self.send_command(node, &self.as_listed(order)).await;
            // Only this attempt can have carried it out.
            if let (0, Some(Err(RequestError::Admin(error)))) = (number, result)
                && is_carried_out()
            {
                let what =
                    format!("`{order}` is reported as rejected, but was carried out: {error}");
                world.report(Violation::new("XO", what));
            }
            None
        };
        world.at_each_node(attempt).await;
    }

    /// Returns a replacement with the id under which the lost machine is listed now. Its node may have joined once more, unanswered.
    fn as_listed(&self, order: &AdminCommand) -> AdminCommand {
        let world = &self.world.get();
        let mut order = order.clone();
        let members = world.agreed_roster().members;
        if let AdminCommand::Replace { old, .. } = &mut order {
            let name = world.with_node(*old, |state| state.launch.name.clone());
            *old = members
                .iter()
                .find(|it| it.name == name)
                .map_or(*old, |it| it.id);
        }
        order
    }

    /// Sends an admin command to `node`. The rosters show the effect, whatever the reply.
    pub(crate) async fn send_command(
        &self,
        node: NodeId,
        order: &AdminCommand,
    ) -> Option<Result<Roster, RequestError>> {
        let world = &self.world.get();
        let order = order.clone();
        world
            .ask_gateway(node, COMMAND_TIMEOUT, |gateway, context| async move {
                gateway.admin(&order, &context).await
            })
            .await
    }
}

/// Returns the first peer URL of the node `name`.
pub(super) fn peer_url(name: &str) -> Endpoint {
    format!("{name}:1").parse().expect("a valid server name")
}
