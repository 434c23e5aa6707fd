//! A cluster of real server processes on loopback.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    dead_code,
    reason = "the tests start processes and write files; not every test uses every function"
)]

mod members;
mod memory;
pub mod needs;
mod ports;
mod samples;
mod shared;
mod status;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use sisyphus::{
    client::{Client, Connections},
    env::{Clock, machine_rng},
};

pub use self::{
    members::introduced,
    ports::{free_addresses, free_offset},
    shared::{TempDir, empty_dir, remove_after_test},
    status::OF_THE_LOAD,
};

/// Timeout of every step; long enough for a loaded machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The election timeout of nodes, in ticks, unless a test sets its own. Tests share few cores, and pauses as long as the default of
/// 150 ms would replace the leader that a test has chosen.
pub const ELECTION_TICKS: u32 = 16;

/// Interval at which a condition is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A cluster of server processes, killed when dropped.
pub struct Cluster {
    nodes: Vec<Node>,
    dir: PathBuf,
    /// The place of the data directories, if they are not in `dir`.
    data: Option<TempDir>,
    /// The way in which nodes start from now on.
    pub launch: Launch,
    /// The addresses of the first nodes for Redis clients.
    redis: Vec<String>,
}

/// The way in which the processes of a cluster start.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// Additional arguments of the server.
    pub arguments: Vec<String>,
    /// A shell script that prepares the process, for example `ulimit -n 1024`.
    pub prepare: String,
    /// The place of standard output and standard error; a file in the directory of the test if it is empty.
    pub output: Option<PathBuf>,
}

struct Node {
    id: usize,
    peer: String,
    client: String,
    /// True for a node that is not an initial member.
    joins: bool,
    process: Option<Child>,
}

impl Cluster {
    /// Starts `size` nodes with empty data directories. `name` is the name of the test.
    pub fn start(name: &str, size: usize) -> Cluster {
        Cluster::launch(name, size, Launch::default())
    }

    /// Does the same, after `prepare` was called for each data directory.
    pub fn start_on(name: &str, size: usize, prepare: impl FnMut(&Path)) -> Cluster {
        Cluster::launch_on(name, size, Launch::default(), prepare)
    }

    /// Does the same with further arguments of `sisyphus serve`.
    pub fn start_with(name: &str, size: usize, arguments: &[&str]) -> Cluster {
        let arguments = arguments.iter().map(ToString::to_string).collect();
        let launch = Launch {
            arguments,
            ..Launch::default()
        };
        Cluster::launch(name, size, launch)
    }

    /// Does the same, with processes that start as `launch` says.
    pub fn launch(name: &str, size: usize, launch: Launch) -> Cluster {
        Cluster::launch_on(name, size, launch, |_| {})
    }

    fn launch_on(
        name: &str,
        size: usize,
        launch: Launch,
        mut prepare: impl FnMut(&Path),
    ) -> Cluster {
        let mut cluster = Cluster::reserve(name, size);
        cluster.launch = launch;
        (0..size).for_each(|at| prepare(&cluster.data_dir(at)));
        (0..size).for_each(|at| cluster.restart(at));
        cluster
    }

    /// Reserves addresses for `size` nodes without starting them.
    pub fn reserve(name: &str, size: usize) -> Cluster {
        let dir = empty_dir(name);
        let mut addresses = free_addresses(2 * size).into_iter();
        let mut address = || addresses.next().unwrap();
        let nodes = (1..=size).map(|id| Node {
            id,
            peer: address(),
            client: address(),
            joins: false,
            process: None,
        });
        Cluster {
            nodes: nodes.collect(),
            dir,
            data: None,
            launch: Launch::default(),
            redis: Vec::new(),
        }
    }

    /// Lets the nodes serve Redis clients from their next start on.
    pub fn serving_redis(mut self) -> Cluster {
        self.redis = free_addresses(self.nodes.len());
        self
    }

    /// Gives nodes that have not started yet [a disk that is never slow](TempDir::never_slow).
    pub fn never_slow(mut self) -> Cluster {
        self.data = Some(TempDir::never_slow());
        self
    }

