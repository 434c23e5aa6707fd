//! Writes.

use sisyphus_proto::generated::etcdserverpb::CompactionRequest;

use crate::{
    Figure, Result, Size,
    load::{background_work, closed_loop, scatter},
    store::{Store, value},
};

fn written_key(number: usize) -> String {
    format!("written/{number:08}")
}

/// Clients write values of one size to random keys.
pub async fn puts(
    store: &Store,
    size: Size,
    clients: usize,
    bytes: usize,
    keys: usize,
) -> Result<Vec<Figure>> {
    let put = async |client, number| {
        let key = written_key(scatter(number) as usize % (keys * size.scale));
        store.put(client, key, value(number, bytes)).await.map(drop)
    };
    Ok(closed_loop(store, clients, size.load, put).await?.into())
}

/// 64 clients overwrite random ones of a million keys of 100 bytes.
pub async fn into_large_store(store: &Store, size: Size) -> Result<Vec<Figure>> {
    const KEYS: usize = 1_000_000;
    store
        .fill_in_bulk(KEYS * size.scale, 100, written_key)
        .await?;
    background_work(store).await?;
    puts(store, size, 64, 100, KEYS).await
}

/// One client writes while all nodes remove three of four versions of 25,000 keys of 3 kB.
pub async fn while_compacting(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let keys = 25_000 * size.scale;
    let key = |number| format!("old/{:08}", scatter(number % keys));
    store.fill_in_bulk(4 * keys, 3_000, key).await?;
    let revision = store.put(0, key(0), value(0, 100)).await?;
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    store.kv(0).compact(request).await?;
    puts(store, size, 1, 100, 1_000).await
}
