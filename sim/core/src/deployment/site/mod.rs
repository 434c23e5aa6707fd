//! The machines of a deployment, and the processes on them.
//!
//! A site starts nothing by itself. A scenario does, from a [`Supervisor`] that looks at the machines five times per second.
//!
//! * [`process`]: the server, assembled as by `sisyphus serve`; [`links`]: its streams to peers.
//! * [`faults`]: crashes, power losses and partitions.
//! * [`ledger`]: the oracles that hold in every scenario; [`writer`]: the client, and the final reads.
//! * [`supervisor`]: waiting, and services that are started again.

mod faults;
mod ledger;
mod links;
mod member_list;
mod process;
mod supervisor;
mod writer;

use std::{
    any::Any,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use madsim::{runtime::Handle, task::NodeId as SimNode, time::TimeHandle};
use parking_lot::Mutex;
use sisyphus::{cluster::Roster, config::Limits, types::NodeId};
use tokio::sync::Notify;

use self::{faults::FaultState, ledger::SiteLedger};
pub(super) use self::{
    faults::{DiskCut, MachineFault},
    member_list::launch,
    process::{ServerLaunch, ServingNode, WayIn},
    supervisor::{ServiceManager, Supervisor, files_of},
    writer::{audit, start_writer},
};
use super::DeploymentOutcome;
use crate::{
    disk::Drive,
    draw::{fingerprint, mix},
    net::SimNet,
    oracle::{OracleResult, Violation},
    plan::{DiskModel, LinkModel},
};

/// The number of machines.
pub(super) const MACHINES: usize = 6;

/// The port for clients.
pub(super) const CLIENT_PORT: u16 = 2_379;

/// The port at which peers ask for the members.
const PEER_PORT: u16 = 2_380;

/// The speed of all disks.
const DISK: DiskModel = DiskModel {
    sync_us_min: 200,
    sync_us_max: 3_000,
    ..DiskModel::IDEAL
};

/// The links between peers, while they are not cut.
const LINK: LinkModel = LinkModel {
    delay_us_min: 200,
    delay_us_max: 2_000,
    loss_ppm: 0,
    duplicate_ppm: 0,
    detour_ppm: 0,
    detour_us_max: 0,
    late_us_max: 0,
    corrupt_ppm: 0,
    hold: None,
};

/// The state of one run. All its tasks share it.
pub(super) struct Site {
    pub seed: u64,
    handle: Handle,
    clock: TimeHandle,
    started: Duration,
    net: SimNet,
    machines: Vec<SiteMachine>,
    /// The machine of the network and of the client, which never fails.
    background: SimNode,
    pub ledger: Mutex<SiteLedger>,
    record: Mutex<DeploymentOutcome>,
    /// Values of ended processes. They must not be dropped while their process is the caller.
    remains: Mutex<Vec<Box<dyn Any + Send>>>,
}

/// A machine with its disk.
struct SiteMachine {
    sim_node: SimNode,
    drive: Drive,
    state: Mutex<ProcessSlot>,
    faults: Mutex<FaultState>,
}

/// The process of a machine.
#[derive(Default)]
struct ProcessSlot {
    /// The signal to stop; `None` if no process runs.
    signal: Option<Arc<Notify>>,
    /// The node of the process, once it has started.
    serving: Option<Arc<ServingNode>>,
    /// The end of the last process, until a supervisor has seen it.
    exit: Option<ProcessExit>,
}

/// The end of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProcessExit {
    /// It was killed, or its machine has failed.
    Killed,
    /// It has obeyed a signal, or has done its work.
    Stopped,
    /// No cluster has answered or accepted it in time.
    NotJoined,
    /// It has refused to start, for this reason.
    Refused(String),
    /// It has stopped serving, for this reason.
    Failed(String),
}

/// Returns the address of a machine for clients.
pub(super) fn address_of(machine: usize) -> SocketAddr {
    SocketAddr::new(IpAddr::from([10, 0, 0, machine as u8 + 1]), CLIENT_PORT)
}

