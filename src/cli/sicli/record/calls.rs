//! The requests of etcd's KV service that the checker understands.

use bytes::Bytes;
use sisyphus_checker::history::{Call, Outcome, Revision, Seen};

use crate::{
    framing::decode,
    kv::prefix_range,
    proto::etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader,
        TxnRequest, TxnResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    proto::v3electionpb::CampaignRequest,
    proto::v3lockpb::LockRequest,
};

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const DELETE: &str = "/etcdserverpb.KV/DeleteRange";
const TXN: &str = "/etcdserverpb.KV/Txn";
const LOCK: &str = "/v3lockpb.Lock/Lock";
const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";

/// The status codes of requests that a server rejects before it executes them: invalid argument, not found, already exists,
/// permission denied, resource exhausted, failed precondition, out of range, unimplemented, unauthenticated.
const NO_EFFECT: [&str; 9] = ["3", "5", "6", "7", "8", "9", "11", "12", "16"];

/// Returns whether requests to a path are recorded, or may create keys. The end of a lease deletes only keys that are marked already.
pub(super) fn concerns_keys(path: &str) -> bool {
    [RANGE, PUT, DELETE, TXN, LOCK, CAMPAIGN].contains(&path)
}

/// Returns the range of all keys, with the empty one that Redis permits.
pub(super) fn all_keys() -> (Bytes, Bytes) {
    let (_, unbounded) = prefix_range(Bytes::new());
    (Bytes::new(), unbounded)
}

/// A call that a request makes.
pub(super) struct RecordedCall {
    pub call: Call,
    /// The result of the transaction's comparison at which the call is made; `None` if it is the whole request.
    pub branch: Option<bool>,
}

/// The part of a response that concerns a call.
pub(super) enum RecordedResponse {
    Made(Response),
    /// The transaction took its other branch.
    NotMade,
}

/// Decodes a request to one of those paths; `None` if it cannot be read.
pub(super) fn request(path: &str, frame: &Bytes) -> Option<Request> {
    match path {
        RANGE => decode(frame).map(Request::RequestRange),
        PUT => decode(frame).map(Request::RequestPut),
        DELETE => decode(frame).map(Request::RequestDeleteRange),
        TXN => decode(frame).map(Request::RequestTxn),
        LOCK => decode(frame).map(|it: LockRequest| in_queue(&it.name)),
        CAMPAIGN => decode(frame).map(|it: CampaignRequest| in_queue(&it.name)),
        _ => None,
    }
}

/// Returns the ranges that a request may change; all keys if it cannot be read.
pub(super) fn changed_keys(path: &str, request: Option<Request>) -> Vec<(Bytes, Bytes)> {
    match request {
        Some(request) => ranges_of(request),
        None if path == RANGE => Vec::new(),
        None => vec![all_keys()],
    }
}

/// Returns a request that changes the keys of a lock or an election.
fn in_queue(name: &[u8]) -> Request {
    let (key, range_end) = prefix_range([name, b"/"].concat().into());
    Request::RequestDeleteRange(DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    })
}

fn ranges_of(request: Request) -> Vec<(Bytes, Bytes)> {
    match request {
        Request::RequestRange(_) => Vec::new(),
        Request::RequestPut(put) => vec![(put.key, Bytes::new())],
        Request::RequestDeleteRange(delete) => vec![(delete.key, delete.range_end)],
        Request::RequestTxn(txn) => {
            let operations = txn.success.into_iter().chain(txn.failure);
            let requests = operations.filter_map(|operation| operation.request);
            requests.flat_map(ranges_of).collect()
        }
    }
}

/// Returns whether a response shows that its key has a lease, and so may vanish unseen.
pub(super) fn shows_lease(response: &Response) -> bool {
    matches!(response, Response::ResponseRange(range) if range.kvs.iter().any(|kv| kv.lease != 0))
}

/// Returns whether a request that ended with this status certainly had no effect.
pub(super) fn had_no_effect(status: &str) -> bool {
    NO_EFFECT.contains(&status)
}

