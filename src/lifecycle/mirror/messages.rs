//! The writes that a mirror passes on, as etcd's messages. All protocols reach the source in this way, and so do locks and elections.

use std::{ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use tonic::Code;

use super::{
    calls::{ALL, kv},
    refusal,
    source::{CallMode, SourceError, SourceMember},
};
use crate::{
    cluster::Reason,
    gateway::{GatewayError, GatewayResult},
    machine::{
        Compare, KeyValue, Op, OpResult, Page, Query, RangeEnd, Refusal, Relation, Reply, Request,
        Selection, SortBy, Target, Txn,
    },
    proto::{
        etcdserverpb::{
            self as pb,
            compare::{CompareResult, CompareTarget, TargetUnion},
            lease_client::LeaseClient,
            range_request::{SortOrder, SortTarget},
            request_op, response_op,
        },
        mvccpb,
    },
    rpc::etcd::{is_not_done, signed},
    types::Revision,
};

/// Sends a write once, and returns its reply.
pub(super) async fn write(
    member: &SourceMember<'_>,
    request: Request,
    within: Duration,
) -> GatewayResult<Reply> {
    let mode = CallMode::Passed(within);
    let mut reply = Reply {
        revision: 0,
        succeeded: true,
        results: Vec::new(),
    };
    let header = match request {
        Request::Txn(txn) => {
            let send = |to, request| async { kv(to).txn(request).await };
            let response = member.call(mode, txn_request(txn), send).await;
            let response = response.map_err(passed_error)?;
            reply.succeeded = response.succeeded;
            reply.results = results(response.responses);
            response.header
        }
        Request::Compact(revision) => {
            let request = pb::CompactionRequest {
                revision: signed(revision),
                physical: false,
            };
            let send = |to, request| async { kv(to).compact(request).await };
            let response = member.call(mode, request, send).await;
            response.map_err(passed_error)?.header
        }
        Request::LeaseGrant { id, ttl_s } => {
            let ttl = signed(ttl_s);
            let send = |to, request| async { LeaseClient::new(to).lease_grant(request).await };
            let response = member.call(mode, pb::LeaseGrantRequest { ttl, id }, send);
            // The gateway chooses another id after this refusal.
            let explain = |error: SourceError| match error.code() {
                Some(Code::FailedPrecondition) => Refusal::LeaseExists(id).into(),
                _ => passed_error(error),
            };
            response.await.map_err(explain)?.header
        }
        Request::LeaseRevoke(id) => {
            let send = |to, request| async { LeaseClient::new(to).lease_revoke(request).await };
            let response = member.call(mode, pb::LeaseRevokeRequest { id }, send).await;
            response.map_err(passed_error)?.header
        }
        _ => {
            return Err(refusal(
                "this cluster is a mirror, and cannot pass this write on",
            ));
        }
    };
    reply.revision = member.revision_in(header).map_err(passed_error)?;
    Ok(reply)
}

/// Returns the error of a passed write. The client receives an answer of the source unchanged.
fn passed_error(error: SourceError) -> GatewayError {
    let status = match &error {
        SourceError::NotSent(_) => return error.into(),
        SourceError::Failed(_, status) if status.metadata().is_empty() => {
            return GatewayError::Unknown(error.to_string().into());
        }
        SourceError::Failed(_, status) => status,
    };
    let reason = Reason::OfSource(status.code() as i32, status.message().to_owned());
    // The fence of a cancelled promotion is lifted in a moment.
    if error.is_refusal() && !error.is_of_fence() {
        GatewayError::Invalid(reason)
    } else if error.is_refusal() || is_not_done(status) {
        GatewayError::Unavailable(reason)
    } else {
        GatewayError::Unknown(reason)
    }
}

fn txn_request(txn: Txn) -> pb::TxnRequest {
    pb::TxnRequest {
        compare: txn.compares.into_iter().map(compare).collect(),
        success: txn.success.into_iter().map(operation).collect(),
        failure: txn.failure.into_iter().map(operation).collect(),
    }
}

fn compare(compare: Compare) -> pb::Compare {
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::Greater => CompareResult::Greater,
        Relation::Less => CompareResult::Less,
        Relation::NotEqual => CompareResult::NotEqual,
    };
    let (target, operand) = match compare.target {
        Target::Version(it) => (CompareTarget::Version, TargetUnion::Version(signed(it))),
        Target::CreateRevision(it) => (
            CompareTarget::Create,
            TargetUnion::CreateRevision(signed(it)),
        ),
        Target::ModRevision(it) => (CompareTarget::Mod, TargetUnion::ModRevision(signed(it))),
        Target::Value(it) => (CompareTarget::Value, TargetUnion::Value(it)),
        Target::Lease(it) => (CompareTarget::Lease, TargetUnion::Lease(it)),
    };
    pb::Compare {
        result: result.into(),
        target: target.into(),
        key: compare.key,
        range_end: range_end(compare.end),
        target_union: Some(operand),
    }
}

