//! The stores under test.

use std::{
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use bytes::Bytes;
use sisyphus_proto::generated::etcdserverpb::{
    PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, kv_client::KvClient,
    request_op::Request,
};
use tonic::transport::{Channel, Endpoint};

use crate::{Result, cluster::Cluster, load, usage::cpu_s};

/// The number of connections to each endpoint. An HTTP/2 connection has a limited number of streams.
const CONNECTIONS: usize = 8;

/// The maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The longest time until a new cluster serves.
const START_TIME: Duration = Duration::from_secs(30);

/// The size of the largest value, and the number of different ones.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The puts of a transaction, and the number of clients, when a store is filled in bulk.
const BULK_PUTS: usize = 100;
const BULK_CLIENTS: usize = 12;

/// Bytes that cannot be compressed.
static NOISE: LazyLock<Bytes> = LazyLock::new(|| {
    let words = (0..VALUE_BYTES_MAX / 4).map(|number| load::scatter(number).to_le_bytes());
    words.flatten().collect()
});

/// Returns a value of this size. Different numbers give different ones.
pub fn value(number: usize, bytes: usize) -> Bytes {
    let start = load::scatter(number) as usize % VALUE_BYTES_MAX;
    NOISE.slice(start..start + bytes)
}

/// Returns the request for all keys that begin with `folder/`.
pub fn prefix(folder: &str) -> RangeRequest {
    RangeRequest {
        key: format!("{folder}/").into(),
        range_end: format!("{folder}0").into(),
        ..RangeRequest::default()
    }
}

/// A store with connections to all of its nodes. Clones share them.
#[derive(Clone)]
pub struct Store {
    channels: Arc<[Channel]>,
    pids: Arc<[u32]>,
    /// The address of one node for Redis clients.
    pub redis_address: Arc<str>,
}

impl Store {
    /// Connects to a new cluster, and waits until all of its nodes serve.
    pub async fn connect(cluster: &Cluster) -> Result<Store> {
        let mut channels = Vec::new();
        for _ in 0..CONNECTIONS {
            for endpoint in &cluster.endpoints {
                let endpoint = Endpoint::from_shared(format!("http://{endpoint}"))?;
                channels.push(endpoint.tcp_nodelay(true).connect_lazy());
            }
        }
        let store = Store {
            channels: channels.into(),
            pids: cluster.pids().into(),
            redis_address: cluster.redis_address.as_str().into(),
        };
        let until = Instant::now() + START_TIME;
        for number in 0..store.channels.len() {
            while let Err(error) = store.put(number, "started".to_owned(), Bytes::new()).await {
                if Instant::now() > until {
                    return Err(error);
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(store)
    }

    /// Returns one of the connections. Consecutive numbers are of different nodes.
    pub fn channel(&self, number: usize) -> Channel {
        self.channels[number % self.channels.len()].clone()
    }

    /// Returns a client of the KV service.
    pub fn kv(&self, number: usize) -> KvClient<Channel> {
        KvClient::new(self.channel(number)).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The ids of the processes.
    pub fn pids(&self) -> &[u32] {
        &self.pids
    }

    /// Returns their CPU time, in seconds.
    pub fn cpu_s(&self) -> f64 {
        cpu_s(&self.pids)
    }

    /// Returns the term of the leader.
    pub async fn term(&self) -> Result<u64> {
        let header = self.range(0, prefix("nothing")).await?.header;
        Ok(header.ok_or("a response without a header")?.raft_term)
    }

    /// Stores a value. Returns the revision.
    pub async fn put(&self, number: usize, key: String, value: Bytes) -> Result<i64> {
        let request = PutRequest {
            key: key.into(),
            value,
            ..PutRequest::default()
        };
        let header = self.kv(number).put(request).await?.into_inner().header;
        Ok(header.ok_or("a response without a header")?.revision)
    }

    /// Reads a range.
    pub async fn range(&self, number: usize, request: RangeRequest) -> Result<RangeResponse> {
        Ok(self.kv(number).range(request).await?.into_inner())
    }

    /// Makes `count` puts of this size, to the keys that `key` returns for their numbers.
    pub async fn fill(
        &self,
        count: usize,
        bytes: usize,
        key: impl Fn(usize) -> String,
    ) -> Result<()> {
        let put = async |number| {
            self.put(number, key(number), value(number, bytes))
                .await
                .map(drop)
        };
        load::each(count, put).await?;
        self.settle().await
    }

    /// Does the same faster, with many puts at each revision. Those must have different keys.
    pub async fn fill_in_bulk(
        &self,
        count: usize,
        bytes: usize,
        key: impl Fn(usize) -> String,
    ) -> Result<()> {
        let put = |number| PutRequest {
            key: key(number).into(),
            value: value(number, bytes),
            ..PutRequest::default()
        };
        self.put_in_batches(count, BULK_PUTS, put).await
    }

    /// Makes the puts that `put` returns for the numbers below `count`, in transactions of `batch` puts.
    pub async fn put_in_batches(
        &self,
        count: usize,
        batch: usize,
        put: impl Fn(usize) -> PutRequest,
    ) -> Result<()> {
        let put = |number| RequestOp {
            request: Some(Request::RequestPut(put(number))),
        };
        let client = async |client: usize| {
            for first in (client * batch..count).step_by(BULK_CLIENTS * batch) {
                let success = (first..count).take(batch).map(put).collect();
                self.kv(client)
                    .txn(TxnRequest {
                        success,
                        ..TxnRequest::default()
                    })
                    .await?;
            }
            Ok(())
        };
        load::each(BULK_CLIENTS, client).await?;
        self.settle().await
    }

    /// Waits until all nodes have applied what was written.
    pub async fn settle(&self) -> Result<()> {
        for node in 0..self.pids.len() {
            self.range(node, prefix("nothing")).await?;
        }
        Ok(())
    }
}
