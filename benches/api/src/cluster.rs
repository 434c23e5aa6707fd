//! Clusters of processes on this machine.

use std::{
    fs::{self, File},
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::Result;

/// The usual number of nodes.
pub const NODES: usize = 3;

/// The longest time from SIGTERM to the end of a node.
const STOP_TIME: Duration = Duration::from_secs(60);

/// A server.
#[derive(Clone, Debug)]
pub enum Program {
    /// The path of `sisyphus`.
    Sisyphus(PathBuf),
    /// The path of `etcd`.
    Etcd(PathBuf),
}

/// The settings of a cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The number of nodes.
    pub nodes: usize,
    /// The threads of each node; `None` for the program's default.
    pub threads: Option<usize>,
    /// Further arguments of each node.
    pub flags: Vec<String>,
}

/// Running processes. They end, and their data is removed, when this is dropped.
pub struct Cluster {
    /// The addresses for clients.
    pub endpoints: Vec<String>,
    /// The address of the first node for Redis clients.
    pub redis_address: String,
    /// True if the processes are etcd's.
    pub is_etcd: bool,
    processes: Vec<Child>,
    dir: PathBuf,
}

impl Program {
    /// Returns the first line of the program's version.
    pub fn version(&self) -> Result<String> {
        let (Program::Sisyphus(path) | Program::Etcd(path)) = self;
        let output = Command::new(path).arg("--version").output();
        let output = output.map_err(|error| format!("cannot run {}: {error}", path.display()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.lines().next().unwrap_or_default().to_owned())
    }

    /// Returns the command of a node. Both stores have their default settings, except for etcd's quota.
    fn command(&self, node: usize, peers: &[String], clients: &[String]) -> Command {
        let (Program::Sisyphus(path) | Program::Etcd(path)) = self;
        let mut command = Command::new(path);
        let members = (1..).zip(peers.iter().zip(clients));
        if let Program::Sisyphus(_) = self {
            command.arg("serve").arg(format!("--node={}", node + 1));
            command
                .args(members.map(|(id, (peer, client))| format!("--member={id}={peer},{client}")));
            return command;
        }
        let members: Vec<_> = members
            .map(|(id, (peer, _))| format!("e{id}=http://{peer}"))
            .collect();
        let (peer, client) = (&peers[node], &clients[node]);
        command.args([
            format!("--name=e{}", node + 1),
            format!("--initial-cluster={}", members.join(",")),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--quota-backend-bytes={}", 64_u64 << 30),
        ]);
        command
    }
}

impl Cluster {
    /// Starts the nodes on free ports, with their data below `parent`.
    pub fn start(program: &Program, settings: &Settings, parent: &Path) -> Result<Cluster> {
        let listeners = (0..=2 * settings.nodes).map(|_| TcpListener::bind("127.0.0.1:0"));
        let listeners: Vec<_> = listeners.collect::<std::io::Result<_>>()?;
        let addresses = listeners
            .into_iter()
            .map(|it| Ok(it.local_addr()?.to_string()));
        let mut peers: Vec<String> = addresses.collect::<Result<_>>()?;
        let mut cluster = Cluster {
            redis_address: peers.remove(0),
            endpoints: peers.split_off(settings.nodes),
            is_etcd: matches!(program, Program::Etcd(_)),
            processes: Vec::new(),
            dir: parent.join(format!("workloads.{}", std::process::id())),
        };
        fs::create_dir_all(&cluster.dir)?;
        for node in 0..settings.nodes {
            let log = File::create(cluster.dir.join(format!("{node}.log")))?;
            let mut command = program.command(node, &peers, &cluster.endpoints);
            command
                .args(&settings.flags)
                .arg("--data-dir")
                .arg(cluster.dir.join(node.to_string()));
            if node == 0 && !cluster.is_etcd {
                command.args(["--listen-resp", &cluster.redis_address]);
            }
            if let Some(threads) = settings.threads {
                command.envs(
                    ["SISYPHUS_THREADS", "GOMAXPROCS"].map(|name| (name, threads.to_string())),
                );
            }
            command.stdout(log.try_clone()?).stderr(log);
            cluster.processes.push(command.spawn()?);
        }
        Ok(cluster)
    }

    /// Returns the output of a node so far. Nodes are counted from 0.
    pub fn log(&self, node: usize) -> String {
        fs::read_to_string(self.dir.join(format!("{node}.log"))).unwrap_or_default()
    }

    /// Stops the nodes with SIGTERM, one after the other. Errors: one has failed.
    pub fn stop(mut self) -> Result<()> {
        for process in &mut self.processes {
            kill_process(Pid::from_child(process), Signal::TERM)?;
            let until = Instant::now() + STOP_TIME;
            while process.try_wait()?.is_none() && Instant::now() < until {
                std::thread::sleep(Duration::from_millis(10));
            }
            let status = process.try_wait()?.ok_or("a node does not stop")?;
            if !status.success() {
                return Err(format!("a node has ended with {status}").into());
            }
        }
        Ok(())
    }

    /// The ids of the processes.
    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Child::id).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // It may have ended by itself.
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = fs::remove_dir_all(&self.dir);
    }
}
