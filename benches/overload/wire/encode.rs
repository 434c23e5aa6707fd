//! Requests, and their encodings in each protocol. An encoding is a list of chunks, so that large values can be shared.

use std::sync::LazyLock;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use hyper::Method;
use prost::Message;
use serde_json::json;
use sisyphus_bench_api::{
    load::scatter,
    store::{prefix, value},
};
use sisyphus_proto::generated::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
    WatchCreateRequest, WatchRequest, watch_request::RequestUnion,
};

use crate::setup::GREEDY_KEYS;

/// The tag of the field `value` in a `PutRequest`.
const PUT_VALUE_TAG: u8 = 2 << 3 | 2;

/// The lifetime of keys and leases that are to expire during a mix, in seconds. It is etcd's minimum.
pub const SHORT_TTL_S: i64 = 2;

/// Noise in base64, of which every slice of whole groups is a valid value.
static BASE64_NOISE: LazyLock<Bytes> =
    LazyLock::new(|| BASE64_STANDARD.encode(value(0, 1 << 20)).into());

/// A request in any protocol. Not every protocol has every request: the mixes draw only those that exist.
#[derive(Debug)]
pub enum Request {
    /// Reads a key.
    Get { key: String },
    /// Writes a key. A `lease` of 0 is none; with Redis, any other gives the key a lifetime.
    Put {
        key: String,
        value: Value,
        lease: i64,
    },
    /// Reads a folder. Redis reads only its keys.
    List { folder: String, limit: usize },
    /// Deletes a key.
    Delete { key: String },
    /// Deletes a folder.
    DeleteRange { folder: String },
    /// Switches a connection of Redis to database 1.
    Select,
    /// Deletes the keys of the selected database of Redis.
    Flush,
    /// Watches all keys of the greedy clients.
    Watch { prev_kv: bool, start_revision: i64 },
    /// Grants a lease.
    Grant { lease: i64, ttl: i64 },
    /// Revokes a lease.
    Revoke { lease: i64 },
}

/// A value that cannot be compressed.
#[derive(Clone, Copy, Debug)]
pub struct Value {
    /// The number that selects its content.
    pub number: usize,
    /// Its size, at most 1,000,000.
    pub bytes: usize,
}

impl Value {
    fn raw(self) -> Bytes {
        value(self.number, self.bytes)
    }

    fn base64(self) -> Bytes {
        let start = scatter(self.number) as usize % 10_000 * 4;
        BASE64_NOISE.slice(start..start + self.bytes / 3 * 4)
    }
}

/// The method, path and body of a request over HTTP.
pub type Encoded = (Method, String, Vec<Bytes>);

impl Request {
    /// Encodes the request for gRPC.
    pub fn grpc(&self) -> Encoded {
        let mut shared = Bytes::new();
        let (method, message) = match *self {
            Request::Get { ref key } => {
                let get = RangeRequest {
                    key: key.clone().into(),
                    ..RangeRequest::default()
                };
                ("KV/Range", get.encode_to_vec())
            }
            Request::Put {
                ref key,
                value,
                lease,
            } => {
                let put = PutRequest {
                    key: key.clone().into(),
                    lease,
                    ..PutRequest::default()
                };
                // Fields may come in any order, so the value can follow as a chunk of its own.
                let mut message = put.encode_to_vec();
                message.push(PUT_VALUE_TAG);
                prost::encoding::encode_varint(value.bytes as u64, &mut message);
                shared = value.raw();
                ("KV/Put", message)
            }
            Request::List { ref folder, limit } => {
                let list = RangeRequest {
                    limit: limit as i64,
                    ..prefix(folder)
                };
                ("KV/Range", list.encode_to_vec())
            }
            Request::DeleteRange { ref folder } => {
                let RangeRequest { key, range_end, .. } = prefix(folder);
                let delete = DeleteRangeRequest {
                    key,
                    range_end,
                    prev_kv: false,
                };
                ("KV/DeleteRange", delete.encode_to_vec())
            }
            Request::Watch {
                prev_kv,
                start_revision,
            } => {
                let create = WatchCreateRequest {
                    key: GREEDY_KEYS.start.into(),
                    range_end: GREEDY_KEYS.end.into(),
                    prev_kv,
                    start_revision,
                    ..WatchCreateRequest::default()
                };
                let request_union = Some(RequestUnion::CreateRequest(create));
                (
                    "Watch/Watch",
                    WatchRequest { request_union }.encode_to_vec(),
                )
            }
            Request::Grant { lease: id, ttl } => (
                "Lease/LeaseGrant",
                LeaseGrantRequest { ttl, id }.encode_to_vec(),
            ),
            Request::Revoke { lease: id } => (
                "Lease/LeaseRevoke",
                LeaseRevokeRequest { id }.encode_to_vec(),
            ),
            _ => unreachable!("gRPC has no {self:?}"),
        };
        let length = (message.len() + shared.len()) as u32;
        let head = [&[0][..], &length.to_be_bytes(), &message].concat();
        (
            Method::POST,
            format!("/etcdserverpb.{method}"),
            vec![head.into(), shared],
        )
    }

