//! Generator of overload. It draws mixes of greedy clients from a seed, and runs each on a new cluster beside one calm client.
//!
//! ```text
//! cargo build --workspace --bin sisyphus --bin sisyphus-bench-overload
//! target/debug/sisyphus-bench-overload --help
//! ```
//!
//! `mix` draws the mixes, and `trial` runs one. `greedy` and `calm` are its clients, `watchdog` is the cap on memory, and
//! `report` compares the figures with the targets.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a benchmark needs clocks, files and tasks"
)]

mod calm;
mod greedy;
mod leaders;
mod mix;
mod report;
mod setup;
mod totals;
mod trial;
mod watchdog;
mod wire;

use std::{
    path::PathBuf,
    process::ExitCode,
    time::{Duration, SystemTime},
};

use clap::{Parser, builder::RangedU64ValueParser};
use rustix::process::{Resource, getrlimit, setrlimit};
use sisyphus_bench_api::{Result, cluster::Program, signals::Signals};

use self::{mix::Mix, totals::Totals};

const DETAILS: &str = "\
Each mix gets a new cluster on the loopback interface. A calm client gets, puts and renews a lease beside
  1. one greedy client, for a quarter of --seconds: the baseline of its p99;
  2. a tenth of the greedy clients, for half of --seconds: the capacity;
  3. all greedy clients, for --seconds: the overload;
  4. all greedy clients and a large deletion, if the mix has one. Its puts are then reported apart.
Work is the rate in phase 3 divided by that in phase 2; above 1, a tenth of the clients did not saturate the cluster.
It needs --seconds 10 or more where single calls take seconds.
The calm lease lasts 2 s, and elections begin after 150 ms: other busy programs on the same cores can fail a mix.
A node is killed at twice its budget, and etcd at 2 GiB above it. That ends the mix.

Exit code: 1 if a node has ended or exceeded its budget, a term has advanced, the calm client has failed or lost its
lease, or a mix could not be set up. Latencies, work, refusals of greedy clients and etcd's figures never fail a run.

Examples:
  sisyphus-bench-overload --mixes 100
  sisyphus-bench-overload --mixes 10 --memory 2GiB --scale 10 --seconds 10
  sisyphus-bench-overload --seed 7 --mix 12 --etcd /usr/bin/etcd";

/// Overloads real nodes with mixes that are drawn from a seed.
#[derive(Debug, Parser)]
#[command(name = "sisyphus-bench-overload", after_help = DETAILS)]
struct Options {
    /// The server, or its folder [default: the folder of this program]
    #[arg(long, env = "BIN", value_name = "PATH")]
    bin: Option<PathBuf>,
    /// Runs this etcd too, on the mixes that need no other protocols than its own, and prints the ratios
    #[arg(long, value_name = "PROGRAM")]
    etcd: Option<PathBuf>,
    /// Seed of the mixes [default: from the clock]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of mixes
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    mixes: u64,
    /// Runs only the mixes with these numbers
    #[arg(
        long,
        value_name = "NUMBER,..",
        value_delimiter = ',',
        requires = "seed",
        conflicts_with = "mixes"
    )]
    mix: Vec<u64>,
    /// Prints the mixes without running them
    #[arg(long)]
    list: bool,
    /// Memory budget of each node
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = |text: &str| parse_size::parse_size(text))]
    memory: u64,
    /// Multiple of the greedy clients and of the keys of large deletions
    #[arg(long, default_value_t = 1, value_parser = RangedU64ValueParser::<usize>::new().range(1..=100))]
    scale: usize,
    /// Duration of the overload
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Threads of each node for requests; the delay of probes is that of the first one
    #[arg(long, default_value_t = 1, value_parser = RangedU64ValueParser::<usize>::new().range(1..=256))]
    threads: usize,
    /// Directory in which the data directories are created
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

impl Options {
    fn budget_mib(&self) -> f64 {
        self.memory as f64 / f64::from(1 << 20)
    }

    fn overload(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// Returns the path of the server.
    fn server(&self) -> Result<PathBuf> {
        Ok(match &self.bin {
            Some(folder) if folder.is_dir() => folder.join("sisyphus"),
            Some(program) => program.clone(),
            None => std::env::current_exe()?.with_file_name("sisyphus"),
        })
    }

    /// Returns the command that repeats a mix, without its number.
    fn replay(&self, seed: u64) -> Result<String> {
        Ok(format!(
            "{} --bin {} --memory {}MiB --scale {} --seconds {} --threads {} --seed {seed} --mix",
            std::env::args().next().unwrap_or_default(),
            self.server()?.display(),
            self.budget_mib(),
            self.scale,
            self.seconds,
            self.threads,
        ))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let options = Options::parse();
    let running = async { Signals::catch()?.interrupt(run(&options)).await.transpose() };
    match tokio::task::LocalSet::new()
        .run_until(Box::pin(running))
        .await
    {
        Ok(Some(true)) => ExitCode::SUCCESS,
        Ok(Some(false)) => ExitCode::FAILURE,
        Ok(None) => ExitCode::from(130),
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the chosen mixes. Returns true if all have passed.
async fn run(options: &Options) -> Result<bool> {
    let now = SystemTime::UNIX_EPOCH.elapsed()?;
    let seed = options.seed.unwrap_or(now.as_secs());
    let replay = options.replay(seed)?;
    println!("seed {seed}; to repeat a mix: {replay} NUMBER");
    let mut numbers = options.mix.clone();
    if numbers.is_empty() {
        numbers.extend(1..=options.mixes);
    }
    let mixes = numbers
        .iter()
        .map(|&number| Mix::draw(seed, number, options.scale));
    if options.list {
        mixes.for_each(|mix| println!("{mix}"));
        return Ok(true);
    }

    raise_open_files();
    let sisyphus = Program::Sisyphus(options.server()?);
    let etcd = options.etcd.clone().map(Program::Etcd);
    for program in [&sisyphus].into_iter().chain(&etcd) {
        println!("{}", program.version()?);
    }
    let mut totals = Totals::default();
    for mix in mixes {
        println!("\n{mix}");
        let ours = trial::run(&sisyphus, &mix, options).await;
        print!("{ours}");
        if let Some(etcd) = etcd.as_ref().filter(|_| mix.suits_etcd()) {
            let theirs = trial::run(etcd, &mix, options).await;
            println!("{}", totals.compare(&ours, &theirs));
        }
        match &ours.failures()[..] {
            [] => println!("  passed in {:.1} s", ours.seconds),
            failures => println!(
                "  FAILED in {:.1} s: {}\n  {replay} {}",
                ours.seconds,
                failures.join("; "),
                mix.number
            ),
        }
        totals.add(mix.number, ours);
    }
    print!("\nseed {seed}: {totals}");
    Ok(totals.failed().is_empty())
}

/// Allows as many connections as the system does. Those beyond the limit are reported as errors of greedy clients.
fn raise_open_files() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit);
}
