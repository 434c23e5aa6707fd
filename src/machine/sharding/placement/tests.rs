//! The places that the plans arrive at, if each move succeeds.

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::raft::Aim;

fn ids(nodes: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    nodes.into_iter().map(NodeId).collect()
}

/// Returns the placement right after a split, with a node in each of these zones.
fn split(shards: u32, zones: &[&str]) -> ShardPlacement {
    let mut placement = ShardPlacement::new(shards, 1, Membership::of_voters([NodeId(1)]));
    zones.iter().for_each(|zone| join(&mut placement, zone));
    ShardPlacement {
        zones: placement.zones,
        ..ShardPlacement::new(shards, 1, placement.membership)
    }
}

fn join(placement: &mut ShardPlacement, zone: &str) {
    let node = NodeId(placement.zones.len() as u64 + 1);
    placement.membership.voters.insert(node);
    placement.change(&PlacementChange::Zone(node, zone.into()), 1);
}

/// Follows the plans to their end, and returns the number of replicas that were copied.
fn settle_with(placement: &mut ShardPlacement, health: &MemberHealth) -> usize {
    let mut copied = 0;
    for _ in 0..1_000 {
        for shard in &mut placement.shards {
            copied += shard.joining().count();
            shard.report.membership = Membership::of_voters(shard.place.nodes.clone());
        }
        match placement.plan(health) {
            Some(change) => placement.change(&change, 1),
            None => return copied,
        };
    }
    panic!("the moves do not end: {placement:?}");
}

/// Returns the health of these members, which are up and have space.
fn up(nodes: impl IntoIterator<Item = u64>) -> MemberHealth {
    MemberHealth {
        active: ids(nodes),
        ..MemberHealth::default()
    }
}

fn settle_without(placement: &mut ShardPlacement, down: &[u64]) -> usize {
    let members = placement.membership.members().into_iter().map(|id| id.0);
    settle_with(placement, &up(members.filter(|id| !down.contains(id))))
}

fn settle(placement: &mut ShardPlacement) -> usize {
    settle_without(placement, &[])
}

/// Returns the numbers of replicas and of leaders of each voter.
fn loads(placement: &ShardPlacement) -> (Vec<usize>, Vec<usize>) {
    let count = |has: &dyn Fn(&ShardPlace) -> bool| {
        placement.shards.iter().filter(|it| has(&it.place)).count()
    };
    let of = |id| {
        let stored = count(&|place| place.nodes.contains(id));
        (stored, count(&|place| place.leader == *id))
    };
    placement.membership.voters.iter().map(of).unzip()
}

#[test]
fn five_nodes_share_ten_shards_and_a_sixth_takes_a_sixth() {
    let mut placement = split(10, &[""; 5]);
    assert_eq!(settle(&mut placement), 0, "a split only drops replicas");
    assert_eq!(loads(&placement), (vec![6; 5], vec![2; 5]));
    join(&mut placement, "");
    assert_eq!(settle(&mut placement), 5);
    assert_eq!(loads(&placement).0, [5; 6]);
}

#[test]
fn a_drained_node_gives_up_its_replicas_unless_they_have_no_other_place() {
    let mut placement = split(8, &[""; 4]);
    settle(&mut placement);
    let drain = placement.plan_drain(NodeId(2), true).unwrap().unwrap();
    placement.change(&drain, 1);
    assert_eq!(settle(&mut placement), 6);
    assert_eq!(loads(&placement).0, [8, 0, 8, 8]);
    let refusal = placement.plan_drain(NodeId(1), true).unwrap_err();
    assert!(refusal.contains("add a node"), "{refusal}");
    placement.change(&PlacementChange::Leave(ids([1])), 1);
    settle(&mut placement);
    assert_eq!(loads(&placement).0, [0, 8, 8, 8]);
}

#[test]
fn a_node_that_is_down_keeps_its_replicas_and_gets_none() {
    let mut placement = split(4, &[""; 3]);
    join(&mut placement, "");
    assert_eq!(settle_without(&mut placement, &[4]), 0);
    assert_eq!(settle_without(&mut placement, &[3]), 0);
    let before = placement.shards.clone();
    placement.change(&placement.plan(&up(1..=4)).unwrap(), 1);
    assert_eq!(placement.plan(&up(1..=4)), None, "one move at a time");
    placement.change(&placement.plan(&up(1..=3)).unwrap(), 1);
    assert_eq!(placement.shards, before, "the move is given up");
}

#[test]
fn two_members_that_are_down_do_not_wait_for_each_other_to_leave() {
    let mut placement = split(2, &[""; 5]);
    placement.change(&PlacementChange::Replicas(5), 1);
    for leaving in [5, 4] {
        placement.change(&PlacementChange::Leave(ids([leaving])), 1);
        settle_without(&mut placement, &[4, 5]);
    }
    assert_eq!(loads(&placement).0, [2, 2, 2, 0, 0]);
}

