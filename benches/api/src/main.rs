//! Benchmark of real workloads. It runs each one on a new cluster of three sisyphus processes and on one of three etcd
//! processes, and prints the ratios. `benches/workloads.sh` builds and starts it.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a benchmark needs clocks, files and tasks"
)]

mod cluster;
mod counts;
mod floor;
mod kubernetes;
mod leases;
mod lists;
mod load;
mod probes;
mod store;
mod table;
mod usage;
mod watches;
mod writes;

use std::{path::PathBuf, pin::Pin, time::Duration};

use clap::{Parser, builder::RangedU64ValueParser};
use tokio::{
    select,
    signal::unix::{Signal, SignalKind, signal},
};

use self::{
    cluster::{Cluster, Program},
    counts::CountedEvent,
    probes::Probes,
    store::Store,
    table::RoundFigures,
    usage::peak_memory_mib,
};

/// Any error ends a workload.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Measures real workloads beside etcd.
#[derive(Clone, Debug, Parser)]
#[command(about)]
struct Options {
    /// The server
    #[arg(long, value_name = "PROGRAM")]
    sisyphus: PathBuf,
    /// etcd; without it there are no ratios
    #[arg(long, value_name = "PROGRAM")]
    etcd: Option<PathBuf>,
    /// Runs only the workloads with one of these texts in their name
    #[arg(long, value_delimiter = ',', default_value = "")]
    only: Vec<String>,
    /// Multiples of the usual numbers of keys, changes and watches
    #[arg(long, value_delimiter = ',', default_value = "1,10", value_parser = RangedU64ValueParser::<usize>::new().range(1..=1_000))]
    scale: Vec<usize>,
    /// Duration of a load, in seconds
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Runs of each workload on each store; a row has their median
    #[arg(long, default_value_t = 3, value_parser = RangedU64ValueParser::<usize>::new().range(1..=99))]
    rounds: usize,
    /// Measures the CPU time by which a node delays liveness probes; needs SISYPHUS_THREADS=1
    #[arg(long)]
    probes: bool,
    /// Counts the system calls, task polls, allocations and copies of the mix and its floor, and leaves etcd out; needs root,
    /// bpftrace, the symbols of the C library, and programs without link-time optimisation
    #[arg(long)]
    counts: bool,
    /// Directory in which the data directories are created
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

/// The size of a workload.
#[derive(Clone, Copy, Debug)]
struct Size {
    /// The multiple of the usual numbers.
    scale: usize,
    /// The duration of a load.
    load: Duration,
    /// The events that further loads of the mix count, one each.
    counted: &'static [CountedEvent],
}

/// One figure of a workload. Less is better for those whose unit is not a rate.
struct Figure {
    name: &'static str,
    unit: &'static str,
    value: f64,
}

fn figure(name: &'static str, unit: &'static str, value: f64) -> Figure {
    Figure { name, unit, value }
}

type Workload = fn(&Store, Size) -> Pin<Box<dyn Future<Output = Result<Vec<Figure>>> + '_>>;

/// Lists workloads: their names, and their functions with further arguments.
macro_rules! workloads {
    ($($name:literal => $function:path [$($argument:expr),*],)*) => {
        &[$(($name, |store, size| Box::pin($function(store, size $(, $argument)*))),)*]
    };
}

const WORKLOADS: &[(&str, Workload)] = workloads! {
    "kubernetes mix" => kubernetes::mix[],
    "kubernetes capacity" => kubernetes::capacity[],
    "put 100 B, 16 clients" => writes::puts[16, 100, 10_000],
    "put 100 B, 1000 clients" => writes::puts[1_000, 100, 10_000],
    "get 100 B, 16 clients" => lists::gets[16],
    "get 100 B, 1000 clients" => lists::gets[1_000],
    "put 4 KiB, 64 clients" => writes::puts[64, 4 << 10, 50_000],
    "put 60 KiB, 16 clients" => writes::puts[16, 60 << 10, 1_000],
    "put 1 MiB, 16 clients" => writes::puts[16, 1 << 20, 100],
    "put into a large store" => writes::into_large_store[],
    "put while compacting" => writes::while_compacting[],
    "short lists" => lists::short[],
    "count and first page" => lists::count[],
    "list after overwrites" => lists::after_overwrites[],
    "queue head" => lists::queue_head[],
    "long list" => lists::long[],
    "delete beside watches" => watches::deletion[],
    "put beside watch streams" => watches::idle_streams[],
    "put beside lock waiters" => watches::lock_waiters[],
    "watches resume" => watches::resume[],
    "watches of one key" => watches::notify[],
    "keep-alives, one stream" => leases::one_stream[],
    "keep-alives, 64 streams" => leases::keep_alives[],
    "revoke a watched lease" => leases::revocation[],
    "leases expire" => leases::expiry[],
};

/// The workload that is also compared with its floor.
const WITH_FLOOR: &str = WORKLOADS[0].0;

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    match &arguments[..] {
        [flag, role, dir] if flag == floor::NODE_ARGUMENT => {
            Ok(floor::serve(role == "leader", dir.as_ref())?)
        }
        _ => compare(Options::parse()),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn compare(options: Options) -> Result<()> {
    let names: Vec<&str> = WORKLOADS.iter().map(|(name, _)| *name).collect();
    let is_unknown = |text: &&String| !names.iter().any(|name| name.contains(*text));
    if let Some(text) = options.only.iter().find(is_unknown) {
        return Err(format!("no workload has `{text}` in its name: {}", names.join("; ")).into());
    }
    let mut signals = [
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    ];
    let mut programs = vec![Program::Sisyphus(options.sisyphus.clone())];
    programs.extend(
        options
            .etcd
            .clone()
            .filter(|_| !options.counts)
            .map(Program::Etcd),
    );
    for program in &programs {
        println!("{}", program.version()?);
    }
    table::print_heading();
    let is_chosen = |name: &str| options.only.iter().any(|text| name.contains(text));
    let (load, mut failures) = (Duration::from_secs(options.seconds), 0);
    let counted = if options.counts { counts::EVENTS } else { &[] };
    for (name, workload) in WORKLOADS.iter().filter(|(name, _)| is_chosen(name)) {
        for &scale in &options.scale {
            let size = Size {
                scale,
                load,
                counted,
            };
            let mut stores = [RoundFigures::default(), RoundFigures::default()];
            let mut floors = RoundFigures::default();
            for _ in 0..options.rounds {
                for (program, rounds) in programs.iter().zip(&mut stores) {
                    let running = run(program, &options, *workload, size);
                    match unless_signalled(running, &mut signals).await {
                        None => std::process::exit(130),
                        Some(Ok(figures)) => rounds.add(figures),
                        Some(Err(error)) => {
                            eprintln!("{name}: {program:?} failed: {error}");
                            failures += 1;
                        }
                    }
                }
                if *name == WITH_FLOOR {
                    floors.add(floor::measure(&options.dir, size)?);
                }
            }
            table::print_rows(name, scale, &stores, &floors);
        }
    }
    match failures {
        0 => Ok(()),
        _ => Err(format!("{failures} runs failed").into()),
    }
}

/// Returns `None` at a signal, after it has dropped the work with its cluster.
async fn unless_signalled<T>(
    work: impl Future<Output = T>,
    [first, second]: &mut [Signal; 2],
) -> Option<T> {
    select! {
        biased;
        _ = first.recv() => None,
        _ = second.recv() => None,
        result = work => Some(result),
    }
}

/// Runs a workload on a new cluster. Adds the peak memory and the elections to its figures.
async fn run(
    program: &Program,
    options: &Options,
    workload: Workload,
    size: Size,
) -> Result<Vec<Figure>> {
    let cluster = Cluster::start(program, &options.dir)?;
    let store = Store::connect(&cluster).await?;
    let term = store.term().await?;
    let is_probed = options.probes && matches!(program, Program::Sisyphus(_));
    let probes = is_probed.then(|| Probes::start(&cluster));
    let mut figures = workload(&store, size).await?;
    figures.push(figure(
        "peak memory",
        "MiB",
        peak_memory_mib(&cluster.pids()),
    ));
    figures.push(figure("elections", "", (store.term().await? - term) as f64));
    if let Some(probes) = probes {
        figures.extend(probes.finish()?);
    }
    Ok(figures)
}
