//! Encoding of etcd's responses.

use super::{BranchSteps, InvalidRequest, PostProcessing, ResultStep, signed};
use crate::{
    machine::{KeyValue, OpResult, Page, Reply},
    proto::{
        etcdserverpb::{
            DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, ResponseOp,
            TxnResponse, response_op::Response,
        },
        mvccpb,
    },
    types::{NodeId, Revision, Term},
};

/// The content of a response header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeaderFields {
    /// Cluster id.
    pub cluster: u64,
    /// Id of the responding node.
    pub node: NodeId,
    /// Revision of the store.
    pub revision: Revision,
    /// Raft term.
    pub term: Term,
}

impl HeaderFields {
    /// Returns the header of an operation in a transaction. As in etcd, it has nothing but a revision.
    fn of_operation(revision: Revision) -> HeaderFields {
        HeaderFields {
            cluster: 0,
            node: NodeId(0),
            revision,
            term: 0,
        }
    }

    /// Encodes the header.
    pub fn encode(self) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: self.cluster,
            member_id: self.node.0,
            revision: signed(self.revision),
            raft_term: self.term,
        })
    }
}

/// Encodes the response to a read.
pub fn range_response(
    header: HeaderFields,
    post: &PostProcessing,
    page: Page,
) -> Result<RangeResponse, InvalidRequest> {
    let page = post.apply(page)?;
    Ok(RangeResponse {
        header: header.encode(),
        kvs: page.kvs.into_iter().map(key_value).collect(),
        more: page.more,
        count: signed(page.count),
    })
}

/// Encodes the response to a put.
pub fn put_response(header: HeaderFields, reply: Reply) -> Result<PutResponse, InvalidRequest> {
    let [result] = exactly(reply.results)?;
    put_result(header, result)
}

/// Encodes the response to a deletion.
pub fn delete_range_response(
    header: HeaderFields,
    reply: Reply,
) -> Result<DeleteRangeResponse, InvalidRequest> {
    let [result] = exactly(reply.results)?;
    delete_result(header, result)
}

/// Encodes the response to a transaction.
pub fn txn_response(
    header: HeaderFields,
    steps: &BranchSteps,
    reply: Reply,
) -> Result<TxnResponse, InvalidRequest> {
    // As in etcd, each operation reports the revision that the store had after it.
    let last = HeaderFields::of_operation(header.revision);
    let before = header
        .revision
        .saturating_sub(reply.results.iter().any(OpResult::has_changed).into());
    let mut at = HeaderFields::of_operation(before);
    let mut response = txn_result(&mut at, last, steps, reply.succeeded, reply.results)?;
    response.header = header.encode();
    Ok(response)
}

/// Encodes the results of a transaction. `at` is the header of the present operation, and `last` that after the first
/// change.
fn txn_result(
    at: &mut HeaderFields,
    last: HeaderFields,
    steps: &BranchSteps,
    succeeded: bool,
    results: Vec<OpResult>,
) -> Result<TxnResponse, InvalidRequest> {
    let steps = match succeeded {
        true => &steps.success,
        false => &steps.failure,
    };
    if steps.len() != results.len() {
        return Err(InvalidRequest::ReusedIdentity);
    }
    let responses = steps.iter().zip(results).map(|(step, result)| {
        if !matches!(result, OpResult::Txn { .. }) && result.has_changed() {
            *at = last;
        }
        operation_result(at, last, step, result)
    });
    let responses = responses.collect::<Result<_, _>>()?;
    Ok(TxnResponse {
        // That of a nested transaction is empty in etcd.
        header: Some(ResponseHeader::default()),
        succeeded,
        responses,
    })
}

fn operation_result(
    at: &mut HeaderFields,
    last: HeaderFields,
    step: &ResultStep,
    result: OpResult,
) -> Result<ResponseOp, InvalidRequest> {
    let response = match (result, step) {
        (OpResult::Range(page), ResultStep::Operation(post)) => {
            Response::ResponseRange(range_response(*at, post, page)?)
        }
        (OpResult::Txn { succeeded, results }, ResultStep::Txn(steps)) => {
            Response::ResponseTxn(txn_result(at, last, steps, succeeded, results)?)
        }
        (put @ OpResult::Put(_), _) => Response::ResponsePut(put_result(*at, put)?),
        (delete @ OpResult::Delete { .. }, _) => {
            Response::ResponseDeleteRange(delete_result(*at, delete)?)
        }
        _ => return Err(InvalidRequest::ReusedIdentity),
    };
    Ok(ResponseOp {
        response: Some(response),
    })
}

fn put_result(header: HeaderFields, result: OpResult) -> Result<PutResponse, InvalidRequest> {
    let OpResult::Put(previous) = result else {
        return Err(InvalidRequest::ReusedIdentity);
    };
    Ok(PutResponse {
        header: header.encode(),
        prev_kv: previous.map(key_value),
    })
}

fn delete_result(
    header: HeaderFields,
    result: OpResult,
) -> Result<DeleteRangeResponse, InvalidRequest> {
    let OpResult::Delete { deleted, previous } = result else {
        return Err(InvalidRequest::ReusedIdentity);
    };
    Ok(DeleteRangeResponse {
        header: header.encode(),
        deleted: signed(deleted),
        prev_kvs: previous.into_iter().map(key_value).collect(),
    })
}

/// Returns the result of a request with a single operation.
fn exactly(results: Vec<OpResult>) -> Result<[OpResult; 1], InvalidRequest> {
    results
        .try_into()
        .map_err(|_| InvalidRequest::ReusedIdentity)
}

/// Encodes a key with its value and history.
pub fn key_value(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: signed(kv.create_revision),
        mod_revision: signed(kv.mod_revision),
        version: signed(kv.version),
        value: kv.value,
        lease: kv.lease,
    }
}
