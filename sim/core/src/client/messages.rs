//! Conversion between the state machine's requests and etcd's messages.

use bytes::Bytes;
use sisyphus::{
    machine::{
        Compare, KeyRange, Op, OpResult, Page, Query, RangeEnd, Relation, Reply, Target, Txn,
    },
    rpc::proto::etcdserverpb::{
        self as pb, DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest,
        RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
        response_op::Response,
    },
    types::Revision,
};

use crate::oracle::exchange::{Arrangement, key_value};

pub(super) fn range_request(query: &Query, arrangement: &Arrangement) -> RangeRequest {
    let (key, range_end) = keys(&query.keys);
    let (sort_order, sort_target) = match arrangement.latest_first {
        true => (SortOrder::Descend, SortTarget::Mod),
        false => (SortOrder::None, SortTarget::Key),
    };
    RangeRequest {
        key,
        range_end,
        limit: query.limit as i64,
        revision: query.revision as i64,
        count_only: query.count_only,
        keys_only: query.keys_only,
        min_mod_revision: arrangement.changed_since as i64,
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        ..RangeRequest::default()
    }
}

pub(super) fn put_request(key: &Bytes, value: &Bytes, want_previous: bool) -> PutRequest {
    PutRequest {
        key: key.clone(),
        value: value.clone(),
        prev_kv: want_previous,
        ..PutRequest::default()
    }
}

pub(super) fn delete_request(range: &KeyRange, want_previous: bool) -> DeleteRangeRequest {
    let (key, range_end) = keys(range);
    DeleteRangeRequest {
        key,
        range_end,
        prev_kv: want_previous,
    }
}

pub(super) fn txn_request(txn: &Txn) -> TxnRequest {
    TxnRequest {
        compare: txn.compares.iter().map(compare).collect(),
        success: txn.success.iter().map(request_op).collect(),
        failure: txn.failure.iter().map(request_op).collect(),
    }
}

fn keys(range: &KeyRange) -> (Bytes, Bytes) {
    let end = match &range.end {
        RangeEnd::Single => Bytes::new(),
        RangeEnd::Before(end) => end.clone(),
        RangeEnd::Unbounded => Bytes::from_static(&[0]),
    };
    (range.start.clone(), end)
}

fn request_op(op: &Op) -> RequestOp {
    let request = match op {
        Op::Put {
            key,
            value,
            want_previous,
        } => Request::RequestPut(put_request(key, value, *want_previous)),
        Op::Delete {
            keys,
            want_previous,
        } => Request::RequestDeleteRange(delete_request(keys, *want_previous)),
        Op::Range(query) => Request::RequestRange(range_request(query, &Arrangement::default())),
        Op::PutLeased {
            key,
            value: Some(value),
            lease: Some(lease),
            want_previous,
        } => Request::RequestPut(PutRequest {
            lease: *lease,
            ..put_request(key, value, *want_previous)
        }),
        Op::PutLeased { .. } | Op::Txn(_) | Op::Select(..) => {
            unreachable!("no workload generates it")
        }
    };
    RequestOp {
        request: Some(request),
    }
}

fn compare(compare: &Compare) -> pb::Compare {
    let (target, union) = match &compare.target {
        Target::Version(number) => (CompareTarget::Version, TargetUnion::Version(*number as i64)),
        Target::CreateRevision(number) => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(*number as i64),
        ),
        Target::ModRevision(number) => {
            (CompareTarget::Mod, TargetUnion::ModRevision(*number as i64))
        }
        Target::Value(value) => (CompareTarget::Value, TargetUnion::Value(value.clone())),
        Target::Lease(id) => (CompareTarget::Lease, TargetUnion::Lease(*id)),
    };
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::Greater => CompareResult::Greater,
        Relation::Less => CompareResult::Less,
        Relation::NotEqual => CompareResult::NotEqual,
    };
    pb::Compare {
        result: result.into(),
        target: target.into(),
        key: compare.key.clone(),
        target_union: Some(union),
        ..pb::Compare::default()
    }
}

pub(super) fn revision(header: Option<&ResponseHeader>) -> Revision {
    header.map_or(0, |header| header.revision as Revision)
}

pub(super) fn page(response: RangeResponse) -> Page {
    Page {
        kvs: response.kvs.into_iter().map(key_value).collect(),
        more: response.more,
        count: response.count as u64,
    }
}

/// The reply to a write of one operation.
pub(super) fn reply(header: Option<&ResponseHeader>, result: OpResult) -> Reply {
    Reply {
        revision: revision(header),
        succeeded: true,
        results: vec![result],
    }
}

pub(super) fn deleted(response: DeleteRangeResponse) -> OpResult {
    OpResult::Delete {
        deleted: response.deleted as u64,
        previous: response.prev_kvs.into_iter().map(key_value).collect(),
    }
}

pub(super) fn txn_reply(response: TxnResponse) -> Reply {
    Reply {
        revision: revision(response.header.as_ref()),
        succeeded: response.succeeded,
        results: response.responses.into_iter().filter_map(result).collect(),
    }
}

/// Returns `None` for a kind that no request asks for. Then a result is missing, which XO detects.
fn result(response: ResponseOp) -> Option<OpResult> {
    match response.response? {
        Response::ResponseRange(range) => Some(OpResult::Range(page(range))),
        Response::ResponsePut(put) => Some(OpResult::Put(put.prev_kv.map(key_value))),
        Response::ResponseDeleteRange(delete) => Some(deleted(delete)),
        _ => None,
    }
}
