//! A cluster in Kubernetes, as the Helm chart installs it. The pod with ordinal n has slot n + 1, and a machine whose disk is its
//! volume.
//!
//! * [`objects`], [`api_server`], [`controller`]: Kubernetes; [`operator`]: the steps of the plan.
//! * [`turns`], [`stays`], [`job`]: the oracles `TURN`, `STAY` and `ROLL`.
//!
//! Left out: HTTPS, and the codes by which peers prove their secret. A link compares the names of the secrets instead.

mod api_server;
mod controller;
mod job;
mod objects;
mod operator;
mod stays;
mod turns;

use std::{collections::VecDeque, sync::Arc};

use madsim::net::NetSim;
use parking_lot::Mutex;
use sisyphus::{
    gateway::SHARD,
    lifecycle::{Dialer, StatefulSet},
    types::NodeId,
};

pub(super) use self::objects::{SET, pod_name};
use self::{
    api_server::ApiConnection, objects::KubernetesObjects, stays::MemberTenures, turns::TurnOracle,
};
use super::{
    WorldLink,
    failure_policy::Copies,
    fleet::{LaunchSpec, address_of},
    peer_ports::PeerPortClient,
    server,
};
use crate::plan::{PODS_MAX, Plan};

/// The machine of the pod with ordinal 0, if it were no founder. No member has such an id, so a pod can start under that of its
/// machine until the cluster has chosen one.
const LATER_MACHINES: u64 = 200;

/// The address of the machine on which Kubernetes and the operator run.
const CONTROL_PLANE: [u8; 4] = [10, 0, 2, 2];

/// The state of Kubernetes, and of the operator of the set.
pub(crate) struct Kubernetes {
    world: WorldLink,
    objects: Mutex<KubernetesObjects>,
    tenures: Mutex<MemberTenures>,
    turns: Mutex<TurnOracle>,
    /// The faults whose steps the operator has not completed, by their indices in the plan.
    steps: Mutex<VecDeque<usize>>,
}

/// Returns the machine of a pod.
fn machine_of(plan: &Plan, ordinal: usize) -> NodeId {
    match ordinal as u64 {
        founder if founder < plan.nodes => NodeId(founder + 1),
        later => NodeId(LATER_MACHINES + later),
    }
}

/// Returns the machines of the pods that a plan may add to its founders.
pub(super) fn later_machines(plan: &Plan) -> impl Iterator<Item = NodeId> {
    let pods = plan.deployment.chart().map_or(0, |_| PODS_MAX);
    (plan.nodes as usize..pods).map(|ordinal| machine_of(plan, ordinal))
}

/// Returns the name of a pod in the Service for peers.
pub(super) fn host_name(pod: &str) -> String {
    format!("{pod}.{SET}-peers")
}

