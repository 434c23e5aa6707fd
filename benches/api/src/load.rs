//! Ways to repeat an operation, and their figures.

use std::{
    cell::{Cell, RefCell},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use futures_util::{TryStreamExt, stream::FuturesUnordered};

use crate::{Figure, Result, figure, store::Store, usage::GeneratorMeter};

/// The number of clients that prepare a workload.
const FILL_CLIENTS: usize = 256;

/// The duration in which the cost of one operation is measured.
const REPEAT_TIME: Duration = Duration::from_secs(3);

/// Servers are idle if they use less than this part of a core for this time.
const IDLE_CORES: f64 = 0.1;
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The longest wait for that.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(300);

/// The seed of all keys, sizes and values of this process. To be set before the first of them.
pub static SEED: AtomicU64 = AtomicU64::new(0);

/// Maps numbers to numbers that look random (the finaliser of SplitMix64).
pub fn scatter(number: usize) -> u64 {
    let offset = (SEED.load(Relaxed) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut bits = (number as u64).wrapping_add(offset);
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

/// Returns the 99th percentile in milliseconds.
pub fn p99_ms(mut latencies: Vec<Duration>) -> f64 {
    latencies.sort_unstable();
    let p99 = latencies.get(latencies.len() * 99 / 100);
    p99.map_or(f64::NAN, |p99| p99.as_secs_f64() * 1e3)
}

/// Runs clients until all have ended or one fails. Only those that can continue are polled.
pub async fn together(
    clients: impl Iterator<Item = impl Future<Output = Result<()>>>,
) -> Result<()> {
    FuturesUnordered::from_iter(clients).try_collect().await
}

/// Performs an operation for each number below `count`, many at a time.
pub async fn each(count: usize, operation: impl AsyncFn(usize) -> Result<()>) -> Result<()> {
    let next = Cell::new(0);
    let client = async |_| -> Result<()> {
        while next.get() < count {
            operation(next.replace(next.get() + 1)).await?;
        }
        Ok(())
    };
    together((0..FILL_CLIENTS).map(client)).await
}

/// Has each client repeat an operation without a pause. It receives the client and a number that no other call has.
/// Returns the rate, the p99, the generator's share, and the CPU time of all servers for one operation.
pub async fn closed_loop(
    store: &Store,
    clients: usize,
    duration: Duration,
    operation: impl AsyncFn(usize, usize) -> Result<()>,
) -> Result<[Figure; 4]> {
    let (latencies, next) = (RefCell::new(Vec::new()), Cell::new(0));
    let (began, cpu) = (Instant::now(), store.cpu_s());
    let generator = GeneratorMeter::start();
    let client = async |client| -> Result<()> {
        while began.elapsed() < duration {
            let sent = Instant::now();
            operation(client, next.replace(next.get() + 1)).await?;
            latencies.borrow_mut().push(sent.elapsed());
        }
        Ok(())
    };
    together((0..clients).map(client)).await?;
    let count = next.get() as f64;
    Ok([
        figure("rate", "1/s", count / began.elapsed().as_secs_f64()),
        figure("p99", "ms", p99_ms(latencies.take())),
        generator.finish(),
        figure("CPU", "us", (store.cpu_s() - cpu) * 1e6 / count),
    ])
}

/// Returns the CPU time of all servers for an operation that one client repeats.
pub async fn cost(
    store: &Store,
    name: &'static str,
    operation: impl AsyncFn(usize) -> Result<()>,
) -> Result<Figure> {
    let repeat = async |_, number| operation(number).await;
    let [.., cpu] = closed_loop(store, 1, REPEAT_TIME, repeat).await?;
    Ok(figure(name, "ms", cpu.value / 1e3))
}

/// Waits until the servers have ended the background work for earlier writes, which would count as the cost of the next reads.
/// Returns its CPU time.
pub async fn background_work(store: &Store) -> Result<Figure> {
    store.settle().await?;
    let (began, cpu) = (Instant::now(), store.cpu_s());
    let mut busy_cpu = cpu;
    while began.elapsed() < IDLE_WAIT_MAX {
        tokio::time::sleep(IDLE_INTERVAL).await;
        let now = store.cpu_s();
        if now - busy_cpu < IDLE_CORES * IDLE_INTERVAL.as_secs_f64() {
            return Ok(figure("CPU until idle", "s", now - cpu));
        }
        busy_cpu = now;
    }
    Err(format!("the servers are still busy {IDLE_WAIT_MAX:?} after the last write").into())
}

/// Errors: a store has answered wrongly.
pub fn expect(what: &str, found: usize, expected: usize) -> Result<()> {
    match found == expected {
        true => Ok(()),
        false => Err(format!("{found} {what} instead of {expected}").into()),
    }
}
