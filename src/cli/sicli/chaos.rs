//! `sicli test chaos`: a cluster of real processes on this machine, under load, while its nodes are killed, paused and
//! restarted. At the end the clients' history is judged.
//!
//! At most one node is down at a time, so a majority always exists and the clients make progress.

mod story;

use std::{
    net::TcpListener,
    path::{Path, PathBuf},
    pin::pin,
    process::{Child, Command, Stdio},
    time::Duration,
};

use clap::Args;
use futures_util::{FutureExt, future::FusedFuture};
use rustix::process::{Pid, Signal, kill_process};
use sisyphus_checker::{
    command,
    history::{InitialState, Recorder},
};
use sisyphus_input::count_of;

use self::story::ChaosFault;
pub(super) use self::story::WritePauses;
use super::{
    CommandError, CommandResult,
    args::{Api, WorkloadArgs},
    client_of, files,
    output::Output,
    signals::stop_requested,
    workload::{self, LoadKind, LoadObservers, LoadResult},
};
use crate::{
    client::Connections,
    env::{
        Clock, machine_rng,
        task::{select, sleep, timeout},
    },
};

/// Number of nodes.
const NODES: usize = 3;

/// Time within which the cluster must answer at the beginning.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Number of distinct keys: few, so that clients meet.
/// The time between two questions whether the cluster is split.
const SPLIT_POLL: Duration = Duration::from_millis(50);

const KEYS: u64 = 50;

/// The time in which a node must say whether it leads.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// The faults, by their names in the history and in the report.
const FAULTS: [(&str, &str, Signal); 3] = [
    ("kill", "killed", Signal::KILL),
    ("terminate", "stopped", Signal::TERM),
    ("pause", "paused", Signal::STOP),
];

#[derive(Debug, Args)]
pub(super) struct ChaosArgs {
    /// Directory for the nodes' data and logs, the history and its HTML report; if it exists, a new one in it is used
    pub dir: PathBuf,
    /// Duration of the load
    #[arg(long, default_value = "30s", value_parser = command::duration)]
    pub duration: Duration,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub clients: u64,
    /// Requests of the clients
    #[arg(long, value_enum, default_value_t)]
    pub workload: LoadKind,
    /// Number of shards that the cluster is split into
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub shards: u32,
    /// Use the Redis protocol; for the workload of registers
    #[arg(long, conflicts_with = "workload")]
    pub resp: bool,
    /// The server program; by default `sisyphus` beside this one
    #[arg(long, value_name = "FILE")]
    pub server: Option<PathBuf>,
}

/// A node of the cluster.
struct ChaosNode {
    number: usize,
    process: Child,
}

/// The cluster and its files.
struct ChaosCluster {
    server: PathBuf,
    dir: PathBuf,
    members: String,
    shards: u32,
    /// The addresses for Redis clients; empty if they are not served.
    resp: Vec<String>,
    nodes: Vec<ChaosNode>,
    /// The faults so far.
    faults: Vec<ChaosFault>,
    pauses: WritePauses,
}

impl Drop for ChaosCluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // A node that has ended needs no signal.
            let _ = node.process.kill();
            let _ = node.process.wait();
        }
    }
}

