//! The requests that this server answers otherwise than etcd 3.6, on purpose. `docs/clients.md` has the reasons.

use sisyphus::rpc::proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest, request_op::Request,
};

use super::{generate::AnyRequest, odd::read, process::Etcd, store::Store};
use crate::support::Cluster;

/// The most operations in a list of a transaction.
const OPERATIONS_MAX: usize = 128;

/// A kind of request with different answers.
struct Difference {
    /// Its words in the manual.
    name: &'static str,
    /// Returns true for the requests of this kind.
    applies: fn(&AnyRequest) -> bool,
    /// Returns one of them, for a store whose keys `c`, `b` and `a` were written in this order.
    example: fn() -> AnyRequest,
    /// A part of etcd's answer to that, which ours lacks.
    theirs: &'static str,
    /// A part of our answer.
    ours: &'static str,
}

const DIFFERENCES: [Difference; 9] = [
    Difference {
        name: "a `sort_target` and a `limit`, but no `sort_order`",
        applies: |request| {
            any_range(request, |it| {
                it.sort_order == 0 && it.sort_target != 0 && it.limit > 0
            })
        },
        example: || {
            AnyRequest::Range(RangeRequest {
                key: "a".into(),
                range_end: "d".into(),
                sort_target: 3,
                limit: 1,
                ..RangeRequest::default()
            })
        },
        theirs: r#"key: b"b""#,
        ours: r#"key: b"c""#,
    },
    Difference {
        name: "a negative revision in a transaction",
        applies: |request| {
            matches!(request, AnyRequest::Txn(_)) && any_range(request, |it| it.revision < 0)
        },
        example: || {
            txn_of([Request::RequestRange(RangeRequest {
                key: "a".into(),
                revision: -7,
                ..RangeRequest::default()
            })])
        },
        theirs: "has been compacted",
        ours: "count: 1",
    },
    Difference {
        name: "a watch from a negative revision",
        applies: |request| matches!(request, AnyRequest::Watch(it) if it.start_revision < 0),
        example: || {
            AnyRequest::Watch(WatchCreateRequest {
                key: "a".into(),
                start_revision: -7,
                ..WatchCreateRequest::default()
            })
        },
        theirs: "cancelled",
        ours: "",
    },
    Difference {
        name: "a condition with an unknown `result` or `target`",
        applies: |request| {
            let is_unknown =
                |it: &Compare| !(0..4).contains(&it.result) || !(0..5).contains(&it.target);
            transactions(request)
                .iter()
                .any(|(txn, _)| txn.compare.iter().any(is_unknown))
        },
        example: || {
            let condition = Compare {
                key: "a".into(),
                result: 9,
                ..Compare::default()
            };
            AnyRequest::Txn(TxnRequest {
                compare: vec![condition],
                ..TxnRequest::default()
            })
        },
        theirs: "succeeded: true",
        ours: "invalid comparison result",
    },
    Difference {
        name: "nested transactions with more than `--max-txn-ops` operations together",
        applies: |request| {
            let is_over = |(txn, outer): &(&TxnRequest, usize)| {
                *outer > 0 && outer + longest(txn) > OPERATIONS_MAX
            };
            transactions(request).iter().any(is_over)
        },
        example: || {
            txn_of([Request::RequestTxn(TxnRequest {
                success: vec![read(); OPERATIONS_MAX],
                ..TxnRequest::default()
            })])
        },
        theirs: "too many operations",
        ours: "count: 1",
    },
    Difference {
        name: "a put that lacks both its lease and the key whose value it keeps",
        applies: |request| matches!(request, AnyRequest::Put(it) if it.ignore_value && it.value.is_empty() && it.lease != 0),
        example: || {
            AnyRequest::Put(PutRequest {
                key: "absent".into(),
                lease: 9,
                ignore_value: true,
                ..PutRequest::default()
            })
        },
        theirs: "lease not found",
        ours: "key not found",
    },
    Difference {
        name: "the first compaction, at revision 0 or 1",
        applies: |request| matches!(request, AnyRequest::Compact(it) if (0..=1).contains(&it.revision)),
        example: || AnyRequest::Compact(CompactionRequest::default()),
        theirs: "CompactionResponse",
        ours: "has been compacted",
    },
    Difference {
        name: "a transaction that puts a key inside its deletion without an end",
        applies: |request| {
            let operations = operations(request);
            operations.iter().any(|op| match op {
                Request::RequestDeleteRange(delete) if delete.range_end == "\0" => (operations
                    .iter())
                .any(|op| matches!(op, Request::RequestPut(put) if put.key >= delete.key)),
                _ => false,
            })
        },
        example: || {
            let delete = DeleteRangeRequest {
                key: "x".into(),
                range_end: "\0".into(),
                prev_kv: false,
            };
            txn_of([Request::RequestDeleteRange(delete), put("y")])
        },
        theirs: "succeeded: true",
        ours: "duplicate key",
    },
    Difference {
        name: "a nested transaction that deletes a key which an earlier one puts",
        applies: |request| {
            transactions(request).iter().any(|(txn, _)| {
                [&txn.success, &txn.failure]
                    .into_iter()
                    .any(|it| deletes_later(it))
            })
        },
        example: || {
            let delete = DeleteRangeRequest {
                key: "y".into(),
                ..DeleteRangeRequest::default()
            };
            txn_of(
                [put("y"), Request::RequestDeleteRange(delete)]
                    .map(|op| Request::RequestTxn(success_of([op]))),
            )
        },
        theirs: "succeeded: true",
        ours: "duplicate key",
    },
];