impl Kubernetes {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(Kubernetes {
            world,
            objects: Mutex::default(),
            tenures: Mutex::default(),
            turns: Mutex::default(),
            steps: Mutex::default(),
        })
    }
    /// Creates the machines of all pods, and starts Kubernetes and the operator. No process runs before the installation.
    pub(super) fn start(self: &Arc<Self>) {
        let world = self.world.get();
        for ordinal in 0..PODS_MAX {
            let machine = machine_of(&world.plan, ordinal);
            let name = pod_name(ordinal);
            NetSim::current().add_dns_record(&host_name(&name), address_of(machine).ip());
            server::start(&world, machine, LaunchSpec::named(name));
            world.hold_down(machine);
        }
        let control_plane = world.helper("kubernetes", CONTROL_PLANE);
        control_plane.spawn(self.clone().control_pods());
        control_plane.spawn(self.clone().operate_set());
    }

    /// Returns the node on the machine of a pod.
    pub(crate) fn pod_node(&self, ordinal: usize) -> NodeId {
        let world = self.world.get();
        world.occupant(machine_of(&world.plan, ordinal))
    }

    fn ordinal_of(&self, node: NodeId) -> Option<usize> {
        (0..PODS_MAX).find(|ordinal| self.pod_node(*ordinal) == node)
    }

    /// Returns the addresses that the ConfigMap gives to pods; none before the bootstrap is recorded.
    pub(super) fn recorded_join(&self) -> Vec<String> {
        Vec::from_iter(self.objects.lock().join.clone())
    }

    /// Returns the StatefulSet as a starting process of `node` sees it; `None` in other deployments.
    pub(super) fn orchestrator(&self, node: NodeId, dialer: Dialer) -> Option<StatefulSet> {
        let world = self.world.get();
        world.plan.deployment.chart()?;
        let ordinal = self.ordinal_of(node)?;
        self.objects.lock().answered.remove(&ordinal);
        let api = Arc::new(ApiConnection::new(&world, Some(ordinal)));
        let ports = Arc::new(PeerPortClient::new(&world, Some(node)));
        Some(StatefulSet::new(SET, ordinal as u32, api, dialer, ports))
    }

    /// Returns true if `node` is a pod whose member was removed. If it starts again, it discards its data and joins anew.
    pub(super) fn is_removed_pod(&self, node: NodeId) -> bool {
        let world = self.world.get();
        world.plan.deployment.chart().is_some()
            && world.group(SHARD, |group| group.members.was_removed(node))
    }

    /// Returns true if `node` has lost its volume so early that it takes its old id again if it reaches nobody.
    pub(super) fn may_bootstrap_again(&self, node: NodeId) -> bool {
        self.tenures.lock().has_lost_early(node)
    }

    /// Shows the oracles the state that a fault is about to change. It may have begun after the last round of the controller.
    pub(super) fn observe_before_fault(&self) {
        self.turns.lock().forget_spared(&self.world.get());
    }

    /// Returns true if a node accepts clients, and follows a leader that it can reach.
    fn is_ready(&self, node: NodeId) -> bool {
        let world = self.world.get();
        let services = world.services(node);
        let leader_at = |node| world.server(node)?.leader(SHARD);
        services.is_some_and(|services| services.gateway.has_caught_up())
            && leader_at(node).is_some_and(|leader| {
                leader_at(leader) == Some(leader) && !world.net.is_cut(node, leader)
            })
    }

    /// Returns true if the rollout is complete, the bootstrap is recorded, and the pods are the voters and the only members.
    fn is_rolled_out(&self) -> bool {
        let world = self.world.get();
        let objects = self.objects.lock();
        let roster = world.agreed_roster();
        let votes = |ordinal| roster.membership.voters.contains(&self.pod_node(ordinal));
        objects.is_rolled_out()
            && roster.members.len() == objects.replicas
            && roster.members.iter().all(|member| member.data_dir_id != 0)
            && self.tenures.lock().have_volumes(&roster)
            && !roster.membership.is_joint()
            && (0..objects.replicas).all(votes)
    }

    /// Returns true while the operator has steps left, or the members do not match the pods yet.
    pub(super) fn is_set_changing(&self) -> bool {
        let world = self.world.get();
        world.plan.deployment.chart().is_some()
            && (!self.steps.lock().is_empty() || !self.is_rolled_out())
    }

    /// Describes the set and its pods, each on a new line; empty in other deployments.
    pub(crate) fn describe_set(&self) -> String {
        let world = self.world.get();
        if world.plan.deployment.chart().is_none() {
            return String::new();
        }
        let lines = self.objects.lock().describe();
        lines.iter().map(|line| format!("\n{line}")).collect()
    }

    /// Gives an empty volume to the pod of `node`, whose data is unusable, and starts it.
    pub(super) fn replace_volume(&self, node: NodeId) {
        let world = self.world.get();
        if let Some(ordinal) = self.ordinal_of(node) {
            self.lose_volume(ordinal);
            world.with_node(node, |state| state.unusable = false);
            world.release(node);
        }
    }

    /// Empties the volume of a pod that is still wanted.
    pub(crate) fn lose_volume(&self, ordinal: usize) {
        let is_early = self.recorded_join().is_empty();
        let now_ms = self.world.get().now_ms();
        let node = self.pod_node(ordinal);
        (self.tenures.lock()).time_loss(node, ordinal, now_ms, is_early);
        self.empty_volume(ordinal);
    }

    /// Ends the process of a pod, and empties its volume. The objects may be locked.
    fn empty_volume(&self, ordinal: usize) {
        let world = self.world.get();
        let node = self.pod_node(ordinal);
        let roster = world.agreed_roster();
        let mut tenures = self.tenures.lock();
        tenures.record_serving(&world);
        tenures.lose_volume(ordinal, &roster);
        drop(tenures);
        world.restart_after(node, || world.wipe(node));
        world.weigh_loss(Copies::None);
    }
}