/// Interprets a request as one call; `None` if it concerns several keys, a lease, or a revision.
pub(super) fn call(request: &Request) -> Option<Call> {
    match request {
        Request::RequestRange(request) => range(request),
        Request::RequestPut(request) => put(request),
        Request::RequestDeleteRange(request) => delete(request),
        Request::RequestTxn(request) => transaction(request),
    }
}

impl RecordedCall {
    /// Returns its part of a response; `None` if that is invalid.
    pub fn response(&self, frame: &Bytes) -> Option<RecordedResponse> {
        let response = match (&self.call, self.branch) {
            (Call::Get { .. }, None) => Response::ResponseRange(decode(frame)?),
            (Call::Put { .. }, None) => Response::ResponsePut(decode(frame)?),
            (Call::Delete { .. }, None) => Response::ResponseDeleteRange(decode(frame)?),
            (call, branch) => {
                let txn: TxnResponse = decode(frame)?;
                match call {
                    _ if branch == Some(!txn.succeeded) => return Some(RecordedResponse::NotMade),
                    Call::CompareAndSet { .. } => Response::ResponseTxn(txn),
                    _ => txn.responses.into_iter().next()?.response?,
                }
            }
        };
        Some(RecordedResponse::Made(response))
    }
}

/// Interprets the response to a call.
pub(super) fn outcome(response: Response) -> Outcome {
    match response {
        Response::ResponseRange(response) => Outcome::Get {
            revision: revision(response.header),
            seen: response.kvs.into_iter().next().map(|kv| Seen {
                value: kv.value,
                mod_revision: u64::try_from(kv.mod_revision).ok(),
            }),
        },
        Response::ResponsePut(response) => Outcome::Put {
            revision: revision(response.header),
        },
        Response::ResponseDeleteRange(response) => Outcome::Delete {
            deleted: response.deleted > 0,
            revision: revision(response.header),
        },
        Response::ResponseTxn(response) => Outcome::CompareAndSet {
            succeeded: response.succeeded,
            revision: revision(response.header),
        },
    }
}

fn revision(header: Option<ResponseHeader>) -> Option<Revision> {
    header.and_then(|header| u64::try_from(header.revision).ok())
}

fn range(request: &RangeRequest) -> Option<Call> {
    let is_plain = request.range_end.is_empty()
        && request.revision == 0
        && !request.serializable
        && !request.keys_only
        && !request.count_only
        && request.min_mod_revision | request.max_mod_revision == 0
        && request.min_create_revision | request.max_create_revision == 0;
    is_plain.then(|| Call::Get {
        key: request.key.clone(),
    })
}

fn put(request: &PutRequest) -> Option<Call> {
    let (key, value) = (request.key.clone(), request.value.clone());
    let is_plain = !request.ignore_value && !request.ignore_lease && request.lease == 0;
    is_plain.then_some(Call::Put { key, value })
}

fn delete(request: &DeleteRangeRequest) -> Option<Call> {
    let key = request.key.clone();
    request.range_end.is_empty().then_some(Call::Delete { key })
}

/// Recognises a compare-and-set: one condition on the value or the absence of a key, a put to the same key if it holds, and
/// at most reads otherwise.
fn transaction(request: &TxnRequest) -> Option<Call> {
    let (compare, write) = guarded_call(request)?;
    let is_read =
        |operation: &RequestOp| matches!(operation.request, Some(Request::RequestRange(_)));
    let Call::Put { key, value: new } = write else {
        return None;
    };
    let expected = expected(compare).filter(|_| request.failure.iter().all(is_read))?;
    Some(Call::CompareAndSet { key, expected, new })
}

/// Recognises a transaction that tests one key for equality, and makes one call on that key if the test succeeds.
pub(super) fn guarded_call(request: &TxnRequest) -> Option<(&Compare, Call)> {
    let ([compare], [operation]) = (&request.compare[..], &request.success[..]) else {
        return None;
    };
    let call = call(operation.request.as_ref()?)?;
    let is_plain = compare.result == CompareResult::Equal as i32
        && compare.range_end.is_empty()
        && compare.key == call.key();
    is_plain.then_some((compare, call))
}

