//! The floor of the Kubernetes mix: three processes that send its messages and make its syncs, and do nothing else.
//!
//! An update goes to any node, and from there to the leader. The leader sends it to both followers, and all three write and sync it.
//! Once the leader and one follower have it, each node sends the client an event with the new and the previous value. No store on
//! these sockets and this disk can need less. The mix's reads, lists and compactions are left out.

mod link;
mod node;

use std::{
    io,
    iter::once,
    net::{TcpListener, TcpStream},
    os::fd::OwnedFd,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use self::link::{FloorLink, FloorMessage, receive};
pub use self::node::serve;
use crate::{
    Figure, Result, Size,
    cluster::NODES,
    kubernetes::{MIX_LOADS, UPDATES_PER_S},
    usage::LoadMeter,
};

/// The first argument with which this program is a node of the floor.
pub const NODE_ARGUMENT: &str = "--floor-node";

/// The most updates in progress, as in the mix.
const IN_PROGRESS_MAX: usize = 50;

/// The longest wait for an event before the clock is read again.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The processes of the nodes. They end when this is dropped.
struct FloorNodes(Vec<Child>);

impl Drop for FloorNodes {
    fn drop(&mut self) {
        for process in &mut self.0 {
            // It may have ended by itself.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Runs the floor for some time, with its logs in `dir`. Returns the figures of its resources.
pub fn measure(dir: &Path, size: Size) -> Result<Vec<Figure>> {
    let (nodes, mut links) = start(dir)?;
    // The first update shows that all logs are ready.
    update(&mut links, 1)?;
    let pids = Vec::from_iter(nodes.0.iter().map(Child::id));
    let count = (UPDATES_PER_S * (size.load * MIX_LOADS).as_secs_f64()) as usize;
    let mut figures = Vec::new();
    for counted in once(None).chain(size.counted.iter().map(Some)) {
        let meter = LoadMeter::start(&pids, counted)?;
        update(&mut links, count)?;
        figures.extend(meter.finish(count)?);
    }
    Ok(figures)
}

/// Starts the nodes, the leader first. Returns them with the client's link to each.
fn start(dir: &Path) -> Result<(FloorNodes, Vec<FloorLink>)> {
    let [to_first, from_first] = connected_pair()?;
    let [to_second, from_second] = connected_pair()?;
    let mut nodes = FloorNodes(Vec::new());
    let mut links = Vec::new();
    for (role, peer, other) in [
        ("leader", to_first, Some(to_second)),
        ("follower", from_first, None),
        ("follower", from_second, None),
    ] {
        let [client, server] = connected_pair()?;
        let socket = |stream: TcpStream| Stdio::from(OwnedFd::from(stream));
        let mut command = Command::new(std::env::current_exe()?);
        command.args([NODE_ARGUMENT, role]).arg(dir);
        command.stdin(socket(server)).stdout(socket(peer));
        command.stderr(other.map_or_else(Stdio::null, socket));
        nodes.0.push(command.spawn()?);
        links.push(FloorLink::new(client)?);
    }
    Ok((nodes, links))
}

fn connected_pair() -> io::Result<[TcpStream; 2]> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let near = TcpStream::connect(listener.local_addr()?)?;
    Ok([near, listener.accept()?.0])
}

/// Sends updates at the rate of the mix, and waits for their events.
fn update(links: &mut [FloorLink], count: usize) -> Result<()> {
    let began = Instant::now();
    let due = |number: usize| began + Duration::from_secs_f64(number as f64 / UPDATES_PER_S);
    let mut messages = Vec::new();
    let mut sent = 0;
    let mut events = 0;
    while events < NODES * count {
        let mut wait = WAIT_MAX;
        while sent < count.min(events / NODES + IN_PROGRESS_MAX) {
            let early = due(sent).saturating_duration_since(Instant::now());
            if !early.is_zero() {
                wait = early;
                break;
            }
            links[sent % NODES].queue(FloorMessage::Put);
            sent += 1;
        }
        let received = receive(links, Some(wait), &mut messages);
        received.map_err(|error| format!("a node of the floor has failed: {error}"))?;
        events += messages.drain(..).count();
    }
    Ok(())
}
