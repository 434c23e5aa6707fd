//! Stopping and starting the processes of nodes.
//!
//! A crash is always a kill followed by a start, because madsim's restart alone does not reset a node.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use madsim::task::NodeId as SimNode;
use serde_json::json;
use sisyphus::{
    cluster::Directory,
    config::Limits,
    env::Clock,
    node::Node,
    types::{Endpoint, NodeId},
};
use tokio::sync::oneshot;

use super::{World, fleet::LaunchSpec};
use crate::{api::Services, trace::EventSource};

/// The time that a node waits for its log to close at most, in microseconds, less a margin.
const CLOSE_US: u64 = 500_000;

/// A node, running or stopped.
pub(super) struct ManagedNode {
    /// The simulated machine, in madsim's terms.
    pub sim_node: Option<SimNode>,
    /// The machine that the node is on.
    pub machine: NodeId,
    pub launch: LaunchSpec,
    /// The number of starts and stops; odd while the process runs.
    incarnation: u64,
    /// The number of faults that keep the node down.
    holds: u32,
    /// Set if its drive failed at any time since the process started.
    pub drive_failed: bool,
    /// Set while the node is down because of its drive, until the repair.
    pub awaits_drive: bool,
    /// Set after the node has reported damaged data, or its machine was lost: it is to be replaced.
    pub unusable: bool,
    /// Set after its disk was emptied.
    pub is_emptied: bool,
    /// The change of its data that nothing on its drive shows.
    pub falsified: Option<Falsification>,
    /// Set when its process has stopped gracefully, until a kubelet has seen that.
    pub has_obeyed_signal: bool,
    /// The secrets that its process accepts from peers. It sends the first one. `None` stands for a peer without one.
    pub secrets: Vec<Option<String>>,
    /// Set if its operator enters the addresses of the other nodes in `join` for its next start.
    pub needs_addresses: bool,
    /// Limits that a fault gave it instead of the plan's.
    pub limits: Option<Limits>,
    /// The error of its clock: an offset in milliseconds and a drift in millionths.
    pub clock_error: (i64, i64),
    /// The means to stop its serving process gracefully.
    stop_signal: Option<oneshot::Sender<()>>,
    pub clock: Option<Clock>,
    pub server: Option<Node>,
    /// The services that direct calls of clients reach.
    pub service: Option<Arc<Services>>,
    /// The same for as long as its port for peers is open.
    pub peer_service: Option<Arc<Services>>,
    /// The directory of peers of the latest process.
    pub directory: Option<Directory>,
    /// The URL of the latest process for peers.
    pub peer_url: Option<Endpoint>,
    /// The time at which that process has last accepted the introduction of each peer, in microseconds.
    pub introduced_us: BTreeMap<NodeId, u64>,
    /// True if an outsider has called it while it was alone and unwritten, as its own cluster would after a lost disk.
    pub seemed_wiped: bool,
}

/// A change of a node's data under valid checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Falsification {
    /// The hash of its state differs from that of the others.
    Hash,
    /// A stored value is wrong.
    Value,
    /// Its directory has been an earlier copy since this time, in microseconds.
    Rollback(u64),
}

impl ManagedNode {
    /// A node on `machine` that has not started.
    fn new(machine: NodeId, launch: LaunchSpec) -> Self {
        ManagedNode {
            sim_node: None,
            machine,
            launch,
            incarnation: 0,
            holds: 0,
            drive_failed: false,
            seemed_wiped: false,
            awaits_drive: false,
            unusable: false,
            is_emptied: false,
            falsified: None,
            has_obeyed_signal: false,
            secrets: vec![None],
            needs_addresses: false,
            limits: None,
            clock_error: (0, 0),
            stop_signal: None,
            clock: None,
            server: None,
            service: None,
            peer_service: None,
            directory: None,
            peer_url: None,
            introduced_us: BTreeMap::new(),
        }
    }

    fn is_up(&self) -> bool {
        self.incarnation % 2 == 1
    }

    /// Moves the running process to another node id, and returns the state of that node.
    pub fn hand_over(&mut self) -> ManagedNode {
        self.incarnation += 1;
        self.awaits_drive = false;
        ManagedNode {
            sim_node: self.sim_node,
            incarnation: self.incarnation + 1,
            holds: self.holds,
            secrets: self.secrets.clone(),
            drive_failed: self.drive_failed,
            limits: self.limits.clone(),
            clock_error: self.clock_error,
            clock: self.clock.take(),
            ..ManagedNode::new(self.machine, self.launch.clone())
        }
    }
}

