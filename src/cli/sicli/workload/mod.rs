//! `sicli workload`: a load test that can record the history of its clients.
//!
//! Every client is a session of its own with one request in flight. It sends the next request as soon
//! as it has a response (a closed loop). The clients' preferred endpoints alternate. Keys are drawn
//! uniformly from a fixed set. Every value is written once, so that a read identifies the write it saw.
//!
//! The latency of an operation covers the whole call, including failed attempts and retries, as an
//! application would measure it. Failed operations are counted, but their latencies are not.
//!
//! # Left out
//! * An open loop (a fixed arrival rate). In a closed loop a stalled cluster also stalls the load, so
//!   the highest percentiles are too optimistic.

mod bare;
mod bare_grpc;
mod client;
mod fill;
mod list_append;
mod redis;
mod report;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;

use self::{
    bare::BareClient,
    client::{LoadClient, StoreClient},
    list_append::ListClient,
    redis::RedisClient,
    report::LoadStats,
};
use super::{
    CommandError, CommandResult,
    args::{Api, WorkloadArgs},
    chaos::WritePauses,
    files,
    output::Output,
    signals::stop_requested,
};
use crate::{
    cli::progress::ForegroundBar,
    client::{Client, Connections},
    env::{
        Clock, machine_rng,
        task::{JoinHandle, select, spawn},
    },
};
use sisyphus_checker::history::{InitialState, Recorder};

/// Interval between updates of the progress bar.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// The requests of the clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum LoadKind {
    /// Operations on single keys
    #[default]
    Registers,
    /// Transactions that read and append to the lists of several keys
    ListAppend,
}

/// The observers of a load test.
#[derive(Default)]
pub(super) struct LoadObservers {
    pub recorder: Option<Recorder>,
    pub pauses: Option<WritePauses>,
    /// True if the test reads every register at its end.
    pub reads_back: bool,
}

/// The result of a load test.
pub(super) struct LoadResult {
    /// The number of acknowledged writes.
    pub writes: u64,
    /// True if every key was read after the last write.
    pub is_read_back: bool,
}

/// State shared by all clients of a load test.
struct Load {
    args: WorkloadArgs,
    /// Prefix of all keys.
    prefix: String,
    clock: Clock,
    recorder: Option<Recorder>,
    pauses: Option<WritePauses>,
    reads_back: bool,
    /// Operations completed so far, for the progress bar.
    done: AtomicU64,
    /// The number of elements that the clients have drawn for their lists.
    elements: AtomicU64,
    /// Set when the clients must stop.
    over: AtomicBool,
    /// Shared by all clients, because one per client would take megabytes and miss the CPU caches.
    stats: Mutex<LoadStats>,
}

pub(super) async fn run(
    connections: Connections,
    call_timeout: Duration,
    args: WorkloadArgs,
    output: &Output,
) -> CommandResult {
    let has_lists = args.workload == LoadKind::ListAppend;
    if has_lists
        && (args.fill
            || args.deletes + args.compares > 0.0
            || matches!(args.api, Api::Bare | Api::Redis))
    {
        let problem = "--workload list-append needs --api sisyphus or etcd, and has no --fill, --deletes or --compares";
        return Err(CommandError::usage(problem));
    }
    if args.fill {
        fill::run(connections.clone(), call_timeout, &args).await?;
    }
    // A random prefix is new. Keys with a given one may exist, for example from a previous test.
    let initial = match args.prefix.is_none() || has_lists {
        true => InitialState::Absent,
        false => InitialState::Unknown,
    };
    let record = args.record.as_deref();
    let recorder = record.map(|path| record_to(path, initial)).transpose()?;
    let observers = LoadObservers {
        recorder,
        ..LoadObservers::default()
    };
    let clock = Clock::system();
    run_observed(connections, call_timeout, args, (observers, clock), output).await?;
    Ok(0)
}

