//! The links that a partition cuts, and the loss of the frames of one group.

use std::collections::BTreeSet;

use bytes::Bytes;
use sisyphus::{
    rpc::{self, RelayedFrame},
    types::{NodeId, ShardId},
};

use super::{ActiveFault, Nemesis, Task};
use crate::{
    plan::{Cut, Direction, FaultKind},
    world::fleet::machine_ids,
};

/// A link, from one node to another.
type DirectedLink = (NodeId, NodeId);

impl Nemesis {
    /// Cuts the links of a partition around `side`, on behalf of the fault `index`.
    pub(super) fn cut(&self, index: usize, cut: &Cut, side: &[NodeId]) {
        let world = &self.world.get();
        let links = self.links(cut, side);
        links
            .iter()
            .for_each(|(from, to)| world.net.cut(*from, *to));
        if let Some(active) = self.state.lock().active.get_mut(&index) {
            (active.links, active.is_cut) = (links, true);
        }
        if let Cut::Flapping { period_ms, .. } = cut {
            let due = world.now_us() + period_ms.max(&1) * 1_000;
            self.schedule(Task::Flap(index), due);
        }
    }

    /// Cuts or restores the links of a flapping partition, unless it has ended.
    pub(super) fn flap(&self, index: usize) {
        let world = &self.world.get();
        let FaultKind::Partition {
            cut: Cut::Flapping { period_ms, .. },
        } = world.plan.faults[index].what
        else {
            return;
        };
        let mut state = self.state.lock();
        let Some(active) = state.active.get_mut(&index) else {
            return;
        };
        active.is_cut = !active.is_cut;
        let active = active.clone();
        drop(state);
        for (from, to) in &active.links {
            match active.is_cut {
                true => world.net.cut(*from, *to),
                false => world.net.mend(*from, *to),
            }
        }
        let due = world.now_us() + period_ms.max(1) * 1_000;
        self.schedule(Task::Flap(index), due);
    }

    /// Returns the links that the fault with this index cuts.
    pub(crate) fn links_cut_by(&self, index: usize) -> Vec<DirectedLink> {
        let state = self.state.lock();
        (state.active.get(&index)).map_or(Vec::new(), |it| it.links.clone())
    }

    /// Restores the links of a partition that ends.
    pub(super) fn mend_cut(&self, active: &ActiveFault) {
        let world = &self.world.get();
        if active.is_cut {
            let links = active.links.iter();
            links.for_each(|(from, to)| world.net.mend(*from, *to));
        }
    }

    /// Returns the links that a cut around `side` interrupts.
    fn links(&self, cut: &Cut, side: &[NodeId]) -> Vec<DirectedLink> {
        let world = &self.world.get();
        let inside: BTreeSet<NodeId> = side.iter().copied().collect();
        let nodes = world.node_ids();
        let is_lost = |(from, to): &DirectedLink| {
            let (from_inside, to_inside) = (inside.contains(from), inside.contains(to));
            match cut {
                Cut::Split { .. } | Cut::Flapping { .. } => from_inside != to_inside,
                Cut::Mute { .. } => from_inside && !to_inside,
                Cut::Deaf { .. } => !from_inside && to_inside,
                Cut::Single { .. } => are_next(&nodes, side[0], *from, *to),
                Cut::OneWay { .. } => from_inside && are_next(&nodes, side[0], *from, *to),
                Cut::Bridge { .. } => {
                    !from_inside && !to_inside && are_in_two_halves(&nodes, &inside, *from, *to)
                }
                Cut::Ring => are_apart(&nodes, *from, *to),
            }
        };
        self.pairs().filter(is_lost).collect()
    }

    /// Returns the links of `nodes` in these directions.
    pub(super) fn links_of(&self, nodes: &[NodeId], direction: Direction) -> Vec<DirectedLink> {
        let touches = |(from, to): &DirectedLink| {
            let (leaves, arrives) = (nodes.contains(from), nodes.contains(to));
            (leaves && direction != Direction::In) || (arrives && direction != Direction::Out)
        };
        self.pairs().filter(touches).collect()
    }

