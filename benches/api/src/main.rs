//! Benchmark of real workloads. It runs each one on a new cluster of three sisyphus processes and on one of three etcd
//! processes, and prints the ratios. `benches/workloads.sh` builds and starts it.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a benchmark needs clocks, files and tasks"
)]

mod ceiling;
mod chart;
mod floor;
mod kubernetes;
mod leases;
mod lists;
mod mirror;
mod redis;
mod table;
mod watches;
mod workloads;
mod writes;

use std::{path::PathBuf, sync::atomic::Ordering::Relaxed, time::Duration};

use clap::{Parser, builder::RangedU64ValueParser};
use sisyphus_bench_api::{
    Figure, Result, cluster, counts, figure, load, probes, signals::Signals, store, text, usage,
};

use self::{
    cluster::{Cluster, Program, Settings},
    counts::CountedEvent,
    probes::Probes,
    store::Store,
    table::WorkloadResult,
    usage::peak_memory_mib,
    workloads::{Baseline, INCREMENTS, TRAINING, TRAINING_SCALE, WORKLOADS, Workload},
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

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
    /// Duration of a load, in seconds; the Kubernetes mix lasts three times as long, and that of the large store six times for each million keys
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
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
    /// Measures a mirror of etcd instead of the workloads, in one round at the first scale
    #[arg(long, requires = "etcd", conflicts_with = "counts")]
    mirror: bool,
    /// Measures nothing: runs workloads with other sizes and seeds, for the profile of an instrumented server
    #[arg(long, conflicts_with_all = ["etcd", "counts", "only", "scale", "rounds"])]
    train: bool,
    /// Draws the ratios to etcd into this SVG file
    #[arg(long, value_name = "FILE", requires = "etcd")]
    chart: Option<PathBuf>,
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

/// A run of this program.
struct BenchmarkRun {
    options: Options,
    sisyphus: Program,
    etcd: Option<Program>,
    signals: Signals,
    /// The number of loads that have failed.
    failures: usize,
}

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
    let names: Vec<&str> = WORKLOADS.iter().map(|it| it.name).collect();
    let is_unknown = |text: &&String| !names.iter().any(|name| name.contains(*text));
    if let Some(text) = options.only.iter().find(is_unknown) {
        return Err(format!("no workload has `{text}` in its name: {}", names.join("; ")).into());
    }
    let mut benchmark = BenchmarkRun {
        sisyphus: Program::Sisyphus(options.sisyphus.clone()),
        etcd: options
            .etcd
            .clone()
            .filter(|_| !options.counts)
            .map(Program::Etcd),
        signals: Signals::catch()?,
        failures: 0,
        options: options.clone(),
    };
    for program in [&benchmark.sisyphus].into_iter().chain(&benchmark.etcd) {
        println!("{}", program.version()?);
    }
    if options.mirror {
        return benchmark.measure_mirror().await;
    }
    if options.train {
        return benchmark.train().await;
    }
    print!("{}", table::heading(&options.scale));
    let is_chosen = |it: &&Workload| options.only.iter().any(|text| it.name.contains(text));
    let mut results = Vec::new();
    for workload in WORKLOADS.iter().filter(is_chosen) {
        for result in benchmark.measure(*workload).await? {
            print!("{}", result.rows());
            results.push(result);
        }
    }
    if let Some(file) = &options.chart {
        let written = std::fs::write(file, chart::draw(&results));
        written.map_err(|error| format!("cannot write {}: {error}", file.display()))?;
    }
    match benchmark.failures {
        0 => Ok(()),
        failures => Err(format!("{failures} runs failed").into()),
    }
}

impl BenchmarkRun {
    /// Prints the figures of a mirror.
    async fn measure_mirror(&mut self) -> Result<()> {
        let size = Size {
            scale: self.options.scale[0],
            load: Duration::from_secs(self.options.seconds),
            counted: &[],
        };
        let programs = [
            self.etcd.as_ref().ok_or("a mirror needs --etcd")?,
            &self.sisyphus,
        ];
        let print =
            |it: Figure| println!("{:<52} {:>8} {}", it.name, text(Some(it.value)), it.unit);
        let running = mirror::measure(programs, &self.options.dir, size, print);
        let ended = self.signals.interrupt(running).await;
        ended.unwrap_or_else(|| std::process::exit(130))
    }

