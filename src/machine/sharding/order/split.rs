//! A further split, as the system group orders it. `sharding/parent` has the side of the shards.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{ShardMarks, ShardOrder, queue::DirectiveContent};
use crate::{
    env::rare,
    sharding::{PlacedShard, SlotMap},
    types::NodeId,
};

/// The progress of a split.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum FurtherSplit {
    /// There is none, apart from the first one, which has its seed.
    #[default]
    Complete,
    /// The nodes copy keys into the shards of this map. These have done so.
    Copying(SlotMap, BTreeSet<NodeId>),
    /// The parents keep their former keys, until every shard has committed an entry.
    HandingOver,
}

/// Returns true if a group can be split: all of its voters have their copies, or a majority has `is_impatient`.
pub(in crate::sharding) fn is_prepared(
    voters: &BTreeSet<NodeId>,
    prepared: &BTreeSet<NodeId>,
    is_impatient: bool,
) -> bool {
    let count = voters.intersection(prepared).count();
    count == voters.len() || is_impatient && 2 * count > voters.len()
}

impl ShardOrder {
    /// Returns the map for which the nodes are copying keys; `None` if they are not.
    pub fn next_map(&self) -> Option<&SlotMap> {
        match &self.stage {
            FurtherSplit::Copying(map, _) => Some(map),
            _ => None,
        }
    }

    /// Returns true while the parents of a further split keep their former keys. No replica moves meanwhile, because only those of
    /// the parents can found the new shards.
    pub fn is_handing_over(&self) -> bool {
        self.stage == FurtherSplit::HandingOver
    }

    /// Returns true once the shards of the last split no longer depend on their parents.
    pub fn has_founded_shards(&self) -> bool {
        self.has_handed_over() && !self.is_handing_over()
    }

    /// Begins to prepare a split into so many shards; with 1 it cancels that. The first split stands, until it is cancelled.
    pub(in crate::sharding) fn begin_split(&mut self, shards: u32) {
        match self.stage {
            FurtherSplit::Copying(..) if shards == 1 => self.stage = FurtherSplit::Complete,
            FurtherSplit::Complete if shards > self.shards() && self.has_handed_over() => {
                self.stage = FurtherSplit::Copying(self.map.split(shards), BTreeSet::new());
            }
            _ => {}
        }
    }

    /// Records that a node has its copies, and splits when every shard is ready for it.
    pub(in crate::sharding) fn count_prepared(
        &mut self,
        copied: u32,
        node: NodeId,
        is_impatient: bool,
    ) {
        let is_full = self.is_full();
        let FurtherSplit::Copying(map, prepared) = &mut self.stage else {
            return;
        };
        if map.shards() != copied {
            return;
        }
        prepared.insert(node);
        let is_ready = |(_, shard): (_, &PlacedShard)| {
            shard.is_settled() && is_prepared(&shard.place.nodes, prepared, is_impatient)
        };
        if !is_full && self.placement.shards().all(is_ready) {
            let map = map.clone();
            self.switch_to(map);
        }
    }

    /// Has the shards take a map at the next revision, and each new one commit an entry after it.
    fn switch_to(&mut self, map: SlotMap) {
        rare::probe("a cluster with shards was split further");
        self.direct_map(&map);
        self.split = self.revision;
        for child in map.all().iter().skip(self.shards.len()) {
            self.shards.push(ShardMarks::at(self.split));
            self.queue.add_backlog(self.split);
            self.placement.add_child(map.parent(child));
        }
        (self.map, self.stage) = (map, FurtherSplit::HandingOver);
        self.direct(Bytes::new());
    }

    /// Lets the groups give up the keys from before the last split, if every shard has committed an entry since.
    pub(super) fn hand_over(&mut self) {
        if self.has_founded_shards() || self.shards.iter().any(|it| it.applied <= self.split) {
            return;
        }
        self.seed = Bytes::new();
        if self.is_handing_over() {
            self.stage = FurtherSplit::Complete;
            self.direct_map(&self.map.clone());
        }
    }

    fn direct_map(&mut self, map: &SlotMap) {
        let mut encoded = Vec::new();
        map.encode(&mut encoded);
        self.push(self.map.all(), DirectiveContent::Map(encoded.into()));
    }
}
