//! Random requests. Few keys, values and leases, so that they meet.

use bytes::Bytes;
use sisyphus::{
    rng::Rng,
    rpc::proto::etcdserverpb::{
        CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
        LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
        WatchCreateRequest, compare::TargetUnion, request_op::Request,
    },
};

/// A request of any kind.
#[derive(Clone, Debug)]
pub enum AnyRequest {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    Leases,
    /// All events of a watch up to the present.
    Watch(WatchCreateRequest),
}

/// Draws the next request to a store at this revision.
pub fn request(rng: &mut Rng, revision: i64) -> AnyRequest {
    match rng.below(100) {
        0..=24 => AnyRequest::Range(range(rng, revision)),
        25..=49 => AnyRequest::Put(put(rng)),
        50..=57 => AnyRequest::Delete(delete(rng)),
        58..=79 => AnyRequest::Txn(txn(rng, revision, 2)),
        80 => AnyRequest::Compact(CompactionRequest {
            // The first compaction at revision 0 or 1, which changes nothing, succeeds on etcd.
            revision: past(rng, revision).max(2),
            physical: false,
        }),
        81..=84 => AnyRequest::Grant(LeaseGrantRequest {
            ttl: 1_000 + rng.below(3) as i64,
            id: 1 + rng.below(4) as i64,
        }),
        85..=86 => AnyRequest::Revoke(LeaseRevokeRequest { id: lease(rng) }),
        87..=88 => AnyRequest::TimeToLive(LeaseTimeToLiveRequest {
            id: lease(rng),
            keys: rng.chance(0.7),
        }),
        89 => AnyRequest::Leases,
        _ => AnyRequest::Watch(watch(rng, revision)),
    }
}

fn key(rng: &mut Rng) -> Bytes {
    let keys: [&[u8]; 9] = [b"a", b"a", b"b", b"b", b"c", b"ab", b"a\0", b"\0", b""];
    Bytes::from_static(rng.pick::<&[u8]>(&keys))
}

fn end(rng: &mut Rng) -> Bytes {
    match rng.below(3) {
        0 => Bytes::new(),
        1 => Bytes::from_static(b"\0"),
        _ => key(rng),
    }
}

fn value(rng: &mut Rng) -> Bytes {
    let values: [&[u8]; 4] = [b"", b"1", b"2", b"\xff"];
    Bytes::from_static(rng.pick::<&[u8]>(&values))
}

/// 0 for none most of the time, and sometimes a lease that does not exist.
fn lease(rng: &mut Rng) -> i64 {
    rng.below(6) as i64
}

/// A revision around those of the store; mostly 0, which stands for the present. etcd reads the present for a negative one
/// as well, but not within transactions.
fn past(rng: &mut Rng, revision: i64) -> i64 {
    let past = match rng.below(4) {
        0 => revision - rng.below(40) as i64,
        1 => revision + 1 - rng.below(3) as i64,
        _ => 0,
    };
    past.max(0)
}

fn range(rng: &mut Rng, revision: i64) -> RangeRequest {
    let (sort_order, sort_target) = match rng.below(3) {
        // Without an order but with a target, etcd sorts only as many keys as the limit allows.
        0 => (0, 0),
        order => (order as i32, rng.below(5) as i32),
    };
    let rarely = |rng: &mut Rng, number: i64| if rng.chance(0.1) { number } else { 0 };
    RangeRequest {
        key: key(rng),
        range_end: end(rng),
        limit: rng.below(4) as i64 - 1,
        revision: past(rng, revision),
        sort_order,
        sort_target,
        serializable: rng.chance(0.2),
        keys_only: rng.chance(0.2),
        count_only: rng.chance(0.1),
        min_mod_revision: rarely(rng, revision - 5),
        max_mod_revision: rarely(rng, revision - 2),
        min_create_revision: rarely(rng, revision - 9),
        max_create_revision: rarely(rng, revision - 3),
    }
}

fn put(rng: &mut Rng) -> PutRequest {
    PutRequest {
        key: key(rng),
        value: value(rng),
        lease: if rng.chance(0.2) { lease(rng) } else { 0 },
        prev_kv: rng.chance(0.3),
        ignore_value: rng.chance(0.1),
        ignore_lease: rng.chance(0.1),
    }
}

fn delete(rng: &mut Rng) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key(rng),
        range_end: end(rng),
        prev_kv: rng.chance(0.5),
    }
}

fn txn(rng: &mut Rng, revision: i64, depth: u64) -> TxnRequest {
    let operations = |rng: &mut Rng| {
        let count = rng.below(4);
        (0..count)
            .map(|_| operation(rng, revision, depth))
            .collect()
    };
    TxnRequest {
        success: operations(rng),
        failure: operations(rng),
        compare: (0..rng.below(3)).map(|_| compare(rng, revision)).collect(),
    }
}

fn operation(rng: &mut Rng, revision: i64, depth: u64) -> RequestOp {
    let request = match rng.below(8) {
        0..=2 => Request::RequestRange(range(rng, revision)),
        3..=5 => Request::RequestPut(put(rng)),
        6 if depth > 0 => Request::RequestTxn(txn(rng, revision, depth - 1)),
        _ => {
            let mut delete = delete(rng);
            // etcd overlooks that a deletion without an end covers a key that is written as well.
            if delete.range_end == "\0" {
                delete.range_end = "d".into();
            }
            Request::RequestDeleteRange(delete)
        }
    };
    RequestOp {
        request: Some(request),
    }
}

fn compare(rng: &mut Rng, revision: i64) -> Compare {
    let negative = rng.chance(0.15).then(|| *rng.pick(&[-1, -7, i64::MIN]));
    let or_negative = |number| negative.unwrap_or(number);
    let (target, union) = match rng.below(5) {
        0 => (0, TargetUnion::Version(or_negative(rng.below(4) as i64))),
        1 => (
            1,
            TargetUnion::CreateRevision(or_negative(past(rng, revision))),
        ),
        2 => (
            2,
            TargetUnion::ModRevision(or_negative(past(rng, revision))),
        ),
        3 => (3, TargetUnion::Value(value(rng))),
        _ => (4, TargetUnion::Lease(or_negative(lease(rng)))),
    };
    Compare {
        result: rng.below(4) as i32,
        target,
        key: key(rng),
        range_end: if rng.chance(0.2) {
            end(rng)
        } else {
            Bytes::new()
        },
        target_union: Some(union),
    }
}

fn watch(rng: &mut Rng, revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key(rng),
        range_end: end(rng),
        start_revision: (revision - rng.below(60) as i64).max(1),
        filters: if rng.chance(0.2) {
            vec![rng.below(2) as i32]
        } else {
            vec![]
        },
        prev_kv: rng.chance(0.5),
        ..WatchCreateRequest::default()
    }
}
