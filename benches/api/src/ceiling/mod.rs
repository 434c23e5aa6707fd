//! The rate of the Kubernetes mix that no number of cores can raise, as an estimate.
//!
//! Each store has stages that take one update after the other. The one with the most CPU time for an update, on any node,
//! saturates its core first. Batches grow with the rate, so the writers never pause. The estimate leaves out locks and the disk.
//!
//! | stage | SisyphusDB | etcd |
//! |---|---|---|
//! | Raft | the replica loop | the goroutine of its Raft library |
//! | log | the log writer, and the threads that wait for the disk | the loop that stores and sends what Raft has ready |
//! | applier | the applier, with the dispatch of watches | applying, and the commits of bbolt, which exclude each other |
//! | other serial work | the tasks that cannot leave the first thread, and the runtimes of all threads | senders to peers |

mod pprof;

use std::time::Duration;

use futures_util::future::try_join_all;
use sisyphus_bench_api::usage::ThreadTimes;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use self::pprof::Profile;
use crate::{
    Figure, Result, Size, figure,
    kubernetes::{MIX_LOADS, Mix},
    store::Store,
};

/// The stages, each with the functions in the stacks of etcd's goroutines for it.
const STAGES: [(&str, &[&str]); 4] = [
    ("Raft", &["raft/v3.(*node).run"]),
    ("log", &["etcdserver.(*raftNode).start.func1"]),
    ("applier", &["(*EtcdServer).applyAll", "(*backend).run"]),
    ("other serial work", &["rafthttp.(*streamWriter).run"]),
];

/// A rate of updates per second that no store reaches.
const UNPACED: f64 = 1e6;

/// The CPU time of each stage of one node, in seconds.
type StageTimes = [f64; STAGES.len()];

/// Runs the mix, and returns the CPU time of each stage on the node where it has most. The servers need several threads.
pub async fn estimate(store: &Store, size: Size) -> Result<Vec<Figure>> {
    let mix = Mix::prepare(store, size).await?;
    let time = size.load * MIX_LOADS;
    let measure = async |node: usize| match store.is_etcd {
        true => stages_of_etcd(&store.endpoints[node], time).await,
        false => stages_of_sisyphus(&store.endpoints[node], store.pids()[node], time).await,
    };
    let nodes = tokio::select! {
        nodes = try_join_all((0..store.pids().len()).map(measure)) => nodes?,
        ended = mix.run(UNPACED, time, None) => return ended.and(Err("the mix has ended early".into())),
    };
    let updates = mix.updates.take().len() as f64;
    let mut figures = Vec::from_iter(STAGES.iter().enumerate().map(|(stage, (name, _))| {
        let seconds = nodes.iter().map(|node| node[stage]).fold(0.0, f64::max);
        figure(name, "us", seconds * 1e6 / updates)
    }));
    let busiest_us = figures.iter().map(|it| it.value).fold(0.0, f64::max);
    figures.push(figure("busiest stage", "us", busiest_us));
    figures.push(figure("ceiling", "updates/s", 1e6 / busiest_us));
    Ok(figures)
}

async fn stages_of_etcd(endpoint: &str, time: Duration) -> Result<StageTimes> {
    let path = format!("/debug/pprof/profile?seconds={}", time.as_secs());
    let profile = Profile::parse(&http_get(endpoint, &path).await?)?;
    let times = STAGES.map(|(_, functions)| profile.cpu_s_below(functions));
    match times.contains(&0.0) {
        true => Err("etcd's profile lacks a stage: use etcd 3.6, or more --seconds".into()),
        false => Ok(times),
    }
}

async fn stages_of_sisyphus(endpoint: &str, pid: u32, time: Duration) -> Result<StageTimes> {
    let (groups_before, threads_before) = (group_times(endpoint).await?, ThreadTimes::of(&[pid]));
    tokio::time::sleep(time).await;
    let (groups, threads) = (group_times(endpoint).await?, ThreadTimes::of(&[pid]));
    let used = std::array::from_fn(|it| groups[it] - groups_before[it]);
    let [replica, applier, writer, _] = used;
    let threads_s = |names: &[&str]| threads.named(names).ms_since(&threads_before) / 1e3;
    // The error of the sample can exceed this difference, which then counts as 0.
    let other = threads_s(&["sisyphus", "serving-"]) - used.iter().sum::<f64>();
    Ok([replica, writer + threads_s(&["tokio-"]), applier, other])
}

/// Returns the CPU time of the replica loop, the applier, the log writer and the connections of a node so far, in seconds.
async fn group_times(endpoint: &str) -> Result<Vec<f64>> {
    let metrics = String::from_utf8(http_get(endpoint, "/metrics").await?)?;
    let time = |group| {
        let name = format!("sisyphus_task_group_cpu_seconds_total{{group=\"{group}\"}} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&name));
        Ok(value.ok_or(format!("no metric {name}"))?.parse()?)
    };
    let groups = ["replica-loop", "applier", "log-writer", "connections"];
    groups.into_iter().map(time).collect()
}

/// Returns the body of a response. In HTTP/1.0 it has no chunks, and ends with the connection.
async fn http_get(endpoint: &str, path: &str) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect(endpoint).await?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {endpoint}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    stream.read_to_end(&mut head).await?;
    let end = head.windows(4).position(|it| it == b"\r\n\r\n");
    let body = head.split_off(end.map_or(head.len(), |at| at + 4));
    match head.starts_with(b"HTTP/1.0 200") {
        true => Ok(body),
        false => Err(format!("GET {path}: {}", String::from_utf8_lossy(&head)).into()),
    }
}
