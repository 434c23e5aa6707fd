//! Parsing of etcd's requests.

use bytes::Bytes;

use super::{InvalidRequest, PostProcessing, overlap::check_branch};
use crate::{
    machine::{Compare, KeyRange, Op, Query, RangeEnd, Relation, TXN_DEPTH_MAX, Target, Txn},
    proto::{
        etcdserverpb as pb,
        etcdserverpb::{
            compare::{CompareResult, CompareTarget, TargetUnion},
            request_op::Request,
        },
    },
};

/// Maximum number of conditions, and of operations in each branch, of a transaction; etcd's default.
const OPERATIONS_MAX: usize = 128;

/// The [weight](txn_weight) of a condition or an operation beside its keys.
const ELEMENT_WEIGHT: usize = 64;

/// etcd's message for an operation that is neither a read, a write nor a transaction.
const EMPTY_OPERATION: &str = "key not found";

/// A parsed read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRead {
    /// The query for the state machine.
    pub query: Query,
    /// Read this node's own state, which may be stale.
    pub stale: bool,
    /// Sorting and filtering of the result.
    pub post: PostProcessing,
}

/// A parsed write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The transaction for the state machine.
    pub txn: Txn,
    /// The post-processing of its results.
    pub steps: BranchSteps,
}

/// The post-processing of the results of a transaction, for each branch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BranchSteps {
    /// For each operation of the success branch.
    pub success: Vec<ResultStep>,
    /// For each operation of the failure branch.
    pub failure: Vec<ResultStep>,
}

/// The post-processing of one result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResultStep {
    /// Of an operation.
    Operation(PostProcessing),
    /// Of a nested transaction.
    Txn(BranchSteps),
}

impl Transaction {
    /// Leaves sorting and filtering to the state machine, which refuses a result that is too large before any effect.
    pub(crate) fn delegate_selections(&mut self) {
        delegate_selections(&mut self.txn, &mut self.steps);
    }
}

fn delegate_selections(txn: &mut Txn, steps: &mut BranchSteps) {
    let ops = txn.success.iter_mut().chain(&mut txn.failure);
    for (op, step) in ops.zip(steps.success.iter_mut().chain(&mut steps.failure)) {
        match (&mut *op, step) {
            (Op::Txn(txn), ResultStep::Txn(steps)) => delegate_selections(txn, steps),
            (Op::Range(query), ResultStep::Operation(post)) => {
                if let Some((query, selection)) = post.delegate(query) {
                    *op = Op::Select(query, selection);
                }
            }
            _ => {}
        }
    }
}

/// Parses a read.
pub fn range(request: pb::RangeRequest) -> Result<RangeRead, InvalidRequest> {
    // etcd names an empty key before any other fault.
    let post = PostProcessing::of(&request);
    let keys = key_range(request.key, request.range_end)?;
    let post = post?;
    let stale = request.serializable;
    let query = Query {
        limit: if post.needs_all() { 0 } else { post.limit },
        // Sorting by value needs the values even if the response omits them.
        keys_only: request.keys_only && !post.needs_values(),
        count_only: request.count_only,
        skip_count: false,
        revision: or_zero(request.revision),
        keys,
    };
    Ok(RangeRead { query, stale, post })
}

/// Parses a put.
pub fn put(request: pb::PutRequest) -> Result<Transaction, InvalidRequest> {
    single(put_op(request)?)
}

/// Parses a deletion.
pub fn delete_range(request: pb::DeleteRangeRequest) -> Result<Transaction, InvalidRequest> {
    single(delete_op(request)?)
}

/// Parses a transaction.
pub fn txn(request: pb::TxnRequest) -> Result<Transaction, InvalidRequest> {
    txn_within(request, OPERATIONS_MAX)
}

