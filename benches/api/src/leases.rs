//! Leases.

use std::time::{Duration, Instant};

use sisyphus_proto::generated::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest,
    PutRequest, RangeRequest, lease_client::LeaseClient,
};
use tokio::sync::{
    Mutex,
    mpsc::{Sender, channel},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::{
    Figure, Result, Size, figure,
    load::{closed_loop, cost, each},
    store::{Store, prefix},
    watches::streams,
    writes,
};

/// The duration of the leases that expire, in seconds.
const TTL_S: u64 = 60;

/// Creates a lease.
pub async fn grant(store: &Store, number: usize, ttl: i64) -> Result<i64> {
    let mut client = LeaseClient::new(store.channel(number));
    let request = LeaseGrantRequest { ttl, id: 0 };
    Ok(client.lease_grant(request).await?.into_inner().id)
}

/// A stream of keep-alives with its leases.
struct Renewals {
    ids: Vec<i64>,
    requests: Sender<LeaseKeepAliveRequest>,
    responses: Mutex<Streaming<LeaseKeepAliveResponse>>,
}

impl Renewals {
    async fn open(store: &Store, number: usize, leases: usize) -> Result<Renewals> {
        let mut ids = Vec::new();
        for _ in 0..leases {
            ids.push(grant(store, number, 3_600).await?);
        }
        // etcd sends the headers of the stream with its first response.
        let (requests, stream) = channel(leases);
        requests.send(LeaseKeepAliveRequest { id: ids[0] }).await?;
        let mut client = LeaseClient::new(store.channel(number));
        let mut responses = client
            .lease_keep_alive(ReceiverStream::new(stream))
            .await?
            .into_inner();
        responses.message().await?;
        Ok(Renewals {
            ids,
            requests,
            responses: Mutex::new(responses),
        })
    }

    /// Renews all leases at once.
    async fn renew(&self) -> Result<()> {
        let mut responses = self.responses.lock().await;
        for &id in &self.ids {
            self.requests.send(LeaseKeepAliveRequest { id }).await?;
        }
        for _ in &self.ids {
            let renewed = responses.message().await?.filter(|it| it.ttl > 0);
            renewed.ok_or("a lease has ended")?;
        }
        Ok(())
    }
}

/// A client renews 2,000 leases at once on one stream, at each node in turn.
pub async fn one_stream(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let open = |node| Renewals::open(store, node, 2_000 * size.scale);
    let streams = futures_util::future::try_join_all((0..3).map(open)).await?;
    let renew = async |number: usize| streams[number % streams.len()].renew().await;
    Ok(vec![cost(store, "CPU", renew).await?])
}

/// 64 clients renew a lease each, as fast as they can.
pub async fn keep_alives(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let mut streams = Vec::new();
    for number in 0..64 {
        streams.push(Renewals::open(store, number, size.scale).await?);
    }
    let renew = async |client: usize, _| streams[client].renew().await;
    Ok(closed_loop(store, streams.len(), size.load, renew)
        .await?
        .into())
}

/// Creates a key with a lease.
async fn attach(store: &Store, number: usize, lease: i64) -> Result<()> {
    let request = PutRequest {
        key: format!("leased/{number}").into(),
        lease,
        ..PutRequest::default()
    };
    store.kv(number).put(request).await?;
    Ok(())
}

/// A lease with 20,000 keys is revoked, and a watch at each node receives their deletions.
pub async fn revocation(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let (keys, id) = (20_000 * size.scale, grant(store, 0, 3_600).await?);
    each(keys, async |number| attach(store, number, id).await).await?;
    store.settle().await?;
    let watches = streams(store, [3, 1], |_| "leased".to_owned()).await?;
    let cpu = store.cpu_s();
    LeaseClient::new(store.channel(0))
        .lease_revoke(LeaseRevokeRequest { id })
        .await?;
    for mut watch in watches {
        watch.receive(keys).await?;
    }
    Ok(vec![figure("CPU", "ms", (store.cpu_s() - cpu) * 1e3)])
}

/// 10,000 leases, each with a key, expire together while a client writes.
pub async fn expiry(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let began = Instant::now();
    let create =
        async |number| attach(store, number, grant(store, number, TTL_S as i64).await?).await;
    each(10_000 * size.scale, create).await?;
    let load = began.elapsed();
    tokio::time::sleep(Duration::from_secs(TTL_S).saturating_sub(load)).await;
    // All have expired after the time that their creation took.
    let mut figures = writes::puts(store, Size { load, ..size }, 1, 100, 100).await?;
    let last = Instant::now();
    let left = RangeRequest {
        count_only: true,
        ..prefix("leased")
    };
    while store.range(0, left.clone()).await?.count > 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    figures.push(figure("deleted late by", "s", last.elapsed().as_secs_f64()));
    Ok(figures)
}