    /// Runs each workload of the training once.
    async fn train(&mut self) -> Result<()> {
        load::SEED.store(1, Relaxed);
        let size = Size {
            scale: TRAINING_SCALE,
            load: Duration::from_secs(self.options.seconds),
            counted: &[],
        };
        for workload in TRAINING {
            println!("{}", workload.name);
            let running = run(&self.sisyphus, &self.options, *workload, size);
            let ended = self.signals.interrupt(running).await;
            ended.unwrap_or_else(|| std::process::exit(130))?;
        }
        Ok(())
    }

    /// Runs all rounds of a workload, in turns with its baselines.
    async fn measure(&mut self, workload: Workload) -> Result<Vec<WorkloadResult>> {
        let scales = self.options.scale.clone();
        let mut results =
            Vec::from_iter(workload.baselines.iter().map(|&baseline| WorkloadResult {
                workload: workload.name,
                baseline,
                sizes: vec![Vec::new(); scales.len()],
            }));
        for (column, scale) in scales.into_iter().enumerate() {
            let size = Size {
                scale,
                load: Duration::from_secs(self.options.seconds),
                counted: if self.options.counts {
                    counts::EVENTS
                } else {
                    &[]
                },
            };
            for _ in 0..self.options.rounds {
                let ours = self.figures(self.sisyphus.clone(), workload, size).await;
                for result in &mut results {
                    let theirs = self.baseline(result.baseline, workload, size).await?;
                    result.sizes[column].push([ours.clone(), theirs]);
                }
            }
        }
        Ok(results)
    }

    async fn baseline(
        &mut self,
        baseline: Baseline,
        workload: Workload,
        size: Size,
    ) -> Result<Vec<Figure>> {
        let (program, workload) = match (baseline, &self.etcd) {
            (Baseline::Floor, _) => return floor::measure(&self.options.dir, size),
            (Baseline::Etcd, None) => return Ok(Vec::new()),
            (Baseline::Etcd, Some(etcd)) => (etcd, workload),
            (Baseline::OneThread, _) => (&self.sisyphus, workload.on_threads(1)),
            (Baseline::Increments, _) => (&self.sisyphus, INCREMENTS),
        };
        Ok(self.figures(program.clone(), workload, size).await)
    }

    /// Returns the figures of one load; none if it fails.
    async fn figures(&mut self, program: Program, workload: Workload, size: Size) -> Vec<Figure> {
        let running = run(&program, &self.options, workload, size);
        match self.signals.interrupt(running).await {
            None => std::process::exit(130),
            Some(Ok(figures)) => figures,
            Some(Err(error)) => {
                eprintln!("{}: {program:?} failed: {error}", workload.name);
                self.failures += 1;
                Vec::new()
            }
        }
    }
}

/// Runs a workload on a new cluster. Adds the peak memory and the elections to its figures.
async fn run(
    program: &Program,
    options: &Options,
    workload: Workload,
    size: Size,
) -> Result<Vec<Figure>> {
    let flags = match program {
        Program::Sisyphus(_) => &[],
        Program::Etcd(_) => workload.etcd_flags,
    };
    let settings = Settings {
        nodes: workload.nodes,
        threads: workload.threads,
        flags: flags.iter().map(ToString::to_string).collect(),
    };
    let cluster = Cluster::start(program, &settings, &options.dir)?;
    let store = Store::connect(&cluster).await?;
    let term = store.term().await?;
    let is_probed = options.probes && !cluster.is_etcd;
    let probes = is_probed.then(|| Probes::start(&cluster));
    let mut figures = (workload.load)(&store, size).await?;
    // A server that is slowed down by counting needs more.
    if !options.counts {
        figures.push(figure(
            "peak memory",
            "MiB",
            peak_memory_mib(&cluster.pids()),
        ));
    }
    figures.push(figure("elections", "", (store.term().await? - term) as f64));
    if let Some(probes) = probes {
        figures.extend(probes.finish()?);
    }
    // A process writes its profile when it exits.
    if options.train {
        drop(store);
        tokio::task::spawn_blocking(|| cluster.stop()).await??;
    }
    Ok(figures)
}
