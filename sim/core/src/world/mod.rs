//! The simulated cluster: servers, disks, links and clocks, and the faults that strike them.
//!
//! ```text
//!   clients (c1, c2, …)                 nemesis: injects and ends faults
//!      | gRPC or direct calls              |            ^
//!      v                                   v            | triggers
//!   n1: service → gateway → node       kill, pause, partition, power loss, …
//!          |          |       \            |            |
//!        SimDisk    SimNet   Clock <-------+      [`monitor`]: trace, oracles,
//!          \__________\________\__________________> counts of events
//! ```
//!
//! * [`monitor`] receives every event, mixes it into the run's hash, shows it to the oracles, and counts it. An [`observer`] in
//!   each process reports to it.
//! * [`triggers`] start faults: at the n-th event of a kind, or as soon as a condition holds.
//! * [`nemesis`] injects faults and ends them. A fault that waits for an event strikes *within* that event: the
//!   node is dead before it runs on.
//! * [`failure_policy`] decides what the cluster owes after its faults, and which stops of a server they explain.
//! * [`fleet`]: the machines, and the node on each; [`command_lines`]: its settings.
//! * [`kubernetes`], [`etcd_flags`]: the other ways of deployment, with their operators and oracles.
//! * [`processes`] stops and starts processes; [`server`] is the process itself; [`peer_links`] filters frames
//!   between peers, whose addresses may change; [`peer_ports`] list the members;
//!   [`strangers`] imitate peers; [`outsiders`] are clones and foreign clusters.
//! * [`membership`] adds, removes and replaces members; [`disk_loss`] empties a disk and waits for the node's return;
//!   [`upgrades`] changes the version of the servers.
//! * [`shards`]: the operators who split the cluster and place its replicas; [`groups`]: what is known of each Raft group.
//! * [`inspections`] check the resources and the disks of nodes while they run; [`crash_images`] recovers disk
//!   images that a crash might have left.
//! * [`api_client`]: a client of the whole API, with a role and one operation at a time; [`api_handler`]: the server's end of
//!   its call, where the oracles see each response, even one that is lost afterwards.
//! * [`redis`]: the clients of the Redis protocol.
//! * [`client_link`]: the faults of the network between all clients and their servers.
//! * [`backups`]: the object store, and restores; [`disasters`]: the loss of the cluster, and its successor.
//! * [`service`]: the demand that no request fails before the first fault.
//! * [`waiting`]: polls, and the retries of requests; [`statuses`]: the status of nodes and replicas.
//! * [`outcome`]: the result of a run, and the record that the shrinker needs.
//!
//! [`World`] has the machines, their processes and the record of the run. All that acts on them is an *actor*, a field of it with
//! a type of its own: the nemesis, the inspector, the clients, the operators, the outsiders, the falsifier and the disasters. An
//! actor owns the state that only it needs. The world has what several read, such as the change of members in the [`fleet`] and
//! the nodes that were falsified. The checks after the faults belong to the [judge](crate::scenario), which the
//! world does not know.
//!
//! Everything runs on one thread, on madsim's virtual time. No lock is held while the product is called, except the
//! monitor's, and the monitor never calls the product.

mod admission;
mod api_client;
mod api_handler;
mod backups;
pub(crate) mod client_link;
mod command_lines;
mod crash_images;
mod disasters;
mod disk_loss;
mod etcd_flags;
mod failure_policy;
mod fleet;
mod groups;
pub(crate) mod inspections;
mod kubernetes;
mod membership;
mod monitor;
mod nemesis;
mod observer;
mod outcome;
mod outsiders;
mod peer_links;
mod peer_ports;
mod processes;
mod redis;
mod server;
mod service;
mod shards;
mod statuses;
mod strangers;
mod triggers;
mod upgrades;
mod waiting;

pub use outcome::{FaultStart, Notes, OperationCounts, OperationStart, RunOutcome, RunRecord};

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use madsim::{
    runtime::{Handle, NodeHandle},
    task::NodeId as SimNode,
    time::TimeHandle,
};
use parking_lot::Mutex;
use sisyphus::{env::Clock, gateway::Gateway, node::Node, rng::Rng, types::NodeId};
use sisyphus_checker::history::Recorder;

pub(crate) use self::{
    api_client::{ApiClient, LAST_WAY, last_operation},
    disasters::WHOLE_CLUSTER,
    nemesis::NO_FAULT,
    redis::StringClient,
    statuses::replicas,
    waiting::POLL,
};
use self::{
    fleet::{Fleet, machine_ids},
    monitor::Monitor,
    nemesis::{BurstClient, Nemesis},
    processes::ManagedNode,
};
use crate::{
    disk::Drive,
    draw::{Seed, Stream, draw},
    net::SimNet,
    oracle::{Oracles, Violation},
    plan::Plan,
    trace::EventSource,
};