    /// Address of a node for Redis clients.
    pub fn redis_address(&self, at: usize) -> &str {
        &self.redis[at]
    }

    /// Directory for files of the test.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Data directory of a node.
    pub fn data_dir(&self, at: usize) -> PathBuf {
        let place = self.data.as_ref().map_or(self.dir(), TempDir::path);
        place.join(format!("data-{}", self.nodes[at].id))
    }

    /// Client addresses of all nodes.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.client.clone()).collect()
    }

    /// Creates a client that prefers the node at index `prefers`.
    pub fn client(&self, prefers: usize) -> Client {
        let connections = Connections::new(&self.endpoints()).unwrap();
        Client::new(connections, PATIENCE, Clock::system(), machine_rng()).preferring(prefers)
    }

    /// Reserves addresses for a node that will join, without starting it. Returns its index.
    pub fn reserve_node(&mut self) -> usize {
        let mut addresses = free_addresses(2).into_iter();
        let mut address = || addresses.next().unwrap();
        self.nodes.push(Node {
            id: self.nodes.len() + 1,
            peer: address(),
            client: address(),
            joins: true,
            process: None,
        });
        self.nodes.len() - 1
    }

    /// Client address of a node.
    pub fn address(&self, at: usize) -> &str {
        &self.nodes[at].client
    }

    /// Process id of a running node.
    pub fn process(&self, at: usize) -> u32 {
        let process = self.nodes[at].process.as_ref();
        process.expect("the node is running").id()
    }

    /// Sends a signal to a running node.
    pub fn signal(&self, at: usize, name: &str) {
        signal(self.process(at), name);
    }

    /// Panics if a node has exited by itself.
    pub fn assert_all_run(&mut self) {
        for node in &mut self.nodes {
            if let Some(process) = &mut node.process {
                let ended = process.try_wait().unwrap();
                assert_eq!(ended, None, "node {} has exited", node.id);
            }
        }
    }

    /// Creates a client that uses the node at index `at` alone.
    pub fn client_of(&self, at: usize) -> Client {
        let connections = Connections::new(&[self.nodes[at].client.clone()]).unwrap();
        Client::new(connections, PATIENCE, Clock::system(), machine_rng())
    }

    /// Kills some nodes and restarts them with new addresses. All nodes that start from now on are configured with
    /// those.
    pub fn relocate(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|at| self.kill(*at));
        let mut addresses = free_addresses(2 * nodes.len()).into_iter();
        for at in nodes {
            let node = &mut self.nodes[*at];
            (node.peer, node.client) = (addresses.next().unwrap(), addresses.next().unwrap());
        }
        nodes.iter().for_each(|at| self.restart(*at));
    }

    /// Returns a stopped cluster with the same members, of which only these have other addresses.
    pub fn moved(&self, name: &str, nodes: &[usize]) -> Cluster {
        let mut other = Cluster::reserve(name, self.nodes.len());
        for (at, (new, old)) in other.nodes.iter_mut().zip(&self.nodes).enumerate() {
            if !nodes.contains(&at) {
                (new.peer, new.client) = (old.peer.clone(), old.client.clone());
            }
        }
        other
    }

    /// Peer address of a node.
    pub fn peer(&self, at: usize) -> &str {
        &self.nodes[at].peer
    }

    /// Returns the arguments with which a node starts.
    pub fn arguments(&self, at: usize) -> Vec<String> {
        let founders = self.nodes.iter().filter(|node| !node.joins);
        let members = founders.map(|node| {
            let Node {
                id, peer, client, ..
            } = node;
            format!("{id}={peer},{client}")
        });
        let members = members.collect::<Vec<_>>().join(";");
        let node = &self.nodes[at];
        let (name, addresses) = (
            format!("node-{}", node.id),
            format!("{},{}", node.peer, node.client),
        );
        let (id, endpoints) = (node.id.to_string(), self.endpoints().join(","));
        let data_dir = self.data_dir(at).display().to_string();
        let own = match node.joins {
            true => vec![
                "--name",
                &name,
                "--advertise",
                &addresses,
                "--join",
                &endpoints,
            ],
            false => vec!["--member", &members, "--node", &id],
        };
        let all = own.into_iter().chain(["--data-dir", &data_dir]);
        all.map(str::to_owned).collect()
    }

    /// Starts a node on its existing data directory.
    pub fn restart(&mut self, at: usize) {
        let own = self.arguments(at);
        let node = &mut self.nodes[at];
        let Launch {
            arguments,
            prepare,
            output,
        } = &self.launch;
        let log = output
            .clone()
            .unwrap_or_else(|| log_file(&self.dir, node.id));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut command = Command::new("bash");
        command
            .args(["-c", &format!("{prepare}\nexec \"$0\" \"$@\"")])
            .arg(env!("CARGO_BIN_EXE_sisyphus"));
        let process = command
            .arg("serve")
            .args(own)
            .args(self.redis.get(at).map(|it| format!("--listen-resp={it}")))
            .arg(format!("--limit=election_ticks={ELECTION_TICKS}"))
            .args(arguments)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .stdin(Stdio::null())
            .spawn();
        node.process = Some(process.unwrap());
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, at: usize) {
        let mut process = self.nodes[at].process.take().expect("the node is running");
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Deletes a node's data directory, after killing the node if it is running.
    pub fn wipe(&mut self, at: usize) {
        if self.nodes[at].process.is_some() {
            self.kill(at);
        }
        fs::remove_dir_all(self.data_dir(at)).unwrap();
    }

    /// Waits until a node exits by itself. Returns its exit code.
    pub async fn ended(&mut self, at: usize) -> Option<i32> {
        let began = Instant::now();
        let process = self.nodes[at]
            .process
            .as_mut()
            .expect("the node is running");
        loop {
            if let Some(status) = process.try_wait().unwrap() {
                self.nodes[at].process = None;
                return status.code();
            }
            assert!(began.elapsed() < PATIENCE, "the node does not exit");
            Clock::system().sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the log of a node. While the node runs, a line can appear after the response that caused it: wait for it.
    pub fn log(&self, at: usize) -> String {
        fs::read_to_string(log_file(&self.dir, self.nodes[at].id)).unwrap()
    }

    /// Returns true if the process of a node has not exited.
    pub fn is_alive(&mut self, at: usize) -> bool {
        let process = self.nodes[at].process.as_mut();
        process.is_some_and(|process| process.try_wait().unwrap().is_none())
    }

    /// Indexes of the running nodes.
    pub fn running(&self) -> Vec<usize> {
        let nodes = self.nodes.iter().enumerate();
        nodes
            .filter(|(_, node)| node.process.is_some())
            .map(|(at, _)| at)
            .collect()
    }

    /// Creates a `sicli` command with the cluster's endpoints.
    pub fn sicli(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sicli"));
        command.args(["--endpoints", &self.endpoints().join(",")]);
        command
    }

    /// Creates a `sicli` command with the endpoint of one node.
    pub fn sicli_at(&self, at: usize) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sicli"));
        command.args(["--endpoints", &self.nodes[at].client]);
        command
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if let Some(process) = &mut node.process {
                let _ = process.kill();
                let _ = process.wait();
            }
            if std::thread::panicking() {
                let log = fs::read_to_string(log_file(&self.dir, node.id)).unwrap_or_default();
                let tail: Vec<&str> = log.lines().rev().take(20).collect();
                eprintln!("last lines in the log of node {}:", node.id);
                tail.iter().rev().for_each(|line| eprintln!("  {line}"));
            }
        }
        (0..self.nodes.len()).for_each(|at| remove_after_test(self.data_dir(at)));
    }
}

/// Sends a signal, such as `-TERM`, to a child process.
pub fn signal(process: u32, name: &str) {
    // The command of the shell, because a small installation has no program `kill`.
    let script = format!("kill {name} {process}");
    let sent = Command::new("sh").args(["-c", &script]).status();
    assert!(sent.unwrap().success());
}

fn log_file(dir: &Path, id: usize) -> PathBuf {
    dir.join(format!("node-{id}.log"))
}