    fn pairs(&self) -> impl Iterator<Item = DirectedLink> + use<> {
        let nodes = machine_ids(&self.world.get().plan);
        (nodes.clone())
            .flat_map(move |from| nodes.clone().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
    }

    /// Drops the frames of a group to and from `nodes`, on behalf of the fault with this index.
    pub(crate) fn cut_shard(&self, index: usize, shard: ShardId, nodes: &[NodeId]) {
        let cut = (shard, nodes.iter().copied().collect());
        self.state.lock().shard_cuts.insert(index, cut);
    }

    /// Lets them pass again.
    pub(crate) fn mend_shard(&self, index: usize) {
        self.state.lock().shard_cuts.remove(&index);
    }

    /// Returns true if a frame between two nodes is dropped because of its group.
    pub(in crate::world) fn is_shard_cut(&self, ends: [NodeId; 2], frame: &Bytes) -> bool {
        let relayed = RelayedFrame::is_one(frame).then(|| RelayedFrame::decode(frame.clone()));
        let (ends, frame) = match &relayed {
            Some(Ok(it)) => ([it.origin, it.destination], &it.frame),
            _ => (ends, frame),
        };
        self.state.lock().shard_cuts.values().any(|(shard, nodes)| {
            ends.iter().any(|end| nodes.contains(end))
                && rpc::decode(frame.clone()).is_ok_and(|it| it.shard == *shard)
        })
    }
}

fn position(nodes: &[NodeId], node: NodeId) -> Option<usize> {
    nodes.iter().position(|other| *other == node)
}

/// Returns whether the link connects `node` and the next node.
fn are_next(nodes: &[NodeId], node: NodeId, from: NodeId, to: NodeId) -> bool {
    let Some(at) = position(nodes, node) else {
        return false;
    };
    let next = nodes[(at + 1) % nodes.len()];
    (from, to) == (node, next) || (from, to) == (next, node)
}

/// Returns whether the link connects the two halves of the nodes outside `bridge`.
fn are_in_two_halves(
    nodes: &[NodeId],
    bridge: &BTreeSet<NodeId>,
    from: NodeId,
    to: NodeId,
) -> bool {
    let others: Vec<NodeId> = nodes
        .iter()
        .filter(|node| !bridge.contains(node))
        .copied()
        .collect();
    let half = |node| position(&others, node).map(|at| 2 * at < others.len());
    matches!((half(from), half(to)), (Some(a), Some(b)) if a != b)
}

/// Returns whether the link connects nodes that are not neighbours on the ring of all nodes.
fn are_apart(nodes: &[NodeId], from: NodeId, to: NodeId) -> bool {
    let (Some(from), Some(to)) = (position(nodes, from), position(nodes, to)) else {
        return false;
    };
    let distance = from.abs_diff(to);
    distance > 1 && distance < nodes.len() - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u64) -> Vec<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    fn lost(count: u64, is_lost: impl Fn(&[NodeId], NodeId, NodeId) -> bool) -> Vec<(u64, u64)> {
        let nodes = nodes(count);
        let pairs = nodes
            .iter()
            .flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
        let lost = pairs.filter(|(from, to)| from < to && is_lost(&nodes, *from, *to));
        lost.map(|(from, to)| (from.0, to.0)).collect()
    }

    #[test]
    fn on_a_ring_every_node_is_connected_to_two_others() {
        assert_eq!(lost(3, are_apart), []);
        assert_eq!(lost(4, are_apart), [(1, 3), (2, 4)]);
        assert_eq!(lost(5, are_apart).len(), 5);
    }

    #[test]
    fn a_bridge_is_the_only_way_between_two_halves() {
        let bridge = BTreeSet::from([NodeId(3)]);
        let halves = |nodes: &[NodeId], from, to| are_in_two_halves(nodes, &bridge, from, to);
        assert_eq!(lost(5, halves), [(1, 4), (1, 5), (2, 4), (2, 5)]);
    }

    #[test]
    fn a_single_link_is_that_to_the_next_node() {
        let next = |nodes: &[NodeId], from, to| are_next(nodes, NodeId(3), from, to);
        assert_eq!(lost(3, next), [(1, 3)]);
        assert_eq!(lost(4, next), [(3, 4)]);
    }
}
