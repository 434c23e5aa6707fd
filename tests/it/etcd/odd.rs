//! Odd requests: usual ones, some of whose fields get values that no careful client sends.

use bytes::Bytes;
use sisyphus::{
    rng::Rng,
    rpc::proto::etcdserverpb::{
        Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, compare::TargetUnion,
        request_op::Request,
    },
};

use super::generate::AnyRequest;

/// The longest lease of etcd, in seconds.
const TTL_MAX: i64 = 9_000_000_000;

/// Changes some fields of a request.
pub fn make_odd(rng: &mut Rng, request: &mut AnyRequest) {
    match request {
        AnyRequest::Range(request) => range(rng, request),
        AnyRequest::Put(request) => put(rng, request),
        AnyRequest::Txn(request) => txn(rng, request),
        AnyRequest::Compact(request) => request.revision = number(rng),
        // A short lease would end at different times on the two servers.
        AnyRequest::Grant(request) if rng.chance(0.5) => {
            request.ttl = *rng.pick(&[TTL_MAX, TTL_MAX + 1, i64::MAX])
        }
        AnyRequest::Grant(request) => request.id = number(rng),
        AnyRequest::Revoke(request) => request.id = number(rng),
        AnyRequest::TimeToLive(request) => request.id = number(rng),
        AnyRequest::Watch(request) => match rng.below(3) {
            0 => request.filters = vec![rng.below(3) as i32, 7, 1],
            1 => request.watch_id = *rng.pick(&[-2, 5, i64::MAX]),
            _ => request.start_revision = *rng.pick(&[-1, 0, 1]),
        },
        AnyRequest::Delete(_) | AnyRequest::Leases => {}
    }
}

fn number(rng: &mut Rng) -> i64 {
    *rng.pick(&[i64::MIN, -7, -1, 1, i64::MAX])
}

fn range(rng: &mut Rng, range: &mut RangeRequest) {
    match rng.below(9) {
        0 => range.revision = number(rng),
        // etcd adds 1 to a limit.
        1 => range.limit = number(rng).min(i64::MAX - 1),
        2 => range.min_mod_revision = number(rng),
        3 => range.max_mod_revision = number(rng),
        4 => range.min_create_revision = number(rng),
        5 => range.max_create_revision = number(rng),
        6 => range.sort_order = *rng.pick(&[-1, 0, 0, 0, 3]),
        7 => range.sort_target = rng.below(7) as i32 - 1,
        _ => range.count_only = true,
    }
}

fn put(rng: &mut Rng, put: &mut PutRequest) {
    match rng.below(3) {
        0 => put.lease = number(rng),
        1 => put.ignore_lease = true,
        _ => {
            put.ignore_value = true;
            put.value = Bytes::new();
        }
    }
}

fn txn(rng: &mut Rng, txn: &mut TxnRequest) {
    for condition in &mut txn.compare {
        if rng.chance(0.5) {
            compare(rng, condition);
        }
    }
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            _ if rng.chance(0.6) => {}
            request if rng.chance(0.05) => *request = None,
            Some(Request::RequestRange(request)) => range(rng, request),
            Some(Request::RequestPut(request)) => put(rng, request),
            Some(Request::RequestDeleteRange(request)) => request.range_end = "\0".into(),
            Some(Request::RequestTxn(nested)) => self::txn(rng, nested),
            None => {}
        }
    }
    if rng.chance(0.03) {
        txn.failure.resize(128 + rng.below(2) as usize, read());
    }
}

/// Returns an operation that reads a key.
pub fn read() -> RequestOp {
    let range = RangeRequest {
        key: "a".into(),
        ..RangeRequest::default()
    };
    RequestOp {
        request: Some(Request::RequestRange(range)),
    }
}

fn compare(rng: &mut Rng, compare: &mut Compare) {
    match rng.below(8) {
        0 => compare.result = *rng.pick(&[-1, 4]),
        1 => compare.target = *rng.pick(&[-1, 5]),
        2 | 3 => compare.target_union = None,
        4 | 5 => compare.target = rng.below(5) as i32,
        _ => compare.target_union = Some(TargetUnion::ModRevision(number(rng))),
    }
}
