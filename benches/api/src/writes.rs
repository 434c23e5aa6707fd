//! Writes.

use std::{cell::Cell, time::Instant};

use sisyphus_proto::generated::etcdserverpb::CompactionRequest;

use crate::{
    Figure, Result, Size, figure,
    load::{background_work, closed_loop, scatter},
    store::{Store, value},
};

fn written_key(number: usize) -> String {
    format!("written/{number:08}")
}

/// Makes the put with this number, to a random one of so many keys.
async fn put_random(
    store: &Store,
    client: usize,
    number: usize,
    bytes: usize,
    keys: usize,
) -> Result<()> {
    let key = written_key(scatter(number) as usize % keys);
    store.put(client, key, value(number, bytes)).await.map(drop)
}

/// Clients write values of one size to random keys.
pub async fn puts(
    store: &Store,
    size: Size,
    clients: usize,
    bytes: usize,
    keys: usize,
) -> Result<Vec<Figure>> {
    let put =
        async |client, number| put_random(store, client, number, bytes, keys * size.scale).await;
    Ok(closed_loop(store, clients, size.load, put).await?.into())
}

/// 64 clients overwrite random ones of a million keys of 100 bytes.
///
/// The rate varies with flushes and compactions, which take longer in a larger store. So the load lasts for many
/// periods of the usual duration, and the slowest of them is a figure of its own.
pub async fn into_large_store(store: &Store, size: Size) -> Result<Vec<Figure>> {
    const KEYS: usize = 1_000_000;
    const PERIODS: usize = 6;
    store
        .fill_in_bulk(KEYS * size.scale, 100, written_key)
        .await?;
    background_work(store).await?;
    let periods = vec![Cell::new(0u32); PERIODS * size.scale];
    let began = Instant::now();
    let put = async |client, number| {
        put_random(store, client, number, 100, KEYS * size.scale).await?;
        if let Some(puts) = periods.get(began.elapsed().div_duration_f64(size.load) as usize) {
            puts.set(puts.get() + 1);
        }
        Ok(())
    };
    let [rate, p99, _, cpu] = closed_loop(store, 64, size.load * periods.len() as u32, put).await?;
    let fewest = periods.iter().map(Cell::get).min().unwrap_or(0);
    let slowest = f64::from(fewest) / size.load.as_secs_f64();
    Ok(vec![
        rate,
        figure("slowest period", "1/s", slowest),
        p99,
        cpu,
    ])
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
