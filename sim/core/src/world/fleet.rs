//! The machines of a run: the node on each of them, and what it was launched with.
//!
//! * A *machine* keeps its name and address, whatever happens to its disk. It is named after its first node.
//! * A *node* is a member of the cluster. It lives on one machine.
//! * A *slot* is the stable number under which plans and clients address a node. A node that replaces another
//!   one takes over its slot.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use serde_json::json;
use sisyphus::{
    client::{ClientSecurity, Login},
    cluster::Roster,
    config::{InitialMember, Limits},
    gateway::SHARD,
    machine::{ROOT, ShardPlacement, SlotMap},
    raft::Aim,
    rng::Rng,
    types::NodeId,
};

use super::World;
use crate::{
    api::ROOT_PASSWORD,
    disk::Drive,
    plan::{Plan, SPARES},
    server::PeerList,
    trace::EventSource,
};

/// The port of all machines for clients.
pub(super) const CLIENT_PORT: u16 = 2_379;

/// The launch parameters of a node, besides its limits.
#[derive(Clone, Debug, Default)]
pub(super) struct LaunchSpec {
    /// The node's name.
    pub name: String,
    /// The addresses of members that it asks to be added; empty for a founder that is not late.
    pub join: Vec<String>,
    /// The list that etcd's `member add` has printed for it.
    pub peers: Option<PeerList>,
}