impl World {
    /// Registers a node whose machine is about to start.
    pub(super) fn register(&self, node: NodeId, launch: LaunchSpec) {
        let mut state = ManagedNode::new(node, launch);
        state.incarnation = 1;
        self.nodes.lock().insert(node, state);
    }

    /// Registers a founder whose machine was lost in a disaster. Clients may still call it.
    pub(super) fn register_lost(&self, node: NodeId, launch: LaunchSpec) {
        let mut state = ManagedNode::new(node, launch);
        state.holds = 1;
        self.nodes.lock().insert(node, state);
    }

    /// Returns the number of times that a process has started.
    pub(super) fn process_starts(&self) -> u64 {
        let nodes = self.nodes.lock();
        nodes
            .values()
            .map(|node| node.incarnation.div_ceil(2))
            .sum()
    }

    /// Reads or changes the state of a node.
    pub(super) fn with_node<T>(
        &self,
        node: NodeId,
        access: impl FnOnce(&mut ManagedNode) -> T,
    ) -> T {
        let mut nodes = self.nodes.lock();
        access(nodes.get_mut(&node).expect("a node of the plan"))
    }

    /// Returns whether this process of `node` is the running one.
    pub(crate) fn is_alive(&self, node: NodeId, incarnation: u64) -> bool {
        self.with_node(node, |state| {
            state.is_up() && state.incarnation == incarnation
        })
    }

    /// Returns whether `node` has a process.
    pub(crate) fn is_running(&self, node: NodeId) -> bool {
        self.with_node(node, |state| state.is_up())
    }

    /// Returns whether the data of `node` is unusable or gone.
    pub(crate) fn is_lost(&self, node: NodeId) -> bool {
        self.with_node(node, |state| state.unusable || state.is_emptied)
    }

    /// Returns the first node whose data was falsified in this way.
    pub(super) fn falsified(&self, how: Falsification) -> Option<NodeId> {
        let nodes = self.nodes.lock();
        let found = nodes.iter().find(|(_, state)| state.falsified == Some(how));
        found.map(|(node, _)| *node)
    }

    /// Returns the number of the running process of `node`.
    pub(crate) fn incarnation(&self, node: NodeId) -> u64 {
        self.with_node(node, |state| state.incarnation)
    }

    /// Stops the process of `node`, if it runs. The process itself may call this: it loses disk and network at
    /// once, and its tasks end at their next await.
    pub(crate) fn stop(&self, node: NodeId) {
        let (was_up, sim_node, remains) = self.with_node(node, |state| {
            let was_up = state.is_up();
            state.incarnation += u64::from(was_up);
            let remains = (
                state.server.take(),
                state.service.take(),
                state.peer_service.take(),
                state.clock.take(),
            );
            (was_up, state.sim_node, remains)
        });
        if was_up {
            self.note(EventSource::Node(node), "stopped", &[], || json!({}));
            self.drive(node).stop();
            let inbound = self.net.stop(node);
            // Values of the process must not be dropped while the process is the caller.
            self.nemesis.drop_later(Box::new((remains, inbound)));
            self.handle
                .kill(sim_node.expect("a node that ran was created"));
        }
    }

    /// Records that `node` has stopped, and starts again within its process. Returns the number of that start.
    pub(super) fn renew(&self, node: NodeId) -> u64 {
        let (incarnation, server) = self.with_node(node, |state| {
            state.incarnation += 2;
            (state.incarnation, state.server.take())
        });
        self.nemesis.drop_later(Box::new(server));
        for event in ["stopped", "started"] {
            self.note(EventSource::Node(node), event, &[], || json!({}));
        }
        self.saw("a node started again within its process");
        incarnation
    }

    /// Stops `node`, and keeps it down until as many calls of [`World::release`].
    pub(crate) fn hold_down(&self, node: NodeId) {
        self.stop(node);
        self.hold(node);
    }

    /// Keeps the machine of `node` down once its process has ended, until as many calls of [`World::release`].
    pub(super) fn hold(&self, node: NodeId) {
        self.with_node(self.successor(node), |state| state.holds += 1);
    }

    /// Changes the drive of `node` while its process is down.
    pub(crate) fn restart_after(&self, node: NodeId, change: impl FnOnce()) {
        self.hold_down(node);
        change();
        self.release(node);
    }

    /// Starts the process on the machine of `node` again, unless another fault keeps it down.
    pub(crate) fn release(&self, node: NodeId) {
        let node = self.successor(node);
        let drive = self.drive(node);
        let (starts, sim_node) = self.with_node(node, |state| {
            state.holds = state.holds.saturating_sub(1);
            let starts = state.holds == 0 && !state.is_up();
            state.incarnation += u64::from(starts);
            if starts && !drive.has_faults() {
                state.drive_failed = false;
                drive.forget_failures();
            }
            (starts, state.sim_node)
        });
        if starts {
            self.note(EventSource::Node(node), "started", &[], || json!({}));
            self.handle
                .restart(sim_node.expect("a node that is down was created"));
        }
    }

