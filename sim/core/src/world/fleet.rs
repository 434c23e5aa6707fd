//! The machines of a run: the node on each of them, and the configuration that it starts with.
//!
//! * A *machine* keeps its name and address, whatever happens to its disk. It is named after its first node.
//! * A *node* is a member of the cluster. It lives on one machine.
//! * A *slot* is the stable number under which plans and clients address a node. A node that replaces another
//!   one takes over its slot.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
};

use serde_json::json;
use sisyphus::{
    client::{ClientSecurity, Login},
    cluster::Roster,
    config::{Advertise, Config, InitialMember, Limits, Listen, Tls},
    gateway::SHARD,
    machine::ROOT,
    types::NodeId,
};

use super::World;
use crate::{api::ROOT_PASSWORD, oracle::Violation, trace::EventSource};

/// The name of every simulated cluster.
const CLUSTER: &str = "simulated";

/// The launch parameters of a node, besides its limits.
#[derive(Clone, Debug, Default)]
pub(super) struct LaunchSpec {
    /// The node's name.
    pub name: String,
    /// The addresses of members that it asks to be added; empty for a founder that is not late.
    pub join: Vec<String>,
}

impl LaunchSpec {
    /// The parameters of a founder.
    pub fn founder(node: NodeId) -> Self {
        LaunchSpec {
            name: node.to_string(),
            join: Vec::new(),
        }
    }
}

/// The machines and nodes of a run, and the membership change in progress.
#[derive(Default)]
pub(super) struct Fleet {
    /// The node in each slot: members, and nodes that are being added.
    pub slots: BTreeMap<u64, NodeId>,
    /// Nodes that are being removed or replaced.
    pub leaving: BTreeSet<NodeId>,
    /// The node on each machine, if it is not the machine's first one.
    pub occupants: BTreeMap<NodeId, NodeId>,
    /// The machine whose disk was emptied, until a member votes from there again.
    pub returning: Option<NodeId>,
    /// Removed nodes whose machines are still on.
    pub lingering: BTreeSet<NodeId>,
    /// The number of times that each machine has moved to another address.
    pub moves: BTreeMap<NodeId, u16>,
    /// The only node of the run at whose address something else may answer, and true while it does.
    pub impersonated: Option<(NodeId, bool)>,
    /// Spare machines in use.
    pub spares_taken: u64,
    /// Set while a membership change is in progress.
    pub is_changing: bool,
}

impl Fleet {
    /// The founders, each in the slot of its own id.
    pub fn founders(nodes: impl Iterator<Item = NodeId>) -> Self {
        Fleet {
            slots: nodes.map(|node| (node.0, node)).collect(),
            ..Fleet::default()
        }
    }
}

/// Returns the address of a machine.
pub(super) fn address_of(machine: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, machine.0 as u8], 9_000))
}

/// Returns whether `node` votes and no membership change is in progress.
pub(super) fn votes(roster: &Roster, node: NodeId) -> bool {
    let membership = &roster.membership;
    membership.voters.contains(&node) && !membership.is_joint()
}

