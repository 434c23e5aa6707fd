//! Tests of parsing, rejection, post-processing and encoding.

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::{
    machine::{KeyRange, KeyValue, Op, OpResult, Page, RangeEnd, Relation, Reply, Target},
    proto::{
        etcdserverpb as pb,
        etcdserverpb::{
            compare::{CompareResult, CompareTarget, TargetUnion},
            range_request::{SortOrder, SortTarget},
            request_op::Request,
            response_op::Response,
        },
    },
    types::NodeId,
};

const HEADER: HeaderFields = HeaderFields {
    cluster: 77,
    node: NodeId(2),
    revision: 9,
    term: 4,
};

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn request(key: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: bytes(key),
        ..Default::default()
    }
}

fn kv(key: &str, create: u64, modified: u64, version: u64, value: &str) -> KeyValue {
    KeyValue {
        key: bytes(key),
        create_revision: create,
        mod_revision: modified,
        version,
        lease: 0,
        value: bytes(value),
    }
}

fn page() -> Page {
    Page {
        kvs: vec![
            kv("a", 2, 9, 3, "y"),
            kv("b", 5, 5, 1, "z"),
            kv("c", 4, 7, 2, "x"),
        ],
        more: false,
        count: 3,
    }
}

fn keys(response: &pb::RangeResponse) -> Vec<&[u8]> {
    response.kvs.iter().map(|kv| &kv.key[..]).collect()
}

/// The response to `request` if the state machine returns `page()`.
fn respond(request: pb::RangeRequest) -> pb::RangeResponse {
    let read = range(request).unwrap();
    range_response(HEADER, &read.post, page()).unwrap()
}

#[test]
fn the_end_of_a_range_has_three_forms() {
    let end = |text: &str| {
        let mut request = request("k");
        request.range_end = bytes(text);
        range(request).unwrap().query.keys.end
    };
    assert_eq!(end(""), RangeEnd::Single);
    assert_eq!(end("\0"), RangeEnd::Unbounded);
    assert_eq!(end("l"), RangeEnd::Before(bytes("l")));
}

#[test]
fn negative_limits_and_revisions_mean_zero() {
    let mut request = request("k");
    (request.limit, request.revision) = (-3, -1);
    let read = range(request).unwrap();
    assert_eq!((read.query.limit, read.query.revision), (0, 0));
}

#[test]
fn unsupported_fields_are_rejected_by_name() {
    let with = |change: fn(&mut pb::PutRequest)| {
        let mut request = pb::PutRequest {
            key: bytes("k"),
            ..Default::default()
        };
        change(&mut request);
        put(request).map(drop)
    };
    assert_eq!(with(|_| ()), Ok(()));
    assert_eq!(with(|r| r.key.clear()), Err(InvalidRequest::EmptyKey));
    assert_eq!(with(|r| r.lease = 1), Ok(()));
    assert_eq!(
        with(|r| (r.ignore_value, r.value) = (true, bytes("v"))),
        Err(InvalidRequest::InvalidField("value is provided"))
    );
    assert_eq!(
        with(|r| (r.ignore_lease, r.lease) = (true, 1)),
        Err(InvalidRequest::InvalidField("lease is provided"))
    );
    assert_eq!(range(request("")).unwrap_err(), InvalidRequest::EmptyKey);
}

fn compare(target: CompareTarget, union: Option<TargetUnion>) -> Result<Target, InvalidRequest> {
    let request = pb::TxnRequest {
        compare: vec![pb::Compare {
            result: CompareResult::NotEqual.into(),
            target: target.into(),
            key: bytes("k"),
            target_union: union,
            range_end: Bytes::new(),
        }],
        ..Default::default()
    };
    txn(request).map(|mut transaction| {
        let compare = transaction.txn.compares.remove(0);
        assert_eq!(compare.relation, Relation::NotEqual);
        compare.target
    })
}

#[test]
fn conditions_are_parsed() {
    use CompareTarget::{Create, Lease, Mod, Value, Version};
    let created = Some(TargetUnion::CreateRevision(3));
    assert_eq!(
        compare(Create, created.clone()),
        Ok(Target::CreateRevision(3))
    );
    assert_eq!(compare(Mod, None), Ok(Target::ModRevision(0)));
    assert_eq!(
        compare(Value, Some(TargetUnion::Value(bytes("v")))),
        Ok(Target::Value(bytes("v")))
    );
    assert_eq!(
        compare(Version, created),
        Ok(Target::Version(0)),
        "as in etcd, the operand of another target counts as absent"
    );
    assert_eq!(
        compare(Version, Some(TargetUnion::Version(-1))),
        Ok(Target::Version(u64::MAX))
    );
    assert_eq!(compare(Lease, None), Ok(Target::Lease(0)));
}