/// Returns the address at which a machine lists the members for its peers.
fn peer_address_of(machine: usize) -> SocketAddr {
    SocketAddr::new(address_of(machine).ip(), PEER_PORT)
}

/// Returns the limits of all nodes. Ticks are long, because they are most of the cost of a run.
pub(super) fn limits() -> Limits {
    Limits {
        tick_ms: 100,
        election_ticks: 5,
        cache_bytes: 64 << 10,
        ..Limits::test_min()
    }
}

/// Returns the name of a machine in the network between peers.
fn station(machine: usize) -> NodeId {
    NodeId(machine as u64 + 1)
}

impl Site {
    /// Creates the machines, with empty disks. Must be called on a madsim runtime.
    pub fn new(seed: u64) -> Arc<Site> {
        let (handle, clock) = (Handle::current(), TimeHandle::current());
        let net = SimNet::new(seed, LINK);
        let background = handle
            .create_node()
            .name("network")
            .ip([10, 0, 1, 1].into())
            .build();
        background.spawn(net.clone().pump());
        Arc::new_cyclic(|site: &Weak<Site>| {
            let machine = |machine| SiteMachine {
                sim_node: (handle.create_node().name(format!("machine {machine}")))
                    .ip(address_of(machine).ip())
                    .build()
                    .id(),
                drive: Drive::new(
                    seed,
                    station(machine),
                    DISK,
                    faults::hook(site.clone(), machine),
                ),
                state: Mutex::default(),
                faults: Mutex::default(),
            };
            Site {
                seed,
                machines: (0..MACHINES).map(machine).collect(),
                started: clock.elapsed(),
                clock,
                net,
                background: background.id(),
                ledger: Mutex::default(),
                record: Mutex::new(DeploymentOutcome {
                    violation: None,
                    hash: 0,
                    lines: Vec::new(),
                }),
                remains: Mutex::default(),
                handle: handle.clone(),
            }
        })
    }

    /// Returns the milliseconds since the run began.
    pub fn now_ms(&self) -> u64 {
        (self.clock.elapsed() - self.started).as_millis() as u64
    }

    /// Records an event.
    pub fn note(&self, text: impl std::fmt::Display) {
        let line = format!("{:>7} ms  {text}", self.now_ms());
        self.mix_in(fingerprint(line.as_bytes()));
        self.record.lock().lines.push(line);
    }

    /// Adds a number to the hash of all events.
    fn mix_in(&self, number: u64) {
        let mut record = self.record.lock();
        record.hash = mix(record.hash ^ number);
    }

    /// Records the result of a check. The first violation is the run's verdict.
    pub fn report(&self, result: OracleResult) {
        if let Err(Violation { oracle, what }) = result {
            let violation = Violation::new(oracle, format!("at {} ms: {what}", self.now_ms()));
            self.record.lock().violation.get_or_insert(violation);
        }
    }

    /// Returns the drive of a machine.
    pub fn drive(&self, machine: usize) -> &Drive {
        &self.machines[machine].drive
    }

