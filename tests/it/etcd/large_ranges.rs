//! Ranges beyond the keys and the bytes of a page, alone and in transactions, executed by etcd and by this server.

use sisyphus::rpc::proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    range_request::{SortOrder, SortTarget},
    request_op::Request,
};

use crate::{
    etcd::{generate::AnyRequest, process::Etcd, store::Store},
    support::Cluster,
};

fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let ops = requests.into_iter().map(|request| RequestOp {
        request: Some(request),
    });
    TxnRequest {
        success: ops.collect(),
        ..TxnRequest::default()
    }
}

fn put(key: String, bytes: usize) -> Request {
    let (key, value) = (key.into(), vec![b'x'; bytes].into());
    Request::RequestPut(PutRequest {
        key,
        value,
        ..PutRequest::default()
    })
}

/// Returns reads of the keys that begin with a letter. Their orders have no ties, which etcd sorts in any way.
fn reads(first: u8, by: SortTarget) -> Vec<RangeRequest> {
    let (key, range_end) = (vec![first].into(), vec![first + 1].into());
    let all = RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    };
    let sorted = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        sort_target: by.into(),
        ..all.clone()
    };
    vec![
        RangeRequest {
            limit: 10_001,
            ..all.clone()
        },
        RangeRequest {
            limit: 1,
            ..sorted.clone()
        },
        RangeRequest {
            min_mod_revision: 80,
            limit: 2,
            ..all.clone()
        },
        RangeRequest {
            count_only: true,
            ..sorted.clone()
        },
        sorted,
        all,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn large_ranges_are_answered_as_by_etcd() {
    let Some(etcd) = Etcd::start("etcd-large") else {
        return;
    };
    let cluster = Cluster::start("etcd-large-ours", 1);
    cluster.leader().await;
    let (mut theirs, mut ours) = (
        etcd.connect().await,
        Store::connect(cluster.address(0)).await,
    );
    // 10,125 keys, and 2.4 MB.
    let small = (0..81).map(|batch| txn((0..125).map(|at| put(format!("a{at}/{batch}"), 0))));
    let large = (0..3).map(|at| txn([put(format!("b{at}"), 800_000)]));
    let mut requests: Vec<AnyRequest> = small.chain(large).map(AnyRequest::Txn).collect();
    for (first, by) in [(b'a', SortTarget::Key), (b'b', SortTarget::Mod)] {
        let reads = reads(first, by);
        for read in &reads {
            let range = Request::RequestRange(read.clone());
            requests.extend([
                AnyRequest::Range(read.clone()),
                AnyRequest::Txn(txn([range.clone()])),
                AnyRequest::Txn(txn([put("c".to_owned(), 1), range])),
            ]);
        }
        let all = reads.last().unwrap().clone();
        let (key, range_end) = (all.key.clone(), all.range_end.clone());
        let delete = DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        };
        requests.push(AnyRequest::Txn(txn([
            Request::RequestRange(all),
            Request::RequestDeleteRange(delete),
        ])));
    }
    for request in requests {
        let (expected, answer) = (theirs.answer(&request).await, ours.answer(&request).await);
        let lengths = (answer.len(), expected.len());
        assert!(
            answer == expected,
            "{request:.500?}: {lengths:?}: {answer:.300}\netcd: {expected:.300}"
        );
    }
}
