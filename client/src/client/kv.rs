//! Reads, writes and status requests.

use bytes::Bytes;
use sisyphus_env::task::boxed;
use tonic::{Status, transport::Channel};

use super::{Client, ClientError, call::AttemptMetadata, error::reason};
use crate::{
    rpc::etcd::{MIN_REVISION, SKIP_COUNT, WALL_MS, is_alarm, not_done, signed},
    rpc::proto::{
        etcdserverpb::{
            CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
            ResponseHeader, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
            compare::{CompareResult, CompareTarget, TargetUnion},
            kv_client::KvClient,
            request_op,
        },
        mvccpb::KeyValue,
    },
    types::{Index, Revision},
};

/// Maximum size of a response: a full page of the largest values.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The revision of the write.
    pub revision: Revision,
}

/// The result of a get.
#[derive(Clone, Debug, PartialEq)]
pub struct Got {
    /// The key and its value; `None` if the key does not exist.
    pub kv: Option<KeyValue>,
    /// The store's revision at the moment of the read.
    pub revision: Revision,
}

/// The result of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// Number of deleted keys.
    pub deleted: u64,
    /// The revision of the deletion, or the store's revision if nothing was deleted.
    pub revision: Revision,
}

/// The result of a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compared {
    /// True if the key had the expected value and now has the new one.
    pub succeeded: bool,
    /// The revision of the write, or the store's revision if the comparison failed.
    pub revision: Revision,
}

/// A range of keys to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanRequest {
    /// First key; must not be empty.
    pub start: Bytes,
    /// End of the range, exclusive. A single zero byte: no upper bound. Empty: only `start`.
    pub end: Bytes,
    /// Maximum number of keys; 0 for the server's maximum.
    pub limit: u64,
    /// Revision to read at; 0 for the latest.
    pub revision: Revision,
    /// Omit the values.
    pub keys_only: bool,
    /// Do not count the keys behind the page, which is faster.
    pub skip_count: bool,
    /// Read the endpoint's own state, which may be stale.
    pub stale: bool,
    /// Read the endpoint's own state as soon as it has reached this revision. 0: `stale` decides.
    pub min_revision: Revision,
}

/// The result of a scan.
#[derive(Clone, Debug, PartialEq)]
pub struct ScanPage {
    /// Keys and values in key order.
    pub kvs: Vec<KeyValue>,
    /// True if the limit has omitted keys.
    pub more: bool,
    /// Number of keys in the range, regardless of the limit; with [`ScanRequest::skip_count`], in the page.
    pub count: u64,
    /// The store's revision at the moment of the read.
    pub revision: Revision,
}

impl Client {
    /// Writes a key.
    pub async fn put(&mut self, key: Bytes, value: Bytes) -> Result<Stored, ClientError> {
        self.put_leased(key, value, 0).await
    }

    /// Writes a key and attaches it to a lease; 0 for none.
    pub fn put_leased(
        &mut self,
        key: Bytes,
        value: Bytes,
        lease: i64,
    ) -> impl Future<Output = Result<Stored, ClientError>> + Send {
        boxed(async move {
            self.route(&key);
            let message = PutRequest {
                key,
                value,
                lease,
                ..PutRequest::default()
            };
            let send = |channel, metadata: AttemptMetadata| {
                let request = metadata.request(message.clone());
                async move { kv(channel).put(request).await }
            };
            let answer = self.write(send).await?;
            Ok(Stored {
                revision: revision(answer.header),
            })
        })
    }

    /// Reads a key. With `stale` the endpoint returns its own state, which may be stale.
    pub async fn get(&mut self, key: Bytes, stale: bool) -> Result<Got, ClientError> {
        self.get_one(&ScanRequest {
            start: key,
            stale,
            ..ScanRequest::default()
        })
        .await
    }

