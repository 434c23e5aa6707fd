//! Watches, and locks, which wait like them.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use sisyphus_bench_api::grpc::Responses;
use sisyphus_proto::generated::{
    etcdserverpb::{
        DeleteRangeRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
        watch_request::RequestUnion,
    },
    v3lockpb::{LockRequest, lock_client::LockClient},
};
use tokio::task::JoinSet;

use crate::{
    Figure, Result, Size, figure, leases,
    load::{closed_loop, cost, expect},
    store::{Store, prefix, value},
};

/// The number of times that a single large operation is measured.
const ROUNDS: usize = 3;

/// A stream with watches. They end when it is dropped.
pub struct Stream(Responses);

/// Returns the request for a watch of all keys that begin with `folder/`.
pub fn watch_of(folder: &str) -> WatchCreateRequest {
    let RangeRequest { key, range_end, .. } = prefix(folder);
    WatchCreateRequest {
        key,
        range_end,
        ..WatchCreateRequest::default()
    }
}

impl Stream {
    /// Sends the requests for watches on a connection.
    async fn request(
        store: &Store,
        number: usize,
        watches: Vec<WatchCreateRequest>,
    ) -> Result<Stream> {
        let requests = watches.into_iter().map(|create| WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        });
        let (method, requests) = ("/etcdserverpb.Watch/Watch", Vec::from_iter(requests));
        let responses = store
            .connection(number)
            .send(method, &requests, false)
            .await?;
        Ok(Stream(responses))
    }

    /// Creates watches that have no events yet, and waits until all exist.
    pub async fn open(
        store: &Store,
        number: usize,
        watches: Vec<WatchCreateRequest>,
    ) -> Result<Stream> {
        let count = watches.len();
        let mut stream = Stream::request(store, number, watches).await?;
        for _ in 0..count {
            stream.next().await?;
        }
        Ok(stream)
    }

    /// Returns the next response. Errors: a watch has ended.
    pub async fn next(&mut self) -> Result<WatchResponse> {
        let response: WatchResponse = self.0.next().await?;
        match response.canceled {
            true => Err("a watch has ended".into()),
            false => Ok(response),
        }
    }

    /// Waits for this many events.
    pub async fn receive(&mut self, count: usize) -> Result<()> {
        let mut events = 0;
        while events < count {
            events += self.next().await?.events.len();
        }
        expect("events", events, count)
    }
}

/// Opens streams with as many watches each, on the folders that `folder` returns for their numbers.
pub async fn streams(
    store: &Store,
    [streams, each]: [usize; 2],
    folder: impl Fn(usize) -> String,
) -> Result<Vec<Stream>> {
    let mut open = Vec::new();
    for stream in 0..streams {
        let watches = (0..each).map(|watch| watch_of(&folder(stream * each + watch)));
        open.push(Stream::open(store, stream, watches.collect()).await?);
    }
    Ok(open)
}

/// Deletes 20,000 keys beside 1,000 watches of other keys. Meanwhile a client reads stale keys of all nodes, which shows stalls.
pub async fn deletion(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let _streams = streams(store, [30, 34 * size.scale], |n| format!("other{n}")).await?;
    let (keys, mut cpu, mut stall) = (20_000 * size.scale, 0.0, Duration::ZERO);
    for round in 0..ROUNDS {
        let folder = format!("deleted{round}");
        store
            .fill(keys, 100, |n| format!("{folder}/{n:08}"))
            .await?;
        let RangeRequest { key, range_end, .. } = prefix(&folder);
        let request = DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        };
        let delete = async {
            let deleted = store
                .kv(round)
                .delete_range(request)
                .await?
                .into_inner()
                .deleted;
            expect("deletions", deleted as usize, keys)?;
            store.settle().await
        };
        cpu -= store.cpu_s();
        tokio::select! {
            done = delete => done?,
            failed = probe(store, &mut stall) => failed?,
        }
        cpu += store.cpu_s();
    }
    Ok(vec![
        figure("CPU", "ms", cpu * 1e3 / ROUNDS as f64),
        figure("slowest read", "ms", stall.as_secs_f64() * 1e3),
    ])
}

/// Reads from all nodes in turn, and records the longest time that it took.
async fn probe(store: &Store, slowest: &mut Duration) -> Result<()> {
    let request = RangeRequest {
        serializable: true,
        ..prefix("nothing")
    };
    for number in 0.. {
        let began = Instant::now();
        store.range(number, request.clone()).await?;
        *slowest = began.elapsed().max(*slowest);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

async fn put_cost(store: &Store) -> Result<Vec<Figure>> {
    let put = async |n| {
        store
            .put(n, "unwatched".to_owned(), value(n, 100))
            .await
            .map(drop)
    };
    Ok(vec![cost(store, "CPU", put).await?])
}

/// One client writes beside 5,000 streams that watch other keys.
pub async fn idle_streams(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let _streams = streams(store, [5_000 * size.scale, 1], |n| format!("other{n}")).await?;
    put_cost(store).await
}

/// One client writes while 1,000 wait for ten locks.
pub async fn lock_waiters(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let (waiters, mut calls) = (1_000 * size.scale, JoinSet::new());
    for number in 0..waiters {
        let request = LockRequest {
            name: format!("locks/{}", number % (10 * size.scale)).into(),
            lease: leases::grant(store, number, 3_600).await?,
        };
        let mut client = LockClient::new(store.channel(number));
        calls.spawn(async move { client.lock(request).await });
    }
    let queued = RangeRequest {
        count_only: true,
        ..prefix("locks")
    };
    while store.range(0, queued.clone()).await?.count < waiters as i64 {
        if let Some(call) = calls.try_join_next() {
            call??;
        }
    }
    put_cost(store).await
}

/// 200 watches of different folders, each on a stream, resume in front of 100,000 changes.
pub async fn resume(store: &Store, size: Size) -> Result<Vec<Figure>> {
    const WATCHES: usize = 200;
    let start_revision = store.put(0, "start".to_owned(), Bytes::new()).await?;
    let changes = 100_000 * size.scale;
    let key = |number: usize| format!("resumed{}/{}", number % WATCHES, number / WATCHES % 100);
    store.fill(changes, 100, key).await?;
    let resume = async |number| {
        let watch = WatchCreateRequest {
            start_revision,
            ..watch_of(&format!("resumed{number}"))
        };
        let mut stream = Stream::request(store, number, vec![watch]).await?;
        stream.receive(changes / WATCHES).await
    };
    let (began, cpu) = (Instant::now(), store.cpu_s());
    try_join_all((0..WATCHES).map(resume)).await?;
    Ok(vec![
        figure("CPU", "ms", (store.cpu_s() - cpu) * 1e3),
        figure("duration", "ms", began.elapsed().as_secs_f64() * 1e3),
    ])
}

/// One key changes, and 1,000 watches on 100 streams learn of it.
pub async fn notify(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let each = 10 * size.scale;
    let streams =
        tokio::sync::Mutex::new(streams(store, [100, each], |_| "watched".to_owned()).await?);
    let change = async |_, number| {
        let mut streams = streams.lock().await;
        store
            .put(number, "watched/key".to_owned(), value(number, 100))
            .await?;
        try_join_all(streams.iter_mut().map(|stream| stream.receive(each)))
            .await
            .map(drop)
    };
    Ok(closed_loop(store, 1, size.load, change).await?.into())
}