    /// Encodes the request for etcd's JSON API.
    pub fn gateway(&self) -> Encoded {
        let base64 = |text: &str| BASE64_STANDARD.encode(text);
        let bounds = |folder| ['/', '0'].map(|last| base64(&format!("{folder}{last}")));
        let (path, body) = match self {
            Request::Get { key } => ("kv/range", json!({"key": base64(key)})),
            Request::Put { key, value, lease } => {
                let head = format!(r#"{{"key":"{}","lease":{lease},"value":""#, base64(key));
                let body = vec![head.into(), value.base64(), r#""}"#.into()];
                return (Method::POST, "/v3/kv/put".to_owned(), body);
            }
            Request::List { folder, limit } => {
                let [key, end] = bounds(folder);
                (
                    "kv/range",
                    json!({"key": key, "range_end": end, "limit": limit}),
                )
            }
            Request::DeleteRange { folder } => {
                let [key, end] = bounds(folder);
                ("kv/deleterange", json!({"key": key, "range_end": end}))
            }
            Request::Watch {
                prev_kv,
                start_revision,
            } => {
                let create = json!({
                    "key": base64(GREEDY_KEYS.start),
                    "range_end": base64(GREEDY_KEYS.end),
                    "prev_kv": prev_kv,
                    "start_revision": start_revision,
                });
                ("watch", json!({"create_request": create}))
            }
            Request::Grant { lease, ttl } => ("lease/grant", json!({"ID": lease, "TTL": ttl})),
            Request::Revoke { lease } => ("lease/revoke", json!({"ID": lease})),
            _ => unreachable!("the JSON API has no {self:?}"),
        };
        (
            Method::POST,
            format!("/v3/{path}"),
            vec![body.to_string().into()],
        )
    }

    /// Encodes the request for the HTTP API.
    pub fn http(&self) -> Encoded {
        let (method, path) = match self {
            Request::Get { key } => (Method::GET, format!("/v1/kv/{key}")),
            Request::Put { key, value, .. } => {
                return (Method::PUT, format!("/v1/kv/{key}"), vec![value.raw()]);
            }
            Request::List { folder, limit: 0 } => (Method::GET, format!("/v1/kv?prefix={folder}/")),
            Request::List { folder, limit } => (
                Method::GET,
                format!("/v1/kv?prefix={folder}/&limit={limit}"),
            ),
            Request::Delete { key } => (Method::DELETE, format!("/v1/kv/{key}")),
            _ => unreachable!("the HTTP API has no {self:?}"),
        };
        (method, path, Vec::new())
    }

    /// Encodes the request as one command of Redis.
    pub fn redis(&self) -> Vec<Bytes> {
        let inline = match self {
            Request::Get { key } => format!("GET {key}"),
            Request::Put {
                key,
                value,
                lease: 0,
            } => {
                let head = format!(
                    "*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n",
                    key.len(),
                    value.bytes
                );
                return vec![head.into(), value.raw(), "\r\n".into()];
            }
            Request::Put { key, .. } => format!("SET {key} expiring EX {SHORT_TTL_S}"),
            Request::List { folder, limit: 0 } => format!("KEYS {folder}/*"),
            Request::List { folder, limit } => format!("SCAN 0 MATCH {folder}/* COUNT {limit}"),
            Request::Delete { key } => format!("DEL {key}"),
            Request::Select => "SELECT 1".to_owned(),
            Request::Flush => "FLUSHDB".to_owned(),
            _ => unreachable!("Redis has no {self:?}"),
        };
        vec![(inline + "\r\n").into()]
    }
}

/// Joins neighbouring small chunks, for which a copy costs less than a frame or a system call.
pub fn coalesce(chunks: Vec<Bytes>) -> Vec<Bytes> {
    const SMALL_BYTES: usize = 16 << 10;
    let runs = chunks.chunk_by(|left, right| left.len().max(right.len()) < SMALL_BYTES);
    let joined = runs.map(|run| match run {
        [single] => single.clone(),
        _ => run.concat().into(),
    });
    joined.filter(|chunk| !chunk.is_empty()).collect()
}