/// Parses a transaction with up to `operations_max` conditions, and as many operations in each branch.
pub fn txn_within(
    request: pb::TxnRequest,
    operations_max: usize,
) -> Result<Transaction, InvalidRequest> {
    if has_more_operations(&request, operations_max) {
        return Err(InvalidRequest::TooManyOperations);
    }
    let parsed = nested_txn(request, TXN_DEPTH_MAX)?;
    check_branch(&parsed.txn.success)?;
    check_branch(&parsed.txn.failure)?;
    Ok(parsed)
}

/// Estimates the work of parsing a transaction, in bytes of keys that are compared. The decoder bounds the depth.
pub fn txn_weight(request: &pb::TxnRequest) -> usize {
    let content = |op: &pb::RequestOp| match &op.request {
        Some(Request::RequestPut(put)) => put.key.len(),
        Some(Request::RequestDeleteRange(delete)) => delete.key.len() + delete.range_end.len(),
        Some(Request::RequestTxn(nested)) => txn_weight(nested),
        Some(Request::RequestRange(_)) | None => 0,
    };
    let ops = request.success.iter().chain(&request.failure);
    let ops_weight: usize = ops.map(|op| ELEMENT_WEIGHT + content(op)).sum();
    request.compare.len() * ELEMENT_WEIGHT + ops_weight
}

/// Returns true if a list in a transaction, or in a nested one, is longer than `most`. The decoder bounds the depth.
fn has_more_operations(request: &pb::TxnRequest, most: usize) -> bool {
    let lengths = [
        request.compare.len(),
        request.success.len(),
        request.failure.len(),
    ];
    let has_more = |op: &pb::RequestOp| matches!(&op.request, Some(Request::RequestTxn(nested)) if has_more_operations(nested, most));
    lengths.iter().any(|length| *length > most)
        || request.success.iter().chain(&request.failure).any(has_more)
}

/// Parses a transaction that may contain others up to `depth` levels down.
fn nested_txn(request: pb::TxnRequest, depth: usize) -> Result<Transaction, InvalidRequest> {
    let compares = request.compare.into_iter().map(compare);
    let compares = compares.collect::<Result<_, _>>()?;
    let (success, success_steps) = branch(request.success, depth)?;
    let (failure, failure_steps) = branch(request.failure, depth)?;
    Ok(Transaction {
        txn: Txn {
            compares,
            success,
            failure,
        },
        steps: BranchSteps {
            success: success_steps,
            failure: failure_steps,
        },
    })
}

fn single(op: Op) -> Result<Transaction, InvalidRequest> {
    Ok(Transaction {
        txn: Txn::of(op),
        steps: BranchSteps {
            success: vec![ResultStep::Operation(PostProcessing::default())],
            failure: vec![],
        },
    })
}

fn branch(
    requests: Vec<pb::RequestOp>,
    depth: usize,
) -> Result<(Vec<Op>, Vec<ResultStep>), InvalidRequest> {
    let requests = requests.into_iter();
    requests.map(|request| operation(request, depth)).collect()
}

fn operation(request: pb::RequestOp, depth: usize) -> Result<(Op, ResultStep), InvalidRequest> {
    let plain = || ResultStep::Operation(PostProcessing::default());
    match request.request {
        Some(Request::RequestRange(request)) => {
            let read = range(request)?;
            Ok((Op::Range(read.query), ResultStep::Operation(read.post)))
        }
        Some(Request::RequestPut(request)) => Ok((put_op(request)?, plain())),
        Some(Request::RequestDeleteRange(request)) => Ok((delete_op(request)?, plain())),
        Some(Request::RequestTxn(request)) => match depth.checked_sub(1) {
            Some(depth) => {
                let nested = nested_txn(request, depth)?;
                Ok((Op::Txn(nested.txn), ResultStep::Txn(nested.steps)))
            }
            None => Err(InvalidRequest::InvalidField(
                "transactions are nested too deeply",
            )),
        },
        None => Err(InvalidRequest::InvalidField(EMPTY_OPERATION)),
    }
}

