//! A cluster that an operator runs with etcd's flags and commands.
//!
//! Such a server never changes the membership by itself. Its operator adds a member by its URL before the first start, and
//! replaces one by a removal and an addition. Before the right start the operator often tries a wrong one ([`mistakes`]).

mod mistakes;

use std::sync::Arc;

use sisyphus::{cluster::AdminCommand, types::NodeId};

use super::{
    fleet::LaunchSpec,
    membership::{MemberOperator, peer_url},
};
use crate::{
    draw::{Stream, draw},
    server::PeerList,
};

/// The members that are added as learners, and promoted by the operator.
const LEARNERS: Stream = Stream::new("added as a learner");

impl MemberOperator {
    /// Returns the list that `member add` prints for a new member of this name.
    fn peers_with(&self, name: &str) -> PeerList {
        let world = &self.world.get();
        let roster = world.agreed_roster();
        let entry = |node: NodeId| {
            let peer = roster.members.get(node)?.peer.as_ref()?.authority();
            Some((world.with_node(node, |it| it.launch.name.clone()), peer))
        };
        let own = (name.to_owned(), peer_url(name).authority());
        let others = world.node_ids().into_iter().filter_map(entry);
        others.chain([own]).collect()
    }

    /// Runs `member add` for a node of this name. Returns its id and its launch, or `None` if the run has no machine for it.
    pub(super) async fn add_by_url(self: &Arc<Self>, name: String) -> Option<(NodeId, LaunchSpec)> {
        let world = &self.world.get();
        self.start_before_addition(&name).await;
        let order = AdminCommand::Add {
            name: String::new(),
            peer: peer_url(&name),
            learner: draw(world.plan.seed, LEARNERS, world.now_us()).chance(0.5),
        };
        let new = self.create_member(&order, &name).await?;
        self.start_added_wrongly(new, &name).await;
        let launch = LaunchSpec {
            peers: Some(self.peers_with(&name)),
            ..LaunchSpec::named(name)
        };
        Some((new, launch))
    }

    /// Runs `member remove` for a node that is down for good, and `member add` for one with its name.
    pub(super) async fn replace_by_url(
        self: &Arc<Self>,
        old: NodeId,
    ) -> Option<(NodeId, LaunchSpec)> {
        let world = &self.world.get();
        self.start_member_wrongly(old).await;
        self.insist_on_removal(old).await;
        let name = world.with_node(old, |state| state.launch.name.clone());
        self.add_by_url(name).await
    }

    /// Runs `member update`, and restarts `node` at the new port. Its flags keep the old URL.
    pub(super) async fn update_member(self: Arc<Self>, node: NodeId) {
        let world = &self.world.get();
        if !world.is_known_everywhere(node) || !self.begin_change() {
            return;
        }
        let mut peer = world.listening_url(node);
        peer.port += 1;
        // In this order: at a port that neither its flags nor the list name, no member could reach the node.
        self.insist_on(&AdminCommand::Move { id: node, peer }).await;
        world.relocate(node);
        world.restart_after(node, || {});
        world.fleet.lock().is_changing = false;
    }
}
