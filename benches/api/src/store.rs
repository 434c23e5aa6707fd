//! The stores under test.

use std::{
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use bytes::Bytes;
use sisyphus_proto::generated::etcdserverpb::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
    kv_client::KvClient, request_op::Request,
};
use tonic::transport::{Channel, Endpoint};

use crate::{Result, cluster::Cluster, grpc::BareConnection, load, usage::cpu_s};

/// The number of connections to each endpoint. An HTTP/2 connection has a limited number of streams.
const CONNECTIONS: usize = 8;

/// The paths of methods.
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";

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

/// Returns a connection to a node as soon as that executes a write.
async fn await_service(endpoint: &str, until: Instant) -> Result<BareConnection> {
    let attempt = async || {
        let connection = BareConnection::open(endpoint).await?;
        let request = PutRequest {
            key: "started".into(),
            ..PutRequest::default()
        };
        connection.call::<PutResponse>(PUT, request).await?;
        Ok(connection)
    };
    loop {
        match attempt().await {
            Err(_) if Instant::now() < until => tokio::time::sleep(Duration::from_millis(50)).await,
            ended => return ended,
        }
    }
}

/// A store with connections to all of its nodes. Clones share them.
#[derive(Clone)]
pub struct Store {
    /// The connections for frequent requests.
    connections: Arc<[BareConnection]>,
    /// The complete clients for the others. Each connects at its first use.
    channels: Arc<[Channel]>,
    pids: Arc<[u32]>,
    /// The addresses of the nodes for clients.
    pub endpoints: Arc<[String]>,
    /// True if the nodes are etcd's.
    pub is_etcd: bool,
    /// The address of one node for Redis clients.
    pub redis_address: Arc<str>,
}

impl Store {
    /// Connects to a new cluster, and waits until all of its nodes serve.
    pub async fn connect(cluster: &Cluster) -> Result<Store> {
        let until = Instant::now() + START_TIME;
        let (mut connections, mut channels) = (Vec::new(), Vec::new());
        for _ in 0..CONNECTIONS {
            for endpoint in &cluster.endpoints {
                connections.push(await_service(endpoint, until).await?);
                let endpoint = Endpoint::from_shared(format!("http://{endpoint}"))?;
                channels.push(endpoint.tcp_nodelay(true).connect_lazy());
            }
        }
        Ok(Store {
            connections: connections.into(),
            channels: channels.into(),
            pids: cluster.pids().into(),
            endpoints: cluster.endpoints.as_slice().into(),
            is_etcd: cluster.is_etcd,
            redis_address: cluster.redis_address.as_str().into(),
        })
    }

    /// Returns one of the bare connections. Consecutive numbers are of different nodes.
    pub fn connection(&self, number: usize) -> &BareConnection {
        &self.connections[number % self.connections.len()]
    }

    /// Returns a complete client of the same node.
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
        let header = self.send_put(number, request).await?.header;
        Ok(header.ok_or("a response without a header")?.revision)
    }

    /// Makes any put.
    pub async fn send_put(&self, number: usize, request: PutRequest) -> Result<PutResponse> {
        self.connection(number).call(PUT, request).await
    }

    /// Executes a transaction.
    pub async fn txn(&self, number: usize, request: TxnRequest) -> Result<TxnResponse> {
        self.connection(number).call(TXN, request).await
    }

    /// Reads a range.
    pub async fn range(&self, number: usize, request: RangeRequest) -> Result<RangeResponse> {
        self.connection(number).call(RANGE, request).await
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
                let txn = TxnRequest {
                    success,
                    ..TxnRequest::default()
                };
                self.txn(client, txn).await?;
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