/// The decisions of an operator who handles a fault.
const OPERATOR: Stream = Stream::new("operator");

/// The machines of one run, its record, and its actors. All its tasks share it.
pub(crate) struct World {
    pub plan: Plan,
    /// The seed of all draws during the run.
    pub seed: Seed,
    handle: Handle,
    /// The virtual clock. Reading it directly is cheaper than the intercepted system call, and every event
    /// needs it twice.
    clock: TimeHandle,
    started: Duration,
    pub net: SimNet,
    pub recorder: Recorder,
    /// The drives by machine.
    drives: BTreeMap<NodeId, Drive>,
    monitor: Mutex<Monitor>,
    nodes: Mutex<BTreeMap<NodeId, ManagedNode>>,
    fleet: Mutex<Fleet>,
    /// The record of the run, shared with the caller.
    notes: Notes,
    /// Simulated machines other than servers: they never fail, and are stopped at the end.
    helpers: Mutex<Vec<SimNode>>,
    pub nemesis: Arc<Nemesis>,
    pub inspector: Arc<inspections::Inspector>,
    pub api: Arc<api_client::ApiCalls>,
    pub redis: redis::RedisClients,
    pub operator: Arc<membership::MemberOperator>,
    pub shards: Arc<shards::ShardOperators>,
    pub backups: Arc<backups::Backups>,
    pub kubernetes: Arc<kubernetes::Kubernetes>,
    pub outsiders: Arc<outsiders::Outsiders>,
    pub falsifier: Arc<disasters::Falsifier>,
    pub disasters: Arc<disasters::Disasters>,
}

/// The way from an actor to the world that owns it.
#[derive(Clone)]
struct WorldLink(Weak<World>);

impl WorldLink {
    fn get(&self) -> Arc<World> {
        self.0.upgrade().expect("actors end before their world")
    }
}

impl World {
    /// The world of `plan`, before its servers start. Must be called on a madsim runtime.
    pub(crate) fn new(
        plan: Plan,
        notes: Notes,
        oracles: Box<dyn Oracles>,
        burst_client: BurstClient,
    ) -> Arc<Self> {
        World::after(None, plan, notes, oracles, burst_client)
    }

    /// Does the same for a world that may continue the time and the recorded history of another one.
    fn after(
        earlier: Option<&World>,
        plan: Plan,
        notes: Notes,
        oracles: Box<dyn Oracles>,
        burst_client: BurstClient,
    ) -> Arc<Self> {
        let seed = Seed::from(plan.seed);
        let clock = TimeHandle::current();
        Arc::new_cyclic(|world| {
            let link = WorldLink(world.clone());
            let drive = |node| {
                let hook = monitor::disk_hook(world.clone(), node);
                (node, Drive::new(seed.clone(), node, plan.disk, hook))
            };
            World {
                handle: Handle::current(),
                started: earlier.map_or(clock.elapsed(), |world| world.started),
                clock,
                net: SimNet::new(seed.clone(), plan.link),
                recorder: earlier.map_or_else(Recorder::in_memory, |world| world.recorder.clone()),
                drives: machine_ids(&plan)
                    .chain(kubernetes::later_machines(&plan))
                    .map(drive)
                    .collect(),
                fleet: Mutex::new(Fleet::founders(plan.node_ids())),
                monitor: Mutex::new(Monitor::new(&plan, notes.lines.clone(), oracles)),
                nodes: Mutex::default(),
                api: api_client::ApiCalls::new(link.clone()),
                redis: redis::RedisClients::new(link.clone(), &plan),
                shards: shards::ShardOperators::new(link.clone()),
                backups: backups::Backups::new(link.clone()),
                disasters: disasters::Disasters::new(link.clone()),
                falsifier: disasters::Falsifier::new(link.clone()),
                outsiders: outsiders::Outsiders::new(link.clone()),
                operator: membership::MemberOperator::new(link.clone()),
                inspector: inspections::Inspector::new(link.clone()),
                nemesis: Nemesis::new(link.clone(), &plan, burst_client),
                kubernetes: kubernetes::Kubernetes::new(link),
                helpers: Mutex::default(),
                notes,
                plan,
                seed,
            }
        })
    }

