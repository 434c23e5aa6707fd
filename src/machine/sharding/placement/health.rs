//! The facts about the members that a plan depends on beside the replicated state, and the reasons why a shard cannot move.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use crate::{
    Reader, ShardSet,
    types::{NodeId, ShardId},
};

/// A copy needs its shard's size and this part more, since the shard grows meanwhile.
const GROWTH_SHARE: u64 = 4;

/// The state of the members, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberHealth {
    /// Those that are up.
    pub active: BTreeSet<NodeId>,
    /// Those with an alarm for lack of space.
    pub full: BTreeSet<NodeId>,
    /// Those that have been down for so long that their replicas are rebuilt.
    pub lost: BTreeSet<NodeId>,
    /// Those whose commits are much slower than those of the others.
    pub slow: BTreeSet<NodeId>,
    /// The leader of the system group.
    pub system_leader: Option<NodeId>,
    /// The room on their disks. It is unlimited for those that are missing.
    pub rooms: BTreeMap<NodeId, NodeRoom>,
    /// The size of each shard's largest replica, in bytes.
    pub sizes: BTreeMap<ShardId, u64>,
    /// True while they copy keys for a split, which waits for all moves. None begins for balance then.
    pub are_copying: bool,
}

/// The room on a node's disk at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeRoom {
    /// The free bytes beyond its reserve.
    pub bytes: u64,
    /// The shards whose replicas were complete there, and so need none of these bytes.
    pub stored: ShardSet,
}

/// The reason why a shard does not get a replica that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveObstacle {
    /// Most of its replicas are down.
    MajorityDown,
    /// The members that could take it are down, or have not announced their zones.
    NoMember,
    /// They lack so many bytes of room; 0 while its size is unknown.
    NoRoom(u64),
}

impl MemberHealth {
    /// Returns the state of the members without their loads, as a node sees it in its replica of the `system` group. Each of the
    /// `others` comes with the seconds for which it has been down, or `None` if it is up.
    pub fn seen_by(
        own: NodeId,
        system: &Reader,
        low_on_space: &BTreeSet<NodeId>,
        others: impl Iterator<Item = (NodeId, Option<u64>)>,
    ) -> MemberHealth {
        let mut health = MemberHealth {
            active: [own].into(),
            full: low_on_space | &system.settings().alarms,
            ..MemberHealth::default()
        };
        let rebuild_after_s = system.with_order(|order| order.placement().rebuild_after_s());
        let rebuild_after_s = rebuild_after_s.filter(|seconds| *seconds > 0);
        for (id, down_s) in others {
            if down_s.is_none() {
                health.active.insert(id);
            } else if rebuild_after_s.is_some() && down_s >= rebuild_after_s {
                health.lost.insert(id);
            }
        }
        health
    }

    /// Returns the room that a new replica of a shard needs, in bytes; 0 while its size is unknown.
    pub fn needed_bytes(&self, shard: ShardId) -> u64 {
        let bytes = self.sizes.get(&shard).copied().unwrap_or(0);
        bytes.saturating_add(bytes / GROWTH_SHARE)
    }

    /// Returns true if a node has room for a further shard, and for those `placed` on it that it does not store yet.
    pub(super) fn has_room(
        &self,
        node: NodeId,
        further: ShardId,
        placed: impl Iterator<Item = ShardId>,
    ) -> bool {
        self.rooms.get(&node).is_none_or(|room| {
            let missing = placed.filter(|shard| *shard != further && !room.stored.contains(*shard));
            let needed = missing
                .chain([further])
                .map(|shard| self.needed_bytes(shard));
            self.sizes.contains_key(&further) && needed.fold(0, u64::saturating_add) < room.bytes
        })
    }
}

impl MoveObstacle {
    /// Returns the action that removes it.
    pub fn remedy(self) -> &'static str {
        match self {
            MoveObstacle::MajorityDown => "start its members",
            MoveObstacle::NoMember => "start the members that are down, or add a node",
            MoveObstacle::NoRoom(_) => "enlarge a disk, or add a node",
        }
    }
}

impl fmt::Display for MoveObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MoveObstacle::MajorityDown => f.write_str("most of its replicas are down"),
            MoveObstacle::NoMember => f.write_str("no member that could take it is up"),
            MoveObstacle::NoRoom(0) => f.write_str("its size has not been reported yet"),
            MoveObstacle::NoRoom(bytes) => write!(
                f,
                "no member that could take it has {} MiB free beside its reserve",
                bytes.div_ceil(1 << 20)
            ),
        }
    }
}
