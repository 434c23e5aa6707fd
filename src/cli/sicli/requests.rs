//! The parts of transactions that several commands send.

use bytes::Bytes;

use crate::proto::etcdserverpb::{
    Compare, RequestOp, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};

/// Returns the transaction that executes these requests without a condition.
pub(super) fn transaction_of(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests
        .into_iter()
        .map(|it| RequestOp { request: Some(it) });
    TxnRequest {
        success: success.collect(),
        ..TxnRequest::default()
    }
}

/// Returns the condition that a key was last changed at this revision. 0 stands for a key that does not exist.
pub(super) fn is_unchanged(key: Bytes, mod_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key,
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}
