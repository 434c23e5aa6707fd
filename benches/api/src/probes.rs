//! Liveness probes beside a workload, and the work of a node that delays them.
//!
//! The figure is the CPU time of the node's main thread between a probe and its response. With `SISYPHUS_THREADS=1` that
//! thread runs Raft and all requests. Unlike a latency, the figure leaves out the other processes on the same cores.

use std::{
    io::{Read, Write},
    net::TcpStream,
    path::PathBuf,
    sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    thread::{JoinHandle, spawn},
    time::Duration,
};

use crate::{Figure, Result, cluster::Cluster, figure, load::p99_ms, usage::thread_cpu};

/// The pause between two probes of a node.
const INTERVAL: Duration = Duration::from_millis(5);

/// The longest wait for a response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A thread that returns the delay of each of its probes.
type ProbeThread = JoinHandle<Result<Vec<Duration>>>;

/// One thread for each node. It ends when its sender is dropped.
pub struct Probes(Vec<(Sender<()>, ProbeThread)>);

impl Probes {
    /// Begins to probe all nodes.
    pub fn start(cluster: &Cluster) -> Probes {
        let nodes = cluster.endpoints.iter().cloned().zip(cluster.pids());
        let start = |(endpoint, pid): (String, u32)| {
            let (running, stopped) = channel();
            (running, spawn(move || probe(&endpoint, pid, &stopped)))
        };
        Probes(nodes.map(start).collect())
    }

    /// Ends the probes, and returns their delays.
    pub fn finish(self) -> Result<[Figure; 2]> {
        let mut delays = Vec::new();
        for (running, thread) in self.0 {
            drop(running);
            delays.extend(thread.join().map_err(|_| "a probe has panicked")??);
        }
        let longest = delays.iter().max().copied().unwrap_or_default();
        Ok([
            figure("probe delay, p99", "ms", p99_ms(delays)),
            figure("probe delay, max", "ms", longest.as_secs_f64() * 1e3),
        ])
    }
}

fn probe(endpoint: &str, pid: u32, stopped: &Receiver<()>) -> Result<Vec<Duration>> {
    let mut stream = TcpStream::connect(endpoint)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let request = format!("HEAD /livez HTTP/1.1\r\nHost: {endpoint}\r\n\r\n");
    let main_thread = PathBuf::from(format!("/proc/{pid}"));
    let (mut delays, mut response) = (Vec::new(), [0; 1_024]);
    while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let before = thread_cpu(&main_thread)?;
        stream.write_all(request.as_bytes())?;
        let length = stream.read(&mut response)?;
        delays.push(thread_cpu(&main_thread)? - before);
        let response = String::from_utf8_lossy(&response[..length]);
        if !response.starts_with("HTTP/1.1 200") {
            return Err(format!("a probe has failed: {response}").into());
        }
    }
    Ok(delays)
}
