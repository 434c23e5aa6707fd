//! Reads and lists.

use bytes::Bytes;
use sisyphus_proto::generated::etcdserverpb::{DeleteRangeRequest, RangeRequest};

use crate::{
    Figure, Result, Size,
    cluster::NODES,
    figure,
    load::{background_work, closed_loop, cost, each, expect, scatter},
    store::{Store, prefix, value},
    usage::ThreadTimes,
};

/// Clients read single keys of 100 bytes.
pub async fn gets(store: &Store, size: Size, clients: usize) -> Result<Vec<Figure>> {
    let keys = 10_000 * size.scale;
    let key = |number: usize| format!("read/{:08}", number % keys);
    store.fill_in_bulk(keys, 100, key).await?;
    let get = async |client, number| {
        let request = RangeRequest {
            key: key(scatter(number) as usize).into(),
            ..RangeRequest::default()
        };
        expect("keys", store.range(client, request).await?.kvs.len(), 1)
    };
    Ok(closed_loop(store, clients, size.load, get).await?.into())
}

/// 256 clients list 5 keys, and in one of 50 requests 300 keys.
pub async fn short(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let folders = 20 * size.scale;
    let key = |number: usize| format!("{}/{}/{}", number / 300, number % 300 / 5, number % 5);
    store.fill_in_bulk(300 * folders, 100, key).await?;
    let list = async |client, number: usize| {
        let folder = scatter(number) as usize % folders;
        let (folder, keys) = match number % 50 {
            0 => (folder.to_string(), 300),
            part => (format!("{folder}/{part}"), 5),
        };
        expect(
            "keys",
            store.range(client, prefix(&folder)).await?.kvs.len(),
            keys,
        )
    };
    Ok(closed_loop(store, 256, size.load, list).await?.into())
}

/// The count and the first 500 of 60,000 keys of 3 kB, each after a put into the range. A new range has not been read before.
/// The first count on a node also finds its caches cold.
pub async fn count(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let keys = 60_000 * size.scale;
    let key = |number: usize| format!("pods/{:08}", number % keys);
    store.fill_in_bulk(keys, 3_000, key).await?;
    let read = async |number, request: RangeRequest| {
        let changed = key(scatter(number) as usize);
        store.put(number, changed, value(number, 3_000)).await?;
        expect(
            "keys",
            store.range(number, request).await?.count as usize,
            keys,
        )
    };
    let count = RangeRequest {
        count_only: true,
        ..prefix("pods")
    };
    let new = |number| RangeRequest {
        range_end: format!("pods0{number}").into(),
        ..count.clone()
    };
    let page = RangeRequest {
        limit: 500,
        ..prefix("pods")
    };
    let background = background_work(store).await?;
    let before = ThreadTimes::of(store.pids());
    for node in 0..NODES {
        read(node, count.clone()).await?;
    }
    let first_ms = ThreadTimes::of(store.pids()).ms_since(&before) / NODES as f64;
    Ok(vec![
        background,
        figure("CPU, first count", "ms", first_ms),
        cost(store, "CPU, count", async |n| read(n, count.clone()).await).await?,
        cost(store, "CPU, first page", async |n| {
            read(n, page.clone()).await
        })
        .await?,
        cost(store, "CPU, new range", async |n| read(n, new(n)).await).await?,
    ])
}

/// A list of 1,000 keys of 500 bytes that were overwritten 200,000 times in all: each time after one more put, and at ever
/// earlier revisions, for which no earlier list is of use.
pub async fn after_overwrites(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let key = |number: usize| format!("hot/{:04}", number % 1_000);
    store
        .fill_in_bulk(200_000 * size.scale - 20_000, 500, key)
        .await?;
    // Each revision that is listed has one change.
    store.fill(20_000, 500, key).await?;
    let filled = store.put(0, key(0), value(0, 500)).await?;
    let list = async |number, revision| {
        let request = RangeRequest {
            revision,
            ..prefix("hot")
        };
        expect("keys", store.range(number, request).await?.kvs.len(), 1_000)
    };
    let latest = async |number| {
        store.put(number, key(number), value(number, 500)).await?;
        list(number, 0).await
    };
    let past = async |number| list(number, filled - number as i64).await;
    Ok(vec![
        background_work(store).await?,
        cost(store, "CPU", latest).await?,
        cost(store, "CPU, past revision", past).await?,
    ])
}

/// The first of 1,000 keys, in front of which 60,000 were deleted one by one, each time after a put behind them.
pub async fn queue_head(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let deleted = 60_000 * size.scale;
    let key = |number: usize| format!("queue/{number:08}");
    store.fill_in_bulk(deleted + 1_000, 100, key).await?;
    let delete = async |number| {
        let request = DeleteRangeRequest {
            key: key(number).into(),
            ..DeleteRangeRequest::default()
        };
        store.kv(number).delete_range(request).await?;
        Ok(())
    };
    each(deleted, delete).await?;
    let head = async |number| {
        store
            .put(number, key(deleted + 1_000 + number), value(number, 100))
            .await?;
        let request = RangeRequest {
            limit: 1,
            ..prefix("queue")
        };
        let page = store.range(number, request).await?;
        expect("keys", page.count as usize, 1_001 + number)
    };
    Ok(vec![cost(store, "CPU", head).await?])
}

/// Lists 100,000 keys of 1 KiB in pages of 10,000.
pub async fn long(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let keys = 100_000 * size.scale;
    store
        .fill_in_bulk(keys, 1_024, |number| format!("listed/{number:08}"))
        .await?;
    let list = async |number| {
        expect(
            "keys",
            by_pages(store, number, "listed", 10_000).await?,
            keys,
        )
    };
    Ok(vec![cost(store, "CPU", list).await?])
}

/// Lists a folder page by page, at one revision. Returns the number of its keys.
pub async fn by_pages(store: &Store, client: usize, folder: &str, limit: i64) -> Result<usize> {
    let (mut request, mut seen) = (prefix(folder), 0);
    request.limit = limit;
    loop {
        let page = store.range(client, request.clone()).await?;
        seen += page.kvs.len();
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            return Ok(seen);
        };
        request.key = Bytes::from([&last.key[..], b"\0"].concat());
        if request.revision == 0 {
            request.revision = page.header.ok_or("a response without a header")?.revision;
        }
    }
}