#[test]
fn a_member_that_is_down_leaves_a_shard_to_the_two_that_are_up() {
    let mut placement = split(1, &[""; 4]);
    placement.shards[0].place.nodes = ids([1, 2, 4]);
    placement.shards[0].place.leader = NodeId(1);
    placement.change(&PlacementChange::Leave(ids([4])), 1);
    settle_without(&mut placement, &[3, 4]);
    assert_eq!(placement.shards[0].place.nodes, ids([1, 2]));
    settle(&mut placement);
    assert_eq!(placement.shards[0].place.nodes, ids([1, 2, 3]));
}

#[test]
fn a_replaced_node_stays_until_its_successor_has_started() {
    let (mut placement, aim) = (split(4, &[""; 3]), Aim::Replace(NodeId(1)));
    placement.membership.learners.insert(NodeId(4), aim);
    assert_eq!(settle(&mut placement), 0);
    assert!(!placement.is_without(NodeId(1)) && !placement.is_ready_for(NodeId(4), aim));
    placement.change(&PlacementChange::Zone(NodeId(4), String::new()), 1);
    assert_eq!(settle(&mut placement), 4);
    assert!(placement.is_ready_for(NodeId(4), aim));
}

#[test]
fn a_successor_gets_the_replicas_of_its_predecessor_and_no_other_node_does() {
    let mut placement = split(10, &[""; 5]);
    settle(&mut placement);
    (placement.membership.learners).insert(NodeId(6), Aim::Replace(NodeId(1)));
    assert_eq!(
        settle_without(&mut placement, &[1]),
        0,
        "it has not announced its zone"
    );
    placement.change(&PlacementChange::Zone(NodeId(6), String::new()), 1);
    assert_eq!(settle_without(&mut placement, &[1]), 6);
    assert_eq!(loads(&placement).0, [0, 6, 6, 6, 6]);
}

#[test]
fn the_replicas_of_a_lost_node_are_rebuilt_on_nodes_with_room() {
    let mut placement = split(10, &[""; 5]);
    settle(&mut placement);
    let mut health = up(2..=5);
    (health.lost, health.full) = (ids([1]), ids(2..=5));
    assert_eq!(settle_with(&mut placement, &health), 0);
    health.full = ids([2]);
    settle_with(&mut placement, &health);
    assert!(loads(&placement).0[1] <= 6);
    health.full.clear();
    settle_with(&mut placement, &health);
    assert!(placement.is_without(NodeId(1)));
    assert!(placement.shards.iter().all(|it| it.place.nodes.len() == 3));
}

/// Gives each shard this size, and each node but the first that much room.
fn with_rooms(
    mut health: MemberHealth,
    placement: &ShardPlacement,
    size: u64,
    room: u64,
) -> MemberHealth {
    health.sizes = placement.shards().map(|(shard, _)| (shard, size)).collect();
    for node in health.active.iter().copied() {
        let stored = placement.shards().filter(|(_, it)| it.has_voter(node));
        let stored = stored.map(|(shard, _)| shard).collect();
        health.rooms.insert(
            node,
            NodeRoom {
                bytes: room,
                stored,
            },
        );
    }
    health
}

#[test]
fn a_rebuild_needs_room_beside_the_moves_on_their_way() {
    for (room, moves) in [(125, 0), (126, 3), (250, 3), (251, 6)] {
        let mut placement = split(8, &[""; 4]);
        settle(&mut placement);
        let mut health = with_rooms(up(2..=4), &placement, 100, room);
        health.lost = ids([1]);
        assert_eq!(settle_with(&mut placement, &health), moves, "{room} bytes");
        let obstacles = placement.obstacles(&health);
        assert_eq!(obstacles.len(), 6 - moves);
        assert!(
            obstacles
                .iter()
                .all(|(_, it)| *it == MoveObstacle::NoRoom(125))
        );
    }
}

#[test]
fn a_new_node_takes_no_more_than_fits() {
    let mut placement = split(8, &[""; 3]);
    join(&mut placement, "");
    let health = with_rooms(up(1..=4), &placement, 100, 300);
    assert_eq!(settle_with(&mut placement, &health), 2);
    assert_eq!(placement.obstacles(&health), [], "balance is no need");
}

#[test]
fn a_zone_that_returns_gets_its_replicas_as_repairs() {
    let mut placement = split(12, &["a", "a", "b", "b", "c"]);
    settle(&mut placement);
    let mut health = up(3..=5);
    health.lost = ids(1..=2);
    settle_with(&mut placement, &health);
    assert_eq!(placement.needing_zone_of(NodeId(1), 0).len(), 12);
    assert_eq!(placement.needing_zone_of(NodeId(5), 0), []);
    let Some(PlacementChange::Place(_, places)) = placement.plan(&up(1..=5)) else {
        panic!("no replica moves");
    };
    assert_eq!(places.len(), 4, "balance moves one at a time");
    settle(&mut placement);
    assert_eq!(placement.needing_zone_of(NodeId(1), 0), []);
}