#[test]
fn a_transaction_has_at_most_128_operations() {
    let many = |count| pb::TxnRequest {
        success: vec![
            pb::RequestOp {
                request: Some(Request::RequestRange(request("k")))
            };
            count
        ],
        ..Default::default()
    };
    assert!(txn(many(128)).is_ok());
    assert_eq!(
        txn(many(129)).unwrap_err(),
        InvalidRequest::TooManyOperations
    );
}

#[test]
fn results_are_filtered_and_sorted_before_the_limit_applies() {
    let mut request = request("a");
    request.sort_target = SortTarget::Mod.into();
    assert_eq!(
        keys(&respond(request.clone())),
        [b"b", b"c", b"a"],
        "the default order is ascending"
    );
    request.sort_order = SortOrder::Descend.into();
    request.max_create_revision = 4;
    request.limit = 1;
    assert_eq!(
        range(request.clone()).unwrap().query.limit,
        0,
        "the limit applies after the filter"
    );
    let response = respond(request);
    assert_eq!(keys(&response), [b"a"]);
    assert!(response.more);
    assert_eq!(response.count, 3, "the count covers the whole range");
}

#[test]
fn values_are_read_for_sorting_but_omitted_from_the_response() {
    let mut request = request("a");
    request.keys_only = true;
    assert!(range(request.clone()).unwrap().query.keys_only);
    request.sort_target = SortTarget::Value.into();
    assert!(!range(request.clone()).unwrap().query.keys_only);
    let response = respond(request);
    assert_eq!(keys(&response), [b"c", b"a", b"b"]);
    assert!(response.kvs.iter().all(|kv| kv.value.is_empty()));
}

#[test]
fn an_incomplete_page_is_not_sorted() {
    let mut request = request("a");
    request.sort_order = SortOrder::Descend.into();
    let post = range(request).unwrap().post;
    let mut page = page();
    page.more = true;
    assert_eq!(
        range_response(HEADER, &post, page),
        Err(InvalidRequest::TooManyKeys)
    );
}

fn reply(succeeded: bool, results: Vec<OpResult>) -> Reply {
    Reply {
        revision: 9,
        succeeded,
        results,
    }
}

#[test]
fn a_response_has_a_header_and_the_previous_value() {
    let response = put_response(
        HEADER,
        reply(true, vec![OpResult::Put(Some(kv("a", 2, 3, 2, "v")))]),
    )
    .unwrap();
    let header = response.header.unwrap();
    assert_eq!(
        (
            header.cluster_id,
            header.member_id,
            header.revision,
            header.raft_term
        ),
        (77, 2, 9, 4)
    );
    assert_eq!(response.prev_kv.unwrap().value, bytes("v"));
}

#[test]
fn each_result_of_a_transaction_is_post_processed_by_its_operation() {
    let mut sorted = request("a");
    sorted.sort_order = SortOrder::Descend.into();
    let request = pb::TxnRequest {
        failure: vec![
            pb::RequestOp {
                request: Some(Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key: bytes("d"),
                    ..Default::default()
                })),
            },
            pb::RequestOp {
                request: Some(Request::RequestRange(sorted)),
            },
        ],
        ..Default::default()
    };
    let parsed = txn(request).unwrap();
    assert_eq!(
        parsed.txn.failure[0],
        Op::Delete {
            keys: KeyRange {
                start: bytes("d"),
                end: RangeEnd::Single
            },
            want_previous: false
        }
    );
    let deleted = OpResult::Delete {
        deleted: 1,
        previous: vec![],
    };
    let reply = reply(false, vec![deleted, OpResult::Range(page())]);
    let response = txn_response(HEADER, &parsed.steps, reply).unwrap();
    let Some(Response::ResponseRange(range)) = &response.responses[1].response else {
        panic!("{response:?}");
    };
    assert_eq!(keys(range), [b"c", b"b", b"a"]);
}