/// Returns true if a request is of a listed kind.
pub fn is_listed(request: &AnyRequest) -> bool {
    DIFFERENCES.iter().any(|it| (it.applies)(request))
}

/// Returns true if a request has a sort option that etcd checks only from release 3.6 on. Earlier ones ignore it, or crash.
pub fn has_unknown_sort(request: &AnyRequest) -> bool {
    any_range(request, |it| {
        !(0..3).contains(&it.sort_order) || !(0..5).contains(&it.sort_target)
    })
}

fn put(key: &'static str) -> Request {
    Request::RequestPut(PutRequest {
        key: key.into(),
        ..PutRequest::default()
    })
}

fn success_of<const N: usize>(requests: [Request; N]) -> TxnRequest {
    let operation = |request| RequestOp {
        request: Some(request),
    };
    TxnRequest {
        success: requests.map(operation).into(),
        ..TxnRequest::default()
    }
}

fn txn_of<const N: usize>(requests: [Request; N]) -> AnyRequest {
    AnyRequest::Txn(success_of(requests))
}

fn longest(txn: &TxnRequest) -> usize {
    (txn.compare.len()).max(txn.success.len().max(txn.failure.len()))
}

/// Returns the transaction of a request and the nested ones, each with the sum of the longest lists around it.
fn transactions(request: &AnyRequest) -> Vec<(&TxnRequest, usize)> {
    match request {
        AnyRequest::Txn(txn) => with_nested(txn, 0),
        _ => Vec::new(),
    }
}

fn with_nested(txn: &TxnRequest, outer: usize) -> Vec<(&TxnRequest, usize)> {
    let mut all = vec![(txn, outer)];
    for op in own_operations(txn) {
        if let Request::RequestTxn(nested) = op {
            all.extend(with_nested(nested, outer + longest(txn)));
        }
    }
    all
}

fn own_operations(txn: &TxnRequest) -> impl Iterator<Item = &Request> {
    (txn.success.iter().chain(&txn.failure)).flat_map(|op| &op.request)
}

fn all_operations(txn: &TxnRequest) -> Vec<&Request> {
    let all = with_nested(txn, 0).into_iter();
    all.flat_map(|(txn, _)| own_operations(txn)).collect()
}

/// Returns the operations of a transaction, at any depth.
fn operations(request: &AnyRequest) -> Vec<&Request> {
    match request {
        AnyRequest::Txn(txn) => all_operations(txn),
        _ => Vec::new(),
    }
}

fn any_range(request: &AnyRequest, holds: fn(&RangeRequest) -> bool) -> bool {
    let is_such = |op: &&Request| matches!(op, Request::RequestRange(range) if holds(range));
    matches!(request, AnyRequest::Range(range) if holds(range))
        || operations(request).iter().any(is_such)
}

/// Returns true if a transaction in a branch deletes a key that an earlier one in it puts.
fn deletes_later(branch: &[RequestOp]) -> bool {
    let mut keys = Vec::new();
    for op in branch {
        let Some(Request::RequestTxn(nested)) = &op.request else {
            continue;
        };
        let mut written = Vec::new();
        for op in all_operations(nested) {
            match op {
                Request::RequestPut(put) => written.push(&put.key),
                Request::RequestDeleteRange(delete) => {
                    let is_deleted = |key: &&_| {
                        **key == delete.key || (&delete.key..&delete.range_end).contains(key)
                    };
                    if keys.iter().any(is_deleted) {
                        return true;
                    }
                }
                _ => {}
            }
        }
        keys.extend(written);
    }
    false
}

#[tokio::test(flavor = "multi_thread")]
async fn each_listed_difference_exists_and_is_in_the_manual() {
    let Some(etcd) = Etcd::start("etcd-differences") else {
        return;
    };
    let cluster = Cluster::start("etcd-differences-ours", 1);
    cluster.leader().await;
    let mut stores = [
        etcd.connect().await,
        Store::connect(cluster.address(0)).await,
    ];
    for store in &mut stores {
        for key in ["c", "b", "a"] {
            store.answer(&txn_of([put(key)])).await;
        }
    }
    let manual = include_str!("../../../docs/clients.md");
    for difference in DIFFERENCES {
        let Difference {
            name, theirs, ours, ..
        } = difference;
        let example = (difference.example)();
        assert!(
            manual.contains(name) && (difference.applies)(&example),
            "{name}"
        );
        let expected = stores[0].answer(&example).await;
        let answer = stores[1].answer(&example).await;
        assert!(
            expected.contains(theirs) && !answer.contains(theirs),
            "{name}: {expected}"
        );
        assert!(answer.contains(ours), "{name}: {answer}");
    }
}