#[test]
fn a_zone_is_fatal_only_if_other_members_could_avoid_that() {
    let crowded = |zones: &[&str], voters: u64| {
        let placement = split(2, zones);
        placement.crowded(&ids(1..=voters), &placement.eligible())
    };
    assert_eq!(crowded(&["a", "a", "b", "c"], 3), ids(1..=2));
    assert_eq!(crowded(&["a", "a", "b", ""], 3), ids(1..=2));
    assert_eq!(crowded(&["a", "a", "b", "b"], 3), ids([]));
    assert_eq!(crowded(&["a", "a", "b", "b", "c", "d"], 5), ids([]));
    assert_eq!(crowded(&["a", "a", "a", "b", "c", "c"], 5), ids(1..=3));
}

#[test]
fn a_slow_node_leads_nothing_nor_does_the_system_leader_of_six() {
    for (nodes, spares_leader) in [(5, false), (6, true)] {
        let mut placement = split(15, &vec![""; nodes]);
        settle(&mut placement);
        let mut health = up(1..=nodes as u64);
        (health.slow, health.system_leader) = (ids([2]), Some(NodeId(1)));
        assert_eq!(settle_with(&mut placement, &health), 0);
        let led = loads(&placement).1;
        assert_eq!((led[0] == 0, led[1]), (spares_leader, 0), "{led:?}");
    }
}

#[test]
fn a_shard_without_a_majority_or_a_spare_node_keeps_a_lost_one() {
    for (nodes, lost) in [(3, 1..=1), (5, 1..=3)] {
        let mut placement = split(1, &vec![""; nodes]);
        placement.shards[0].place.nodes = ids(1..=3);
        placement.shards[0].place.leader = NodeId(1);
        let mut health = up(lost.end() + 1..=nodes as u64);
        health.lost = ids(lost);
        assert_eq!(settle_with(&mut placement, &health), 0);
        assert_eq!(placement.shards[0].place.nodes, ids(1..=3));
    }
}

#[test]
fn a_move_by_hand_stands_until_it_is_unpinned() {
    let mut placement = split(2, &["a", "b", "c", "c"]);
    settle(&mut placement);
    let shard = ShardId(1);
    let lacking = (&ids(1..=4) - &placement.shard(shard).place.nodes).pop_first();
    let plan = |placement: &ShardPlacement| placement.plan_move(shard, NodeId(1), lacking.unwrap());
    let change = plan(&placement).unwrap().unwrap();
    placement.change(&change, 1);
    assert!(
        !placement.admits(&change),
        "it was planned for another state"
    );
    assert_eq!(settle(&mut placement), 1);
    assert_eq!(plan(&placement), Ok(None));
    placement.change(&placement.plan_unpin(shard).unwrap().unwrap(), 1);
    assert_eq!(settle(&mut placement), 1);
    assert!(placement.shard(shard).is_served_by(NodeId(1)));
}

proptest! {
    #[test]
    fn replicas_and_leaders_even_out(shards in 2..=64_u32, first in 1..8_usize, later in 0..8_usize, has_five: bool) {
        let mut placement = split(shards, &vec![""; first]);
        placement.replicas = REPLICA_COUNTS[usize::from(has_five)];
        settle(&mut placement);
        (0..later).for_each(|_| join(&mut placement, ""));
        settle(&mut placement);
        let replicas = usize::from(placement.replicas).min(first + later);
        prop_assert!(placement.shards.iter().all(|it| it.place.nodes.len() == replicas));
        let (stored, led) = loads(&placement);
        for counts in [stored, led] {
            prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
        }
    }

    #[test]
    fn the_replicas_of_a_shard_get_different_zones(shards in 2..=16_u32, zones in vec(0..4_usize, 3..9)) {
        let names: Vec<_> = zones.iter().map(|zone| ["a", "b", "c", "d"][*zone]).collect();
        let mut placement = split(shards, &names[..3]);
        names[3..].iter().for_each(|zone| join(&mut placement, zone));
        settle(&mut placement);
        for shard in &placement.shards {
            let used = BTreeSet::from_iter(shard.place.nodes.iter().map(|id| placement.zone(*id)));
            prop_assert_eq!(used.len(), BTreeSet::from_iter(&names).len().min(3));
        }
        let mut encoded = Vec::new();
        placement.encode(&mut encoded, true);
        prop_assert_eq!(ShardPlacement::decode(&mut crate::codec::Decoder::new(encoded.into()), true), Ok(placement));
    }
}