    /// Reads a key from the endpoint's own state as soon as that has reached revision `least`.
    pub async fn get_at_least(&mut self, key: Bytes, least: Revision) -> Result<Got, ClientError> {
        self.get_one(&ScanRequest {
            start: key,
            min_revision: least,
            ..ScanRequest::default()
        })
        .await
    }

    /// Returns the last committed index that a healthy node knows. That node answers without the others.
    pub(super) fn commit_index(
        &mut self,
        deadline_us: u64,
    ) -> impl Future<Output = Result<Index, ClientError>> + Send {
        boxed(async move {
            let send = |channel, metadata: AttemptMetadata| {
                let request = move || metadata.clone().request(StatusRequest {});
                async move {
                    let status = super::discovery::status(channel, request).await?;
                    // A node that has failed or has no leader may have missed many entries.
                    let mut errors = status.get_ref().errors.iter();
                    match errors.find(|error| !is_alarm(error)) {
                        Some(error) => Err(not_done(Status::unavailable(error.clone()))),
                        None => Ok(status),
                    }
                }
            };
            Ok(self.read_until(deadline_us, send).await?.raft_index)
        })
    }

    async fn get_one(&mut self, scan: &ScanRequest) -> Result<Got, ClientError> {
        let page = self.scan(scan).await?;
        Ok(Got {
            kv: page.kvs.into_iter().next(),
            revision: page.revision,
        })
    }

    /// Deletes a key.
    pub fn delete(
        &mut self,
        key: Bytes,
    ) -> impl Future<Output = Result<Deleted, ClientError>> + Send {
        boxed(async move {
            self.route(&key);
            let message = DeleteRangeRequest {
                key,
                ..DeleteRangeRequest::default()
            };
            let send = |channel, metadata: AttemptMetadata| {
                let request = metadata.request(message.clone());
                async move { kv(channel).delete_range(request).await }
            };
            let answer = self.write(send).await?;
            Ok(Deleted {
                deleted: answer.deleted.unsigned_abs(),
                revision: revision(answer.header),
            })
        })
    }

    /// Writes `new` if the key has the value `expected`; `None` means that the key must not exist.
    pub async fn compare_and_set(
        &mut self,
        key: Bytes,
        expected: Option<Bytes>,
        new: Bytes,
    ) -> Result<Compared, ClientError> {
        let message = TxnRequest {
            compare: vec![has_value(key.clone(), expected)],
            success: vec![put_op(key, new)],
            failure: Vec::new(),
        };
        let answer = self.txn(message).await?;
        Ok(Compared {
            succeeded: answer.succeeded,
            revision: revision(answer.header),
        })
    }

    /// Writes different keys with their values, in one transaction.
    pub async fn put_all(&mut self, entries: Vec<(Bytes, Bytes)>) -> Result<(), ClientError> {
        let puts = entries.into_iter().map(|(key, value)| put_op(key, value));
        let message = TxnRequest {
            success: puts.collect(),
            ..TxnRequest::default()
        };
        self.txn(message).await.map(drop)
    }

    /// Executes a transaction.
    pub fn txn(
        &mut self,
        message: TxnRequest,
    ) -> impl Future<Output = Result<TxnResponse, ClientError>> + Send {
        boxed(async move {
            if let Some(key) = first_key(&message) {
                self.route(key);
            }
            let send = |channel, metadata: AttemptMetadata| {
                let request = metadata.request(message.clone());
                async move { kv(channel).txn(request).await }
            };
            self.write(send).await
        })
    }

    /// Compacts the history before `revision`, which stays readable. With `is_physical` the node removes the older
    /// versions from its files before it responds.
    pub async fn compact(
        &mut self,
        revision: Revision,
        is_physical: bool,
    ) -> Result<(), ClientError> {
        let message = CompactionRequest {
            revision: signed(revision),
            physical: is_physical,
        };
        let send = |channel, metadata: AttemptMetadata| {
            let request = metadata.request(message);
            async move { kv(channel).compact(request).await }
        };
        self.admin(send).await.map(drop)
    }