impl LaunchSpec {
    /// The parameters of a node that is told of no other one.
    pub fn named(name: String) -> Self {
        LaunchSpec {
            name,
            ..LaunchSpec::default()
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
    /// The number of times that each machine has moved to another address.
    pub moves: BTreeMap<NodeId, u16>,
    /// The nodes of a rival cluster, which the configurations of the founders list.
    pub rivals: Vec<InitialMember>,
    /// The machines that an operator has upgraded; `None` once every new process gets the present version.
    pub upgraded: Option<BTreeSet<NodeId>>,

    /// Set while a membership change is in progress.
    pub is_changing: bool,
}

impl Fleet {
    /// The founders, each in the slot of its own id.
    pub fn founders(nodes: impl Iterator<Item = NodeId>) -> Self {
        Fleet {
            slots: nodes.map(|node| (node.0, node)).collect(),
            upgraded: Some(BTreeSet::new()),
            ..Fleet::default()
        }
    }
}

/// Returns the machines of the founders, and the spare ones.
pub(super) fn machine_ids(plan: &Plan) -> impl Iterator<Item = NodeId> + Clone + use<> {
    (1..=plan.nodes + SPARES).map(NodeId)
}

/// Returns the address of a machine.
pub(super) fn address_of(machine: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, machine.0 as u8], CLIENT_PORT))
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

    /// Returns the node that is on the machine of `node` now.
    pub(super) fn successor(&self, node: NodeId) -> NodeId {
        self.occupant(self.with_node(node, |state| state.machine))
    }

    /// Returns the drive in the machine of `node`.
    pub(crate) fn drive(&self, node: NodeId) -> &Drive {
        let machine = self.nodes.lock().get(&node).map(|state| state.machine);
        &self.drives[&machine.unwrap_or(node)]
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
        (self.zone_number(node)).map_or_else(String::new, |zone| format!("zone-{zone}"))
    }

    pub(super) fn zone_number(&self, node: NodeId) -> Option<u64> {
        self.with_node(node, |state| state.machine.0.checked_rem(self.plan.zones))
    }

    /// Gives another address for peers to the machine of `node`, from its next start on.
    pub(super) fn relocate(&self, node: NodeId) {
        let machine = self.with_node(node, |state| state.machine);
        *self.fleet.lock().moves.entry(machine).or_default() += 1;
    }

    /// Returns whether the machine of `node` has ever moved.
    pub(crate) fn has_moved(&self, node: NodeId) -> bool {
        let machine = self.with_node(node, |state| state.machine);
        self.fleet.lock().moves.contains_key(&machine)
    }

    /// Returns the addresses of all other nodes, for a node that joins them.
    pub(super) fn addresses_for(&self, node: NodeId) -> Vec<String> {
        let nodes = self.node_ids().into_iter();
        let others = nodes.filter(|other| *other != node);
        others.map(|node| self.address(node).to_string()).collect()
    }

    /// Returns whether a membership change is in progress or due.
    pub(crate) fn is_changing_members(&self) -> bool {
        if self.kubernetes.is_set_changing() {
            return true;
        }
        let fleet = self.fleet.lock();
        let is_unusable = |node: &NodeId| self.with_node(*node, |state| state.unusable);
        fleet.is_changing || !fleet.leaving.is_empty() || fleet.slots.values().any(is_unusable)
    }

    /// Returns whether every other node runs and knows the id of the data directory of `node`.
    pub(crate) fn is_known_everywhere(&self, node: NodeId) -> bool {
        let mut others = self.node_ids().into_iter().filter(|other| *other != node);
        self.is_present(node) && others.all(|other| self.knows_directory(other, node))
    }

    /// Returns whether `observer` runs and knows the id of the data directory of `node`.
    pub(crate) fn knows_directory(&self, observer: NodeId, node: NodeId) -> bool {
        let knows = |roster: Roster| {
            roster
                .members
                .get(node)
                .is_some_and(|it| it.data_dir_id != 0)
        };
        self.roster_at(observer).is_some_and(knows)
    }

    /// Returns the membership as each running server knows it.
    pub(crate) fn rosters(&self) -> Vec<Roster> {
        let nodes = self.node_ids().into_iter();
        nodes.filter_map(|node| self.roster_at(node)).collect()
    }

    /// Returns the membership as `node` knows it; `None` until it serves.
    pub(super) fn roster_at(&self, node: NodeId) -> Option<Roster> {
        let roster = self.server(node)?.roster(SHARD).ok()?;
        Some(roster.borrow().clone())
    }

    /// Returns the membership after the last entry that any node has executed; an empty one before the first.
    pub(crate) fn agreed_roster(&self) -> Roster {
        self.group(SHARD, |group| Roster {
            membership: group.membership.of_full_members(),
            members: group.members.clone(),
            ..Roster::default()
        })
    }

    /// Returns the voters, or `None` while the membership is changing.
    pub(crate) fn settled_voters(&self) -> Option<BTreeSet<NodeId>> {
        if self.fleet.lock().is_changing || self.kubernetes.is_set_changing() {
            return None;
        }
        let rosters = self.rosters().into_iter();
        let newest = rosters.max_by_key(|roster| roster.since)?;
        let membership = newest.membership;
        let is_settled =
            !membership.is_joint() && membership.learners.values().all(|aim| *aim == Aim::Stay);
        is_settled.then(|| membership.voters.iter().copied().collect())
    }

    /// Returns the limits that `node` runs with.
    pub(crate) fn limits(&self, node: NodeId) -> Limits {
        let own = self.with_node(node, |state| state.limits.clone());
        own.unwrap_or_else(|| self.plan.limits.clone())
    }

    /// Gives other limits to the next processes of `node`.
    pub(crate) fn set_limits(&self, node: NodeId, limits: Limits) {
        self.with_node(node, |state| state.limits = Some(limits));
    }

    /// Returns the means of a client that logs in as the administrator, if there are users.
    pub(crate) fn security(&self) -> ClientSecurity {
        let password = self.plan.users.then_some(ROOT_PASSWORD);
        let password = password.or(self.redis.root_password.get().copied());
        let login = password.map(|password| Login {
            name: ROOT.to_owned(),
            password: password.to_owned(),
        });
        ClientSecurity {
            login,
            ..ClientSecurity::default()
        }
    }

    /// Gives the machine and the running process of `old` to the node `new`: the process has learned that this
    /// is its id.
    pub(super) fn hand_over(&self, old: NodeId, new: NodeId) {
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
    }

    /// Returns the newest placement that a running node has; `None` before the split.
    pub(crate) fn placement(&self) -> Option<ShardPlacement> {
        let gateways = self
            .node_ids()
            .into_iter()
            .filter_map(|node| self.gateway(node));
        let placements = gateways.filter_map(|it| it.placement());
        placements.max_by_key(ShardPlacement::version)
    }

    /// Returns the newest slots that a running node has; `None` before the split.
    pub(crate) fn slot_map(&self) -> Option<SlotMap> {
        let maps = self
            .servers()
            .filter_map(|it| it.stale(SHARD).ok()?.slot_map());
        maps.max_by_key(SlotMap::shards)
    }

    /// Returns the members whose drives are sound, beginning with a random one.
    pub(in crate::world) fn survivors(&self, rng: &mut Rng) -> Vec<NodeId> {
        let mut nodes = self.node_ids();
        let first = rng.below(nodes.len() as u64);
        nodes.rotate_left(first as usize);
        nodes.retain(|node| self.is_sound(*node) && !self.is_returning(*node));
        nodes
    }
}