    /// Starts a process on an idle machine. It receives the signal to stop.
    pub fn start_program<F: Future<Output = ProcessExit> + Send + 'static>(
        self: &Arc<Self>,
        machine: usize,
        program: impl FnOnce(Arc<Notify>) -> F,
    ) {
        let signal = Arc::new(Notify::new());
        {
            let mut state = self.machines[machine].state.lock();
            assert!(state.signal.is_none(), "a machine runs one process");
            (state.signal, state.exit) = (Some(signal.clone()), None);
        }
        self.note(format_args!("machine {machine} starts a process"));
        self.handle.restart(self.machines[machine].sim_node);
        let (site, program) = (self.clone(), Box::pin(program(signal)));
        self.spawn_on(machine, async move { site.end(machine, program.await) });
    }

    /// Starts a task in the process of a machine.
    pub fn spawn_on(&self, machine: usize, task: impl Future<Output = ()> + Send + 'static) {
        let node = self.handle.get_node(self.machines[machine].sim_node);
        node.expect("machines are never deleted").spawn(task);
    }

    /// Starts a task on the machine that never fails.
    pub fn spawn_outside(&self, task: impl Future<Output = ()> + Send + 'static) {
        let node = self.handle.get_node(self.background);
        node.expect("machines are never deleted").spawn(task);
    }

    /// Asks the process of a machine to stop, if there is one.
    pub fn terminate(&self, machine: usize) {
        let signal = self.machines[machine].state.lock().signal.clone();
        if let Some(signal) = signal {
            self.note(format_args!("machine {machine} gets SIGTERM"));
            signal.notify_one();
        }
    }

    /// Ends the process of a machine at once, if there is one.
    pub fn kill(&self, machine: usize) {
        self.end(machine, ProcessExit::Killed);
    }

    /// Ends the process of a machine, which may be the caller.
    fn end(&self, machine: usize, exit: ProcessExit) {
        let SiteMachine {
            state,
            drive,
            sim_node,
            ..
        } = &self.machines[machine];
        if state.lock().signal.take().is_none() {
            return;
        }
        self.note(format_args!("machine {machine} ends its process: {exit:?}"));
        state.lock().exit = Some(exit);
        self.close_peer_port(machine);
        drive.stop();
        self.handle.kill(*sim_node);
    }

    /// Takes the node of a machine off the network.
    fn close_peer_port(&self, machine: usize) {
        let serving = self.machines[machine].state.lock().serving.take();
        let inbound = self.net.stop(station(machine));
        self.remains.lock().push(Box::new((serving, inbound)));
    }

    /// Returns true if a machine has a process.
    pub fn is_running(&self, machine: usize) -> bool {
        self.machines[machine].state.lock().signal.is_some()
    }

    /// Returns the end of the last process of a machine, once.
    pub fn take_exit(&self, machine: usize) -> Option<ProcessExit> {
        self.machines[machine].state.lock().exit.take()
    }

    /// Returns the node on a machine; `None` until it has started.
    pub fn serving(&self, machine: usize) -> Option<Arc<ServingNode>> {
        self.machines[machine].state.lock().serving.clone()
    }

    /// Returns all nodes that have started.
    pub fn nodes(&self) -> impl Iterator<Item = Arc<ServingNode>> {
        (0..MACHINES).filter_map(|machine| self.serving(machine))
    }

    /// Returns true if the node on a machine accepts clients, and follows a leader that it can reach.
    pub fn is_ready(&self, machine: usize) -> bool {
        let Some(node) = self.serving(machine).filter(|node| node.is_open()) else {
            return false;
        };
        let leads = |leader: Arc<ServingNode>| {
            node.leader() == Some(leader.member.node)
                && leader.leader() == node.leader()
                && !self.is_cut(machine, leader.machine)
        };
        node.gateway.has_caught_up() && self.nodes().any(leads)
    }

    /// Returns the newest membership that any node has applied; an empty one before the cluster has formed.
    pub fn roster(&self) -> Roster {
        self.nodes()
            .for_each(|node| self.ledger.lock().learn(&node));
        self.ledger.lock().roster.clone()
    }

    /// Ends all tasks, and waits until they are dropped. `result` is that of the scenario.
    pub async fn shut_down(&self, result: OracleResult) -> DeploymentOutcome {
        self.report(result);
        let outcome = self.record.lock().clone();
        (0..MACHINES).for_each(|machine| self.kill(machine));
        self.handle.kill(self.background);
        self.drop_remains();
        tokio::time::sleep(Duration::from_millis(2)).await;
        outcome
    }

    fn drop_remains(&self) {
        let remains = std::mem::take(&mut *self.remains.lock());
        drop(remains);
    }
}