    /// Suspends all tasks of `node`.
    pub(super) fn pause(&self, node: NodeId) {
        if let Some(sim_node) = self.with_node(node, |state| state.sim_node) {
            self.handle.pause(sim_node);
        }
    }

    /// Resumes the tasks of `node`.
    pub(super) fn resume(&self, node: NodeId) {
        if let Some(sim_node) = self.with_node(node, |state| state.sim_node) {
            self.handle.resume(sim_node);
        }
    }

    /// Runs a request in a task of the process at the address of `node`. Returns the receiver of its result, or
    /// `None` if no process serves there. If it `is_cancellable`, the request ends when the receiver is dropped.
    pub(crate) fn serve<A, F>(
        &self,
        node: NodeId,
        is_cancellable: bool,
        serve: impl FnOnce(NodeId, Arc<Services>) -> F,
    ) -> Option<oneshot::Receiver<A>>
    where
        A: Send + 'static,
        F: Future<Output = A> + Send + 'static,
    {
        let occupant = self.successor(node);
        let service = self.with_node(occupant, |state| state.service.clone())?;
        self.spawn_request(occupant, is_cancellable, serve(occupant, service))
    }

    /// Does the same with work that needs no port for clients.
    pub(super) fn spawn_request<A: Send + 'static>(
        &self,
        node: NodeId,
        is_cancellable: bool,
        work: impl Future<Output = A> + Send + 'static,
    ) -> Option<oneshot::Receiver<A>> {
        let sim_node = self.with_node(node, |state| state.sim_node.filter(|_| state.is_up()))?;
        let (mut sender, receiver) = oneshot::channel();
        self.handle.get_node(sim_node)?.spawn(async move {
            tokio::select! {
                biased;
                // The client may have given up.
                result = work => drop(sender.send(result)),
                () = sender.closed(), if is_cancellable => {}
            }
        });
        Some(receiver)
    }

    /// Sets the error of the clock of `node`, also for its later processes.
    pub(super) fn bend_clock(&self, node: NodeId, offset_ms: i64, drift_ppm: i64) {
        self.with_node(node, |state| state.clock_error = (offset_ms, drift_ppm));
        if let Some(clock) = self.clock(node) {
            clock.set_skew(offset_ms, drift_ppm);
        }
    }

    /// Advances the clock of the running process of `node` in one jump.
    pub(super) fn leap_clock(&self, node: NodeId, by: Duration) {
        if let Some(clock) = self.clock(node) {
            clock.jump(by);
        }
    }

    /// Returns the signal that asks the serving process of `node` to stop.
    pub(super) fn stop_signal(&self, node: NodeId) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.with_node(node, |state| state.stop_signal = Some(sender));
        receiver
    }

    /// Asks `node` to stop. A process that does not serve yet ends at once.
    pub(crate) fn signal_stop(&self, node: NodeId) {
        let signal = self.with_node(node, |state| state.stop_signal.take());
        if signal.is_none_or(|signal| signal.send(()).is_err()) {
            self.stop(node);
        }
    }

    /// Ends the calling process of `node`, which has stopped gracefully. Its port for peers was closed at `closed_us`.
    pub(super) fn exit_gracefully(&self, node: NodeId, closed_us: Option<u64>) {
        let server = self.with_node(node, |state| state.server.clone());
        if closed_us.is_some_and(|us| self.now_us() < us + CLOSE_US)
            && server.is_some_and(|it| it.failure().reason().is_none())
        {
            self.inspector.take_shortened_image(node);
        }
        self.saw("a node stopped gracefully");
        self.with_node(node, |state| state.has_obeyed_signal = true);
        self.stop(node);
    }

    /// Returns the services of `node`, or `None` while it accepts no clients.
    pub(crate) fn services(&self, node: NodeId) -> Option<Arc<Services>> {
        self.nodes.lock().get(&node)?.service.clone()
    }

    /// Returns the processes of the members that run.
    pub(crate) fn servers(&self) -> impl Iterator<Item = Node> {
        let nodes = self.node_ids().into_iter();
        nodes.filter_map(|node| self.server(node))
    }

    /// Restarts these nodes.
    pub(crate) fn restart(&self, nodes: &[NodeId]) {
        for node in nodes {
            self.restart_after(*node, || {});
        }
    }
}