#[test]
fn a_reply_to_a_different_request_is_an_error() {
    let deleted = || OpResult::Delete {
        deleted: 1,
        previous: vec![],
    };
    let other = Err(InvalidRequest::ReusedIdentity);
    assert_eq!(
        put_response(HEADER, reply(true, vec![deleted()])).map(drop),
        other
    );
    assert_eq!(
        delete_range_response(HEADER, reply(true, vec![deleted(), deleted()])).map(drop),
        other
    );
    assert_eq!(
        txn_response(
            HEADER,
            &BranchSteps::default(),
            reply(true, vec![deleted()])
        )
        .map(drop),
        other
    );
}

/// A transaction that uses every field.
fn full_transaction() -> pb::TxnRequest {
    let mut read = request("a");
    (read.limit, read.sort_order, read.max_mod_revision) = (3, 2, 9);
    let ops = [
        Request::RequestRange(read),
        Request::RequestPut(pb::PutRequest {
            key: bytes("p"),
            value: bytes("value"),
            prev_kv: true,
            ..Default::default()
        }),
        Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key: bytes("d"),
            range_end: bytes("e"),
            prev_kv: true,
        }),
    ];
    let ops: Vec<_> = ops
        .map(|request| pb::RequestOp {
            request: Some(request),
        })
        .into();
    pb::TxnRequest {
        compare: vec![pb::Compare {
            result: CompareResult::Less.into(),
            target: CompareTarget::Mod.into(),
            key: bytes("c"),
            target_union: Some(TargetUnion::ModRevision(5)),
            range_end: Bytes::new(),
        }],
        success: ops.clone(),
        failure: ops,
    }
}

#[test]
fn a_transaction_with_every_field_is_parsed() {
    assert_eq!(txn(full_transaction()).unwrap().txn.success.len(), 3);
}

proptest! {
    /// Parsing never panics. The inputs are random bytes and a valid request with some bytes changed,
    /// which gets further.
    #[test]
    fn any_bytes_are_parsed_or_rejected(
        noise: Vec<u8>,
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
    ) {
        let mut edited = full_transaction().encode_to_vec();
        for (at, byte) in edits {
            let at = at.index(edited.len());
            edited[at] = byte;
        }
        for input in [noise, edited] {
            if let Ok(request) = pb::RangeRequest::decode(&input[..]) {
                let _ = range(request);
            }
            if let Ok(request) = pb::TxnRequest::decode(&input[..]) {
                let _ = txn(request);
            }
        }
    }

    /// Post-processing agrees with a simple model for numbers of any sign in every field.
    #[test]
    fn post_processing_agrees_with_a_model(
        numbers in prop::array::uniform4(-2_i64..12),
        limit in -2_i64..5,
        order in -1_i32..4,
        target in -1_i32..6,
    ) {
        let mut request = request("a");
        [request.min_mod_revision, request.max_mod_revision, request.min_create_revision, request.max_create_revision] = numbers;
        (request.limit, request.sort_order, request.sort_target) = (limit, order, target);
        let (Ok(order), Ok(target)) = (SortOrder::try_from(order), SortTarget::try_from(target)) else {
            prop_assert!(range(request).is_err());
            return Ok(());
        };
        let mut expected = page().kvs;
        let is_included = |number: u64, least: i64, most: i64| {
            (least <= 0 || number as i64 >= least) && (most == 0 || number as i64 <= most)
        };
        expected.retain(|kv| is_included(kv.mod_revision, numbers[0], numbers[1]));
        expected.retain(|kv| is_included(kv.create_revision, numbers[2], numbers[3]));
        expected.sort_by_key(|kv| match target {
            SortTarget::Key => kv.key.to_vec(),
            SortTarget::Version => kv.version.to_be_bytes().to_vec(),
            SortTarget::Create => kv.create_revision.to_be_bytes().to_vec(),
            SortTarget::Mod => kv.mod_revision.to_be_bytes().to_vec(),
            SortTarget::Value => kv.value.to_vec(),
        });
        if order == SortOrder::Descend {
            expected.reverse();
        }
        // The state machine applies the limit if the post-processing does not.
        let read = range(request).unwrap();
        let mut page = page();
        if read.query.limit > 0 {
            page.kvs.truncate(read.query.limit as usize);
        }
        if limit > 0 {
            expected.truncate(limit as usize);
        }
        let response = range_response(HEADER, &read.post, page).unwrap();
        let expected: Vec<&[u8]> = expected.iter().map(|kv| &kv.key[..]).collect();
        prop_assert_eq!(keys(&response), expected);
    }
}