fn put_op(request: pb::PutRequest) -> Result<Op, InvalidRequest> {
    let key = nonempty(request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(InvalidRequest::InvalidField("value is provided"));
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(InvalidRequest::InvalidField("lease is provided"));
    }
    let (value, want_previous) = (request.value, request.prev_kv);
    if request.lease == 0 && !request.ignore_value && !request.ignore_lease {
        return Ok(Op::Put {
            key,
            value,
            want_previous,
        });
    }
    Ok(Op::PutLeased {
        key,
        value: (!request.ignore_value).then_some(value),
        lease: (!request.ignore_lease).then_some(request.lease),
        want_previous,
    })
}

fn delete_op(request: pb::DeleteRangeRequest) -> Result<Op, InvalidRequest> {
    Ok(Op::Delete {
        keys: key_range(request.key, request.range_end)?,
        want_previous: request.prev_kv,
    })
}

fn compare(request: pb::Compare) -> Result<Compare, InvalidRequest> {
    let relation = match CompareResult::try_from(request.result) {
        Ok(CompareResult::Equal) => Relation::Equal,
        Ok(CompareResult::Greater) => Relation::Greater,
        Ok(CompareResult::Less) => Relation::Less,
        Ok(CompareResult::NotEqual) => Relation::NotEqual,
        Err(_) => {
            return Err(InvalidRequest::InvalidField(
                "a condition has an invalid comparison result",
            ));
        }
    };
    let kind = CompareTarget::try_from(request.target)
        .map_err(|_| InvalidRequest::InvalidField("a condition has an invalid target"))?;
    let KeyRange { start, end } = key_range(request.key, request.range_end)?;
    let (relation, target) = condition(relation, kind, request.target_union);
    Ok(Compare {
        key: start,
        end,
        target,
        relation,
    })
}

fn condition(
    relation: Relation,
    kind: CompareTarget,
    operand: Option<TargetUnion>,
) -> (Relation, Target) {
    // As in etcd, an operand that is absent or belongs to another target is zero or empty.
    let number = match (kind, &operand) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    };
    match (kind, operand) {
        (CompareTarget::Version, _) => counter(relation, Target::Version, number),
        (CompareTarget::Create, _) => counter(relation, Target::CreateRevision, number),
        (CompareTarget::Mod, _) => counter(relation, Target::ModRevision, number),
        (CompareTarget::Lease, _) => (relation, Target::Lease(number)),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => (relation, Target::Value(value)),
        (CompareTarget::Value, _) => (relation, Target::Value(Bytes::new())),
    }
}

/// Converts the comparison of a version or revision. Every such counter exceeds a negative operand, so that condition
/// becomes one that always or never holds. It keeps its keys, which the caller must be permitted to read, and members of
/// every release evaluate it alike.
fn counter(relation: Relation, target: fn(u64) -> Target, operand: i64) -> (Relation, Target) {
    match (u64::try_from(operand), relation) {
        (Ok(operand), _) => (relation, target(operand)),
        (Err(_), Relation::Greater | Relation::NotEqual) => (Relation::NotEqual, target(u64::MAX)),
        (Err(_), Relation::Less | Relation::Equal) => (Relation::Less, target(0)),
    }
}

/// Converts a revision or limit. A negative one means 0, as in etcd.
pub fn or_zero(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

fn nonempty(key: Bytes) -> Result<Bytes, InvalidRequest> {
    if key.is_empty() {
        return Err(InvalidRequest::EmptyKey);
    }
    Ok(key)
}

fn key_range(start: Bytes, end: Bytes) -> Result<KeyRange, InvalidRequest> {
    let end = match &end[..] {
        [] => RangeEnd::Single,
        [0] => RangeEnd::Unbounded,
        _ => RangeEnd::Before(end),
    };
    Ok(KeyRange {
        start: nonempty(start)?,
        end,
    })
}