pub(super) async fn run(
    args: &ChaosArgs,
    call_timeout: Duration,
    output: &Output,
) -> CommandResult {
    let server = match &args.server {
        Some(server) => server.clone(),
        None => server_beside_this_program()?,
    };
    let dir = new_dir(&args.dir).map_err(|error| CommandError::in_path(&args.dir, &error))?;
    let ports = free_ports().map_err(|error| CommandError::in_path(&args.dir, &error))?;
    let address = |at: usize| format!("127.0.0.1:{}", ports[at]);
    let members =
        (0..NODES).map(|at| format!("{}={},{}", at + 1, address(at), address(at + NODES)));
    let mut cluster = ChaosCluster {
        server,
        dir: dir.clone(),
        members: members.collect::<Vec<_>>().join(";"),
        shards: args.shards,
        resp: (2 * NODES..3 * NODES)
            .filter(|_| args.resp)
            .map(address)
            .collect(),
        nodes: Vec::new(),
        faults: Vec::new(),
        pauses: WritePauses::default(),
    };
    for number in 1..=NODES {
        let process = cluster.start(number)?;
        cluster.nodes.push(ChaosNode { number, process });
    }
    let endpoints: Vec<String> = (0..NODES).map(|at| address(at + NODES)).collect();
    let connections = Connections::new(&endpoints).map_err(CommandError::usage)?;
    select! {
        biased;
        () = stop_requested() => return Err(CommandError::unknown("stopped before the cluster was ready")),
        ready = wait_until_ready(&connections, args.shards) => ready?,
    }
    let loaded = match args.resp {
        true => Connections::new(&cluster.resp).map_err(CommandError::usage)?,
        false => connections.clone(),
    };
    let history = dir.join("history.jsonl");
    let recorder =
        files::create(&history).map_err(|error| CommandError::in_path(&args.dir, &error))?;
    let recorder = Recorder::to_writer(recorder, InitialState::Absent);
    let clock = Clock::system();
    let observers = LoadObservers {
        recorder: Some(recorder.clone()),
        pauses: Some(cluster.pauses.clone()),
        reads_back: true,
    };
    let observers = (observers, clock.clone());
    let load = workload::run_observed(loaded, call_timeout, load(args), observers, output);
    let result = select! {
        biased;
        result = load => result?,
        failed = cluster.torment(&connections, &recorder, &clock, args.duration) => return Err(failed),
    };
    // The clients have stopped writing, so the time since then is no pause.
    cluster.end_fault(0);
    let faults = std::mem::take(&mut cluster.faults);
    drop(cluster);
    let page = dir.join("report.html");
    let answer = command::run(&command::CheckArgs::of_file(history, page.clone()));
    let mut answer = answer.map_err(CommandError::unknown)?;
    let mut lines = Vec::from_iter(faults.iter().map(ChaosFault::text));
    lines.extend((answer.code == 0).then(|| fate_of_writes(&result)));
    lines.push(answer.text);
    lines.push(format!("picture: {}", page.display()));
    answer.json["faults"] = faults.iter().map(ChaosFault::json).collect();
    answer.json["acknowledged_writes"] = result.writes.into();
    output.answer(&lines.join("\n"), &answer.json)?;
    Ok(answer.code)
}

/// Returns what a linearizable history proves about the writes.
fn fate_of_writes(result: &LoadResult) -> String {
    let writes = count_of(result.writes, "acknowledged write");
    if result.is_read_back {
        return format!("none of {writes} was lost; every key was read again at the end");
    }
    format!("no later read found one of {writes} lost")
}

/// Creates a directory, or else the first of `run-2`, `run-3`, … in it that does not exist. Returns its path.
fn new_dir(dir: &Path) -> std::io::Result<PathBuf> {
    let mut paths = [dir.to_owned()]
        .into_iter()
        .chain((2_u64..).map(|run| dir.join(format!("run-{run}"))));
    let created = paths.find_map(|path| match files::create_dir(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists && dir.is_dir() => None,
        created => Some(created.map(|()| path)),
    });
    created.expect("there are infinitely many paths")
}

fn server_beside_this_program() -> Result<PathBuf, CommandError> {
    let program = std::env::current_exe().ok();
    let server = program.map(|program| program.with_file_name("sisyphus"));
    let server = server.filter(|server| server.is_file());
    server.ok_or_else(|| CommandError::usage("no `sisyphus` beside this program: use --server"))
}

/// Returns free ports: first those for peers, then those for clients, then those for Redis clients.
fn free_ports() -> std::io::Result<Vec<u16>> {
    // All are bound at once, so that they differ.
    let listeners = (0..3 * NODES).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    let ports = listeners
        .iter()
        .map(|listener| Ok(listener.local_addr()?.port()));
    ports.collect()
}

fn load(args: &ChaosArgs) -> WorkloadArgs {
    WorkloadArgs {
        workload: args.workload,
        clients: args.clients,
        duration: args.duration,
        keys: KEYS,
        value_bytes: 1,
        reads: 0.5,
        deletes: 0.0,
        compares: 0.1,
        record: None,
        prefix: None,
        fill: false,
        api: if args.resp { Api::Redis } else { Api::Sisyphus },
    }
}