fn operation(op: Op) -> pb::RequestOp {
    let request = match op {
        Op::Put {
            key,
            value,
            want_previous,
        } => put(key, Some(value), Some(0), want_previous),
        Op::PutLeased {
            key,
            value,
            lease,
            want_previous,
        } => put(key, value, lease, want_previous),
        Op::Delete {
            keys,
            want_previous,
        } => request_op::Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key: keys.start,
            range_end: range_end(keys.end),
            prev_kv: want_previous,
        }),
        Op::Range(query) => range(query, &Selection::default()),
        Op::Select(query, selection) => range(query, &selection),
        Op::Txn(txn) => request_op::Request::RequestTxn(txn_request(txn)),
    };
    pb::RequestOp {
        request: Some(request),
    }
}

fn put(key: Bytes, value: Option<Bytes>, lease: Option<i64>, prev_kv: bool) -> request_op::Request {
    request_op::Request::RequestPut(pb::PutRequest {
        key,
        ignore_value: value.is_none(),
        value: value.unwrap_or_default(),
        ignore_lease: lease.is_none(),
        lease: lease.unwrap_or(0),
        prev_kv,
    })
}

fn range(query: Query, selection: &Selection) -> request_op::Request {
    let sort_target = match selection.sort_by {
        SortBy::Key => SortTarget::Key,
        SortBy::Version => SortTarget::Version,
        SortBy::CreateRevision => SortTarget::Create,
        SortBy::ModRevision => SortTarget::Mod,
        SortBy::Value => SortTarget::Value,
    };
    let sort_order = match (selection.is_descending, selection.sort_by) {
        (true, _) => SortOrder::Descend,
        (false, SortBy::Key) => SortOrder::None,
        (false, _) => SortOrder::Ascend,
    };
    let (min_create_revision, max_create_revision) = bounds(&selection.created);
    let (min_mod_revision, max_mod_revision) = bounds(&selection.modified);
    request_op::Request::RequestRange(pb::RangeRequest {
        key: query.keys.start,
        range_end: range_end(query.keys.end),
        limit: signed(query.limit),
        revision: signed(query.revision),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable: false,
        keys_only: query.keys_only,
        count_only: query.count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

/// Returns the least and the greatest revision of a filter. In etcd's protocol 0 stands for no bound.
fn bounds(revisions: &RangeInclusive<Revision>) -> (i64, i64) {
    let most = match *revisions.end() {
        Revision::MAX => 0,
        0 => -1,
        most => signed(most),
    };
    (signed(*revisions.start()), most)
}

fn range_end(end: RangeEnd) -> Bytes {
    match end {
        RangeEnd::Single => Bytes::new(),
        RangeEnd::Before(end) => end,
        RangeEnd::Unbounded => ALL,
    }
}

fn results(responses: Vec<pb::ResponseOp>) -> Vec<OpResult> {
    use response_op::Response;
    let key_values = |kvs: Vec<mvccpb::KeyValue>| kvs.into_iter().map(key_value).collect();
    let result = |response| match response {
        Response::ResponsePut(put) => OpResult::Put(put.prev_kv.map(key_value)),
        Response::ResponseDeleteRange(deletion) => OpResult::Delete {
            deleted: deletion.deleted.unsigned_abs(),
            previous: key_values(deletion.prev_kvs),
        },
        Response::ResponseRange(range) => OpResult::Range(Page {
            kvs: key_values(range.kvs),
            more: range.more,
            count: range.count.unsigned_abs(),
        }),
        Response::ResponseTxn(txn) => OpResult::Txn {
            succeeded: txn.succeeded,
            results: results(txn.responses),
        },
    };
    let responses = responses.into_iter().filter_map(|it| it.response);
    responses.map(result).collect()
}

/// Converts a key of the source.
pub(super) fn key_value(kv: mvccpb::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        create_revision: kv.create_revision.unsigned_abs(),
        mod_revision: kv.mod_revision.unsigned_abs(),
        version: kv.version.unsigned_abs(),
        lease: kv.lease,
        value: kv.value,
    }
}