/// Runs a load test whose observers get the times of `clock`.
pub(super) async fn run_observed(
    connections: Connections,
    call_timeout: Duration,
    args: WorkloadArgs,
    (observers, clock): (LoadObservers, Clock),
    output: &Output,
) -> Result<LoadResult, CommandError> {
    let bare = match args.api {
        Api::Bare => connect_bare(&connections, call_timeout, &args).await?,
        _ => Vec::new(),
    };
    let mut rng = machine_rng();
    let new = format!("load-{:016x}/", rng.next_u64());
    let prefix = match (&args.prefix, args.workload) {
        (Some(prefix), LoadKind::Registers) => prefix.clone(),
        // Lists must begin empty, or their elements would not be unique.
        (Some(prefix), LoadKind::ListAppend) => format!("{prefix}{new}"),
        (None, _) => new,
    };
    let load = Arc::new(Load {
        prefix,
        clock,
        recorder: observers.recorder,
        pauses: observers.pauses,
        reads_back: observers.reads_back,
        done: AtomicU64::new(0),
        elements: AtomicU64::new(0),
        over: AtomicBool::new(false),
        stats: Mutex::default(),
        args,
    });
    let client_of = |number: u64| {
        let rng = rng.fork(&format!("client {number}"));
        let clock = load.clock.clone();
        let client = Client::new(
            connections.clone(),
            call_timeout,
            clock,
            rng.fork("session"),
        );
        let client = client.preferring(number as usize);
        let client = match load.args.api {
            Api::Sisyphus => StoreClient::Etcd(Box::new(client)),
            Api::Etcd => StoreClient::Etcd(Box::new(client.without_identity())),
            Api::Bare => StoreClient::Bare(Box::new(bare[number as usize % bare.len()].clone())),
            Api::Redis => {
                let address = connections.address(number as usize % connections.len());
                StoreClient::Redis(RedisClient::new(address.to_owned(), call_timeout))
            }
        };
        (client, rng)
    };
    let clients = (0..load.args.clients).map(|number| {
        let (client, rng) = client_of(number);
        let load = load.clone();
        match (client, load.args.workload) {
            (StoreClient::Etcd(client), LoadKind::ListAppend) => {
                let client = *client;
                spawn(
                    ListClient {
                        load,
                        client,
                        number,
                        rng,
                    }
                    .run(),
                )
            }
            (client, _) => spawn(LoadClient::new(load, client, number, rng).run()),
        }
    });
    let clients: Vec<JoinHandle<()>> = clients.collect();
    wait_with_progress(&load).await;
    load.over.store(true, Ordering::Relaxed);
    join(clients).await?;
    let took = Duration::from_micros(load.clock.now_us());
    let mut is_read_back = load.reads_back && load.args.workload == LoadKind::Registers;
    if is_read_back {
        // One for each endpoint, since a node may be down.
        let numbers = (load.args.clients..).take(connections.len());
        let readers = numbers.map(|number| {
            let (client, rng) = client_of(number);
            LoadClient::new(load.clone(), client, number, rng)
        });
        is_read_back = read_back(readers.collect(), load.args.keys).await;
    }
    let writes = finish(&load, took, output)?;
    Ok(LoadResult {
        writes,
        is_read_back,
    })
}

/// Reads so many keys, each with the first client that can. Returns false if none can.
async fn read_back(mut readers: Vec<LoadClient>, keys: u64) -> bool {
    let mut failures = 0;
    for number in 0..keys {
        while !readers[0].read(number).await {
            readers.rotate_left(1);
            failures += 1;
            if failures > 2 * readers.len() {
                return false;
            }
        }
    }
    true
}

impl Load {
    /// Records an operation that has succeeded between two times.
    fn succeeded(&self, is_read: bool, began_us: u64, now_us: u64) {
        self.stats.lock().success(is_read, now_us - began_us);
        if let Some(pauses) = self.pauses.as_ref().filter(|_| !is_read) {
            pauses.written(now_us);
        }
    }
}

/// Opens one connection to each endpoint.
async fn connect_bare(
    connections: &Connections,
    within: Duration,
    args: &WorkloadArgs,
) -> Result<Vec<BareClient>, CommandError> {
    if args.deletes + args.compares > 0.0 || !connections.is_anonymous_and_plain() {
        let problem = "--api bare has no TLS, --user, --deletes or --compares: use --api etcd";
        return Err(CommandError::usage(problem));
    }
    let mut clients = Vec::new();
    for address in (0..connections.len()).map(|at| connections.address(at)) {
        let client = BareClient::connect(address, within).await;
        clients.push(client.map_err(|error| CommandError::unknown(format!("{address}: {error}")))?);
    }
    Ok(clients)
}

fn record_to(path: &Path, initial: InitialState) -> Result<Recorder, CommandError> {
    match files::create(path) {
        Ok(file) => Ok(Recorder::to_writer(file, initial)),
        Err(error) => Err(CommandError::usage(format!(
            "--record {}: {error}",
            path.display()
        ))),
    }
}

/// Shows a progress bar until the duration has elapsed or the user interrupts.
async fn wait_with_progress(load: &Load) {
    let total_ms = load.args.duration.as_millis() as u64;
    let bar = ForegroundBar::new(total_ms, "{wide_bar} {msg}");
    let tick = async {
        loop {
            let now_ms = load.clock.now_us() / 1_000;
            if now_ms >= total_ms {
                return;
            }
            let done = load.done.load(Ordering::Relaxed);
            bar.set_position(now_ms);
            bar.set_message(format!("{done} operations"));
            let left = Duration::from_millis(total_ms - now_ms);
            load.clock.sleep(left.min(PROGRESS_EVERY)).await;
        }
    };
    select! {
        biased;
        () = stop_requested() => {}
        () = tick => {}
    }
    bar.finish();
}

/// Waits for all clients. They stop after their current request, which its timeout bounds.
async fn join(clients: Vec<JoinHandle<()>>) -> Result<(), CommandError> {
    for client in clients {
        let failed = |error| CommandError::unknown(format!("a client failed: {error}"));
        client.await.map_err(failed)?;
    }
    Ok(())
}

/// Prints the report. Returns the number of acknowledged writes.
fn finish(load: &Load, took: Duration, output: &Output) -> Result<u64, CommandError> {
    if let Some(recorder) = &load.recorder {
        let written = recorder.finish();
        written.map_err(|error| CommandError::unknown(format!("the history: {error}")))?;
    }
    let stats = load.stats.lock();
    output.answer(&stats.text(took), &stats.json(took))?;
    match stats.succeeded() {
        0 => Err(CommandError::unknown(stats.no_success_message())),
        _ => Ok(stats.writes()),
    }
}
