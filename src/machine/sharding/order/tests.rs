//! The backlogs of two shards, of which the second reports nothing.

use super::*;
use crate::{Command, Request, codec::Decoder, types::NodeId};

const SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];

fn order(version: u32) -> ShardOrder {
    let placement = ShardPlacement::new(2, 1, Membership::of_voters([NodeId(1)]));
    ShardOrder::new(placement, 1, version, Bytes::new())
}

/// Queues a request, which the first shard applies at once.
fn direct(order: &mut ShardOrder, request: Request) {
    order.direct(Command::anonymous(request).encode());
    order.confirm(SHARDS[0], order.revision());
}

fn grant(id: i64) -> Request {
    Request::LeaseGrant { id, ttl_s: 60 }
}

fn assert_read_back(order: &ShardOrder) {
    let mut encoded = Vec::new();
    order.encode(&mut encoded);
    let kind = encoded.remove(0);
    let decoded = ShardOrder::decode(&mut Decoder::new(encoded.into()), kind);
    assert!(decoded.as_ref() == Ok(order));
}

#[test]
fn a_stalled_shard_keeps_only_its_own_parts() {
    let mut order = order(since::SHARDS);
    for _ in 0..20 {
        order.reserve([SHARDS[0]].into_iter().collect());
        let mut writes = Decision::default();
        writes.parts.push((SHARDS[0], vec![0; 1 << 20].into()));
        order.decide(order.revision(), writes);
        order.confirm(SHARDS[0], order.revision());
    }
    assert!(order.is_full(), "the rule of cluster version 4");
    assert_read_back(&order);
    order.raise_version(since::BACKLOGS);
    assert!(!order.is_full() && order.queued() == 1);
    assert_read_back(&order);
}

#[test]
fn leases_and_compactions_beside_a_stalled_shard_take_bounded_memory() {
    let mut order = order(since::BACKLOGS);
    let mut ids = 1..;
    while !order.is_full() {
        direct(&mut order, grant(ids.next().unwrap()));
    }
    let full = order.queued();
    let last_shown = order.revision();
    for id in ids.by_ref().take(1_000) {
        let compaction = Request::Compact(order.revision());
        for request in [grant(id), compaction, Request::LeaseRevoke(id)] {
            direct(&mut order, request);
        }
    }
    direct(&mut order, Request::LeaseRevoke(1));
    direct(&mut order, grant(ids.next().unwrap()));
    assert_eq!(order.queued(), full + 3);
    assert_eq!(order.congested(ShardSet::all(2)), Some(SHARDS[1]));
    assert_read_back(&order);

    let next = |order: &ShardOrder| order.directive_after(SHARDS[1], last_shown).unwrap();
    order.confirm(SHARDS[1], last_shown - 1);
    assert!(!order.may_allocate(SHARDS[1]) && next(&order).1.is_none());
    order.confirm(SHARDS[1], last_shown);
    let (compaction, body) = next(&order);
    assert!(order.may_allocate(SHARDS[1]) && body.is_some());
    assert_eq!(order.directive_before(SHARDS[1], compaction), last_shown);
    assert_eq!(order.queued(), 3);
}