/// Waits until the cluster serves with its shards. Faults could keep a split from ending, and the verdict would be that of one shard.
async fn wait_until_ready(connections: &Connections, shards: u32) -> Result<(), CommandError> {
    let mut client = client_of(connections.clone(), START_TIMEOUT);
    let split = async {
        while shards > 1 && client.shards().await?.shards < shards {
            sleep(SPLIT_POLL).await;
        }
        Ok::<_, CommandError>(())
    };
    let late =
        |_| CommandError::unknown("the cluster was not split in time: see the logs of its nodes");
    timeout(START_TIMEOUT, split).await.map_err(late)??;
    client.put("chaos".into(), "started".into()).await?;
    Ok(())
}

impl ChaosCluster {
    fn start(&self, number: usize) -> Result<Child, CommandError> {
        let log = self.dir.join(format!("node-{number}.log"));
        let log = files::append(&log).map_err(|error| CommandError::in_path(&self.dir, &error))?;
        let mut command = Command::new(&self.server);
        command.arg("serve").arg("--node").arg(number.to_string());
        command.arg("--member").arg(&self.members);
        // Earlier releases do not know the flag.
        if self.shards > 1 {
            command.arg("--shards").arg(self.shards.to_string());
        }
        if let Some(address) = self.resp.get(number - 1) {
            command.arg("--listen-resp").arg(address);
        }
        command
            .arg("--data-dir")
            .arg(self.dir.join(format!("node-{number}")));
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let started = command.spawn();
        started.map_err(|error| CommandError::in_path(&self.server, error))
    }

    /// Gives the last fault the longest pause of writes until a time.
    fn end_fault(&mut self, now_us: u64) {
        let pause = self.pauses.take_longest(now_us);
        if let Some(fault) = self.faults.last_mut() {
            fault.pause = pause;
        }
    }

    /// Injects one fault after another while the load lasts. The first kills the leader, within a third of the `duration`. Returns only
    /// if a node cannot be started again.
    async fn torment(
        &mut self,
        connections: &Connections,
        recorder: &Recorder,
        clock: &Clock,
        duration: Duration,
    ) -> CommandError {
        let (mut rng, mut faults, mut pause_max) = (machine_rng(), &FAULTS[..1], duration / 3);
        let mut stop = pin!(stop_requested().fuse());
        loop {
            let pause = Duration::from_millis(rng.between(1_000, 4_000)).min(pause_max);
            let _ = timeout(pause, &mut stop).await;
            let leader = leader(connections).await;
            let now = Duration::from_micros(clock.now_us());
            if now >= duration || stop.is_terminated() {
                return std::future::pending().await;
            }
            let any = rng.below(NODES as u64) as usize;
            let at = leader.filter(|_| self.faults.is_empty()).unwrap_or(any);
            let outage = Duration::from_millis(rng.between(200, 3_000));
            let (name, verb, signal) = *rng.pick(faults);
            (faults, pause_max) = (&FAULTS, Duration::MAX);
            let number = self.nodes[at].number;
            self.end_fault(clock.now_us());
            self.faults.push(ChaosFault {
                name,
                verb,
                node: number,
                was_leader: leader == Some(at),
                at: now,
                outage,
                pause: Duration::ZERO,
            });
            let detail = format!("node {number}");
            recorder.fault(clock.now_us(), name, &detail);
            send(&self.nodes[at].process, signal);
            let _ = timeout(outage, &mut stop).await;
            if signal == Signal::STOP {
                send(&self.nodes[at].process, Signal::CONT);
            } else {
                // After a signal to end, the node may take longer than the outage.
                let _ = self.nodes[at].process.kill();
                let _ = self.nodes[at].process.wait();
                match self.start(number) {
                    Ok(process) => self.nodes[at].process = process,
                    Err(error) => return error,
                }
            }
            recorder.fault(clock.now_us(), "recovered", &detail);
        }
    }
}

/// Returns the index of the node that leads shard 0, if the first one that answers knows it.
async fn leader(connections: &Connections) -> Option<usize> {
    for at in 0..NODES {
        if let Ok(status) = connections.status(at, STATUS_TIMEOUT).await {
            return (1..=NODES).position(|number| number as u64 == status.leader);
        }
    }
    None
}

fn send(process: &Child, signal: Signal) {
    // The node may have ended by itself; its log says why, and it is started again.
    let _ = kill_process(Pid::from_child(process), signal);
}