    /// Reads a range of keys.
    pub fn scan<'a>(
        &'a mut self,
        scan: &'a ScanRequest,
    ) -> impl Future<Output = Result<ScanPage, ClientError>> + Send {
        boxed(async move {
            if scan.end.is_empty() && !scan.stale && scan.min_revision == 0 {
                self.route(&scan.start);
            }
            let message = RangeRequest {
                key: scan.start.clone(),
                range_end: scan.end.clone(),
                limit: signed(scan.limit),
                revision: signed(scan.revision),
                serializable: scan.stale,
                keys_only: scan.keys_only,
                ..RangeRequest::default()
            };
            let send = |channel, metadata: AttemptMetadata| {
                let mut request = metadata.request(message.clone());
                if scan.min_revision > 0 {
                    request
                        .metadata_mut()
                        .insert(MIN_REVISION, scan.min_revision.into());
                }
                if scan.skip_count {
                    request.metadata_mut().insert(SKIP_COUNT, 1.into());
                }
                async move { kv(channel).range(request).await }
            };
            let answer = self.read(send).await?;
            Ok(ScanPage {
                kvs: answer.kvs,
                more: answer.more,
                count: answer.count.unsigned_abs(),
                revision: revision(answer.header),
            })
        })
    }
}

/// Returns the key that a transaction compares or writes first.
fn first_key(txn: &TxnRequest) -> Option<&Bytes> {
    let written = || match &txn.success.first()?.request {
        Some(request_op::Request::RequestPut(put)) => Some(&put.key),
        Some(request_op::Request::RequestDeleteRange(delete)) => Some(&delete.key),
        _ => None,
    };
    txn.compare.first().map(|it| &it.key).or_else(written)
}

impl super::Connections {
    /// Returns the status of the endpoint at index `at`. Errors: the reason why it is unavailable.
    pub async fn status(
        &self,
        at: usize,
        within: std::time::Duration,
    ) -> Result<StatusResponse, String> {
        Ok(self.dated_status(at, within).await?.0)
    }

    /// Returns the status of the endpoint at index `at`, and the time by its clock in milliseconds since 1970.
    pub fn dated_status(
        &self,
        at: usize,
        within: std::time::Duration,
    ) -> impl Future<Output = Result<(StatusResponse, Option<u64>), String>> + Send {
        boxed(async move {
            let (number, channel) = self.connect(at, within).await?;
            let request = || {
                let mut request = tonic::Request::new(StatusRequest {});
                request.set_timeout(within);
                request
            };
            let asked = super::discovery::status(channel, request);
            let answer = crate::env::task::timeout(within, asked).await;
            let failure = match answer {
                Ok(Ok(status)) => {
                    let wall_ms = status.metadata().get(WALL_MS);
                    let wall_ms = wall_ms.and_then(|text| text.to_str().ok()?.parse().ok());
                    return Ok((status.into_inner(), wall_ms));
                }
                Ok(Err(status)) => reason(&status),
                Err(_) => format!("no response within {within:?}"),
            };
            self.discard(at, number);
            Err(failure)
        })
    }
}

fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

fn revision(header: Option<ResponseHeader>) -> Revision {
    header.map_or(0, |header| header.revision.unsigned_abs())
}

/// Returns the condition that `key` has the value `expected`.
fn has_value(key: Bytes, expected: Option<Bytes>) -> Compare {
    let (target, union) = match expected {
        Some(value) => (CompareTarget::Value, TargetUnion::Value(value)),
        // The create revision of a missing key is 0.
        None => (CompareTarget::Create, TargetUnion::CreateRevision(0)),
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key,
        target_union: Some(union),
        ..Compare::default()
    }
}

fn put_op(key: Bytes, value: Bytes) -> RequestOp {
    let put = PutRequest {
        key,
        value,
        ..PutRequest::default()
    };
    RequestOp {
        request: Some(request_op::Request::RequestPut(put)),
    }
}