    /// Starts the servers, and the tasks that deliver frames, inject faults and inspect nodes.
    pub(crate) fn start(self: &Arc<Self>) {
        match self.plan.deployment.chart() {
            Some(_) => self.kubernetes.start(),
            None => server::start_founders(self),
        }
        self.start_background();
    }

    fn start_background(self: &Arc<Self>) {
        let background = self.helper("world", [10, 0, 2, 1]);
        background.spawn(self.net.clone().pump());
        background.spawn(self.nemesis.clone().run());
        background.spawn(self.inspector.clone().inspect_periodically());
    }

    /// Returns the microseconds since the run began.
    pub fn now_us(&self) -> u64 {
        (self.clock.elapsed() - self.started).as_micros() as u64
    }

    /// Returns the same in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.now_us() / 1_000
    }

    /// Waits until a client's next operation: for its time in a script, or for a pause, which ends with the safety phase.
    pub(crate) async fn await_operation(&self, at_ms: Option<u64>, pause_ms: u64) {
        let now_us = self.now_us();
        let drawn_us = (now_us + pause_ms * 1_000).min(self.plan.safety_ms * 1_000);
        let until_us = at_ms.map_or(drawn_us, |ms| ms * 1_000);
        tokio::time::sleep(Duration::from_micros(until_us.saturating_sub(now_us))).await;
    }

    /// Skips so much time, as if all machines were suspended.
    pub fn leap(&self, by: Duration) {
        self.monitor.lock().leapt_us += by.as_micros() as u64;
        self.clock.advance(by);
    }

    /// Records an event that does not come from a replica.
    pub fn note(
        &self,
        source: EventSource,
        kind: &str,
        numbers: &[u64],
        detail: impl FnOnce() -> serde_json::Value,
    ) {
        let now = self.now_us();
        self.monitor
            .lock()
            .journal
            .note(now, source, kind, numbers, detail);
    }

    /// Records an event of the world that a sentence describes.
    pub fn tell(&self, kind: &str, text: impl FnOnce() -> String) {
        let detail = || serde_json::json!({ "text": text() });
        self.note(EventSource::World, kind, &[], detail);
    }

    /// Reports a violation; the first one is the run's verdict.
    pub fn report(&self, violation: Violation) {
        let now = self.now_us();
        self.monitor.lock().report(now, violation);
    }

    /// Returns whether a violation was reported.
    pub fn has_failed(&self) -> bool {
        self.monitor.lock().violation.is_some()
    }

    /// Records the start of a client's operation.
    pub fn begin(&self, client: u64, operation: u64) {
        let at_ms = self.now_ms();
        self.notes.record.lock().begun.push(OperationStart {
            client,
            operation,
            at_ms,
        });
    }

    /// Creates the machine of a client.
    pub fn client_machine(&self, number: u64) -> NodeHandle {
        self.helper(&format!("c{number}"), [10, 0, 1, number as u8])
    }

    fn helper(&self, name: &str, ip: [u8; 4]) -> NodeHandle {
        let machine = (self.handle.create_node()).name(name).ip(ip.into()).build();
        self.helpers.lock().push(machine.id());
        machine
    }

    /// Ends all tasks, and waits until they are dropped. A sleeping task holds its timer and the timer holds
    /// the task, so the whole world would stay in memory.
    pub(crate) async fn shut_down(&self) {
        let created: Vec<NodeId> = self.nodes.lock().keys().copied().collect();
        created.into_iter().for_each(|node| self.stop(node));
        self.disarm_triggers();
        let machines = std::mem::take(&mut *self.helpers.lock());
        machines.into_iter().for_each(|id| self.handle.kill(id));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }

    /// No fault waits for an event or a condition any more.
    fn disarm_triggers(&self) {
        self.monitor.lock().triggers.disarm();
        self.nemesis.state_triggers.disarm();
    }

    /// Returns the running process of `node`, or `None` until it serves.
    pub(crate) fn server(&self, node: NodeId) -> Option<Node> {
        self.nodes.lock().get(&node)?.server.clone()
    }

    /// Returns the gateway of `node`, or `None` while it accepts no clients.
    pub(crate) fn gateway(&self, node: NodeId) -> Option<Gateway> {
        Some(self.services(node)?.gateway.clone())
    }

    /// Returns the clock of `node`, or `None` while it is down.
    fn clock(&self, node: NodeId) -> Option<Clock> {
        self.nodes.lock().get(&node)?.clock.clone()
    }

    /// Returns the random numbers of the operator who handles the fault with this index.
    pub(in crate::world) fn operator_rng(&self, index: usize) -> Rng {
        draw(self.seed.get(), OPERATOR, self.plan.salt(index))
    }
}
