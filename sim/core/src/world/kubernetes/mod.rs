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
use self::{api_server::ApiConnection, objects::KubernetesObjects, stays::MemberTenures};
use super::{
    World,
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
#[derive(Default)]
pub(super) struct Kubernetes {
    objects: Mutex<KubernetesObjects>,
    tenures: Mutex<MemberTenures>,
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

impl World {
    /// Creates the machines of all pods, and starts Kubernetes and the operator. No process runs before the installation.
    pub(super) fn start_kubernetes(self: &Arc<Self>) {
        for ordinal in 0..PODS_MAX {
            let machine = machine_of(&self.plan, ordinal);
            let name = pod_name(ordinal);
            NetSim::current().add_dns_record(&host_name(&name), address_of(machine).ip());
            server::start(self, machine, LaunchSpec::named(name));
            self.hold_down(machine);
        }
        let control_plane = self.helper("kubernetes", CONTROL_PLANE);
        control_plane.spawn(self.clone().control_pods());
        control_plane.spawn(self.clone().operate_set());
    }

    /// Returns the node on the machine of a pod.
    pub(crate) fn pod_node(&self, ordinal: usize) -> NodeId {
        self.occupant(machine_of(&self.plan, ordinal))
    }

    fn ordinal_of(&self, node: NodeId) -> Option<usize> {
        (0..PODS_MAX).find(|ordinal| self.pod_node(*ordinal) == node)
    }

    /// Returns the addresses that the ConfigMap gives to pods; none before the bootstrap is recorded.
    pub(super) fn recorded_join(&self) -> Vec<String> {
        Vec::from_iter(self.kubernetes.objects.lock().join.clone())
    }

    /// Returns the StatefulSet as a starting process of `node` sees it; `None` in other deployments.
    pub(super) fn orchestrator(
        self: &Arc<Self>,
        node: NodeId,
        dialer: Dialer,
    ) -> Option<StatefulSet> {
        self.plan.deployment.chart()?;
        let ordinal = self.ordinal_of(node)?;
        self.kubernetes.objects.lock().answered.remove(&ordinal);
        let api = Arc::new(ApiConnection::new(self, Some(ordinal)));
        let ports = Arc::new(PeerPortClient::new(self, Some(node)));
        Some(StatefulSet::new(SET, ordinal as u32, api, dialer, ports))
    }

    /// Returns true if `node` is a pod whose member was removed. If it starts again, it discards its data and joins anew.
    pub(super) fn is_removed_pod(&self, node: NodeId) -> bool {
        self.plan.deployment.chart().is_some()
            && self.group(SHARD, |group| group.members.was_removed(node))
    }

    /// Returns true if a node accepts clients, and follows a leader that it can reach.
    fn is_ready(&self, node: NodeId) -> bool {
        let services = self.with_node(node, |state| state.service.clone());
        let leader_at = |node| self.server(node)?.leader(SHARD);
        services.is_some_and(|services| services.gateway.has_caught_up())
            && leader_at(node).is_some_and(|leader| {
                leader_at(leader) == Some(leader) && !self.net.is_cut(node, leader)
            })
    }

    /// Returns true if the rollout is complete, the bootstrap is recorded, and the pods are the voters and the only members.
    fn is_rolled_out(&self) -> bool {
        let objects = self.kubernetes.objects.lock();
        let roster = self.agreed_roster();
        let votes = |ordinal| roster.membership.voters.contains(&self.pod_node(ordinal));
        objects.is_rolled_out()
            && roster.members.len() == objects.replicas
            && roster.members.iter().all(|member| member.data_dir_id != 0)
            && self.kubernetes.tenures.lock().have_volumes(&roster)
            && !roster.membership.is_joint()
            && (0..objects.replicas).all(votes)
    }

    /// Returns true while the operator has steps left, or the members do not match the pods yet.
    pub(super) fn is_set_changing(&self) -> bool {
        self.plan.deployment.chart().is_some()
            && (!self.kubernetes.steps.lock().is_empty() || !self.is_rolled_out())
    }

    /// Describes the set and its pods, each on a new line; empty in other deployments.
    pub(crate) fn describe_set(&self) -> String {
        if self.plan.deployment.chart().is_none() {
            return String::new();
        }
        let lines = self.kubernetes.objects.lock().describe();
        lines.iter().map(|line| format!("\n{line}")).collect()
    }

    /// Gives an empty volume to the pod of `node`, whose data is unusable, and starts it.
    pub(super) fn replace_volume(&self, node: NodeId) {
        if let Some(ordinal) = self.ordinal_of(node) {
            self.lose_volume(ordinal);
            self.with_node(node, |state| state.unusable = false);
            self.release(node);
        }
    }

    /// Ends the process of a pod, and empties its volume.
    pub(crate) fn lose_volume(&self, ordinal: usize) {
        let node = self.pod_node(ordinal);
        let roster = self.agreed_roster();
        let mut tenures = self.kubernetes.tenures.lock();
        tenures.record_serving(self);
        tenures.lose_volume(ordinal, &roster);
        drop(tenures);
        self.restart_after(node, || self.wipe(node));
    }
}