/// Returns the value that a condition requires, `Some(None)` for an absent key, and `None` for another condition.
fn expected(compare: &Compare) -> Option<Option<Bytes>> {
    match &compare.target_union {
        Some(TargetUnion::Value(value)) => Some(Some(value.clone())),
        Some(
            TargetUnion::CreateRevision(0) | TargetUnion::Version(0) | TargetUnion::ModRevision(0),
        ) => Some(None),
        // A number of 0 is the default and may be missing.
        None if compare.target != CompareTarget::Value as i32 => Some(None),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::{framing::encode, proto::etcdserverpb::RangeResponse};

    fn call(path: &str, frame: &Bytes) -> Option<Call> {
        super::call(&request(path, frame)?)
    }

    fn frame(message: &impl Message) -> Bytes {
        encode(message).unwrap()
    }

    fn compare_and_set(target_union: Option<TargetUnion>, key: &'static str) -> TxnRequest {
        let put = PutRequest {
            key: "k".into(),
            value: "new".into(),
            ..PutRequest::default()
        };
        TxnRequest {
            compare: vec![Compare {
                result: CompareResult::Equal as i32,
                target: CompareTarget::Value as i32,
                key: key.into(),
                target_union,
                ..Compare::default()
            }],
            success: vec![RequestOp {
                request: Some(Request::RequestPut(put)),
            }],
            failure: Vec::new(),
        }
    }

    #[test]
    fn a_transaction_of_one_key_is_a_compare_and_set() {
        let call = |request: &TxnRequest| call(TXN, &frame(request));
        let value = || Some(TargetUnion::Value("old".into()));
        let (key, new) = (Bytes::from("k"), Bytes::from("new"));
        let expected = Some(Bytes::from("old"));
        assert_eq!(
            call(&compare_and_set(value(), "k")),
            Some(Call::CompareAndSet { key, expected, new })
        );
        assert_eq!(call(&compare_and_set(value(), "other")), None);
        let absent = call(&compare_and_set(Some(TargetUnion::Version(0)), "k"));
        assert!(matches!(
            absent,
            Some(Call::CompareAndSet { expected: None, .. })
        ));
    }

    #[test]
    fn requests_to_several_keys_are_not_recorded() {
        let mut range = RangeRequest {
            key: "k".into(),
            ..RangeRequest::default()
        };
        assert!(call(RANGE, &frame(&range)).is_some());
        range.range_end = "l".into();
        assert_eq!(call(RANGE, &frame(&range)), None);
        assert_eq!(call(RANGE, &Bytes::from_static(b"\x01\0")), None);
    }

    #[test]
    fn the_keys_of_other_writes_are_known() {
        let mut request = compare_and_set(None, "other");
        let queue = Some(in_queue(b"lock"));
        request.failure.push(RequestOp { request: queue });
        let changed = [("k".into(), "".into()), ("lock/".into(), "lock0".into())];
        assert_eq!(
            changed_keys(TXN, Some(Request::RequestTxn(request))),
            changed
        );
        let compressed = super::request(PUT, &Bytes::from_static(b"\x01\0"));
        assert_eq!(changed_keys(PUT, compressed), [all_keys()]);
    }

    #[test]
    fn a_response_becomes_an_outcome() {
        let key = Bytes::from("k");
        let call = RecordedCall {
            call: Call::Get { key },
            branch: None,
        };
        let header = ResponseHeader {
            revision: 7,
            ..ResponseHeader::default()
        };
        let response = RangeResponse {
            header: Some(header),
            ..RangeResponse::default()
        };
        let expected = Outcome::Get {
            seen: None,
            revision: Some(7),
        };
        let Some(RecordedResponse::Made(response)) = call.response(&frame(&response)) else {
            panic!("the call was made");
        };
        assert_eq!(outcome(response), expected);
    }
}