impl World {
    /// Returns the members and the nodes that are being added, by slot.
    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.fleet.lock().slots.values().copied().collect()
    }

    /// Returns the slots of these nodes.
    pub(crate) fn slots(&self) -> Vec<NodeId> {
        let fleet = self.fleet.lock();
        fleet.slots.keys().copied().map(NodeId).collect()
    }

    /// Returns the node in this slot.
    pub(crate) fn node_in_slot(&self, slot: NodeId) -> NodeId {
        let fleet = self.fleet.lock();
        fleet.slots.get(&slot.0).copied().unwrap_or(slot)
    }

    /// Returns whether `node` is a member or is being added.
    pub(crate) fn is_present(&self, node: NodeId) -> bool {
        self.fleet.lock().slots.values().any(|id| *id == node)
    }

    /// Returns the node on this machine.
    pub(super) fn occupant(&self, machine: NodeId) -> NodeId {
        let fleet = self.fleet.lock();
        fleet.occupants.get(&machine).copied().unwrap_or(machine)
    }

    /// Returns the address at which clients reach `node`.
    pub(crate) fn address(&self, node: NodeId) -> SocketAddr {
        address_of(self.with_node(node, |state| state.machine))
    }

    /// Returns the machine of `node` in madsim, once it has started.
    pub(crate) fn sim_node(&self, node: NodeId) -> Option<madsim::task::NodeId> {
        self.with_node(node, |state| state.sim_node)
    }

    /// Returns the zone of the machine of `node`; empty if there are none.
    pub(crate) fn zone(&self, node: NodeId) -> String {
        let machine = self.with_node(node, |state| state.machine);
        let zone = machine.0.checked_rem(self.plan.zones);
        zone.map_or_else(String::new, |zone| format!("zone-{zone}"))
    }

    /// Returns the present address of a machine for peers. `name` is that of its first node.
    fn peer_address(&self, machine: NodeId, name: &str) -> String {
        let moves = self.fleet.lock().moves.get(&machine).copied();
        format!("{name}:{}", 1 + moves.unwrap_or(0))
    }

    /// Gives another address for peers to the machine of `node`, which is down.
    pub(super) fn relocate(&self, node: NodeId) {
        let machine = self.with_node(node, |state| state.machine);
        *self.fleet.lock().moves.entry(machine).or_default() += 1;
    }

    /// Returns whether the machine of `node` has ever moved.
    pub(super) fn has_moved(&self, node: NodeId) -> bool {
        let machine = self.with_node(node, |state| state.machine);
        self.fleet.lock().moves.contains_key(&machine)
    }

    /// Returns the entry of a founder in a configuration that is written now.
    fn founder(&self, node: NodeId) -> InitialMember {
        let LaunchSpec { name, .. } = LaunchSpec::founder(node);
        InitialMember {
            id: node,
            peer: self.peer_address(node, &name),
            client: address_of(node).to_string(),
            name,
        }
    }

    /// Returns the addresses of all other nodes, for a node that joins them.
    pub(super) fn addresses_for(&self, node: NodeId) -> Vec<String> {
        let nodes = self.node_ids().into_iter();
        let others = nodes.filter(|other| *other != node);
        others.map(|node| self.address(node).to_string()).collect()
    }

    /// Returns whether a membership change is in progress or due.
    pub(crate) fn is_changing_members(&self) -> bool {
        let fleet = self.fleet.lock();
        let is_unusable = |node: &NodeId| self.with_node(*node, |state| state.unusable);
        fleet.is_changing || fleet.slots.values().any(is_unusable)
    }

    /// Returns the membership as each running server knows it.
    pub(crate) fn rosters(&self) -> Vec<Roster> {
        let nodes = self.node_ids().into_iter();
        let servers = nodes.filter_map(|node| self.server(node));
        let rosters = servers.filter_map(|server| server.roster(SHARD).ok());
        rosters.map(|roster| roster.borrow().clone()).collect()
    }

    /// Returns the voters, or `None` while the membership is changing.
    pub(crate) fn settled_voters(&self) -> Option<BTreeSet<NodeId>> {
        if self.fleet.lock().is_changing {
            return None;
        }
        let rosters = self.rosters().into_iter();
        let newest = rosters.max_by_key(|roster| roster.since)?;
        let membership = newest.membership;
        let is_settled = !membership.is_joint() && membership.learners.is_empty();
        is_settled.then(|| membership.voters.iter().copied().collect())
    }

    /// Returns the limits that `node` runs with.
    pub(super) fn limits(&self, node: NodeId) -> Limits {
        let own = self.with_node(node, |state| state.limits.clone());
        own.unwrap_or_else(|| self.plan.limits.clone())
    }

    /// Returns the id of the cluster.
    pub(crate) fn cluster_id(&self) -> u64 {
        self.config(self.node_ids()[0]).cluster_id()
    }

    /// Returns the means of a client that logs in as the administrator, if there are users.
    pub(crate) fn security(&self) -> ClientSecurity {
        let login = self.plan.users.then(|| Login {
            name: ROOT.to_owned(),
            password: ROOT_PASSWORD.to_owned(),
        });
        ClientSecurity {
            login,
            ..ClientSecurity::default()
        }
    }

    /// Returns the configuration that `node` starts with.
    pub(super) fn config(&self, node: NodeId) -> Config {
        let (machine, launch) = self.with_node(node, |state| (state.machine, state.launch.clone()));
        self.config_on(machine, launch, self.limits(node))
    }

    /// Returns the configuration with which a founder starts for the first time.
    pub(super) fn founder_config(&self, node: NodeId) -> Config {
        self.config_on(node, LaunchSpec::founder(node), self.plan.limits.clone())
    }

    fn config_on(&self, machine: NodeId, launch: LaunchSpec, limits: Limits) -> Config {
        let LaunchSpec { name, join } = launch;
        let is_founder = join.is_empty();
        let is_late = self.plan.is_late_founder(machine);
        let founders = self.plan.node_ids().filter(|_| is_founder || is_late);
        let founders = founders.map(|node| self.founder(node));
        Config {
            cluster: CLUSTER.to_owned(),
            node: if is_founder { machine } else { NodeId(0) },
            advertise: Some(Advertise {
                peer: self.peer_address(machine, &name),
                client: address_of(machine).to_string(),
            }),
            data_dir: PathBuf::from(&name),
            name: Some(name),
            join,
            log: String::new(),
            listen: Listen::default(),
            tls: Tls::default(),
            auth: self.plan.api.auth(),
            cluster_secret_file: None,
            stateful_set: None,
            join_user_file: None,
            members: founders.collect(),
            backup: self.backup_schedule(),
            history: self.plan.history.unwrap_or_default(),
            limits,
        }
    }

    /// Gives the machine and the running process of `old` to the node `new`: the process has learned that this
    /// is its id. Returns false if the run has no drive for that id.
    pub(super) fn hand_over(&self, old: NodeId, new: NodeId) -> bool {
        if !self.drives.contains_key(&new) {
            let what = format!("{old} returned with the id {new}, for which there is no machine");
            self.report(Violation::new("LIVE", what));
            return false;
        }
        let state = self.with_node(old, super::processes::ManagedNode::hand_over);
        let machine = state.machine;
        self.nodes.lock().insert(new, state);
        let mut fleet = self.fleet.lock();
        fleet.occupants.insert(machine, new);
        for node in fleet.slots.values_mut().filter(|node| **node == old) {
            *node = new;
        }
        drop(fleet);
        self.saw("a node restarted with an empty disk");
        self.note(
            EventSource::World,
            "member-replaced",
            &[old.0, new.0],
            || json!({ "text": format!("{new} replaces {old}") }),
        );
        true
    }
}
