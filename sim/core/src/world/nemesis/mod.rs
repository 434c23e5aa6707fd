//! The nemesis: it injects the faults of a plan, and ends them.
//!
//! * This file: the agenda of faults and follow-up tasks.
//! * [`targets`]: the nodes that a fault strikes.
//! * [`effects`]: the effect of each kind of fault, and how it is undone.
//! * [`partitions`]: the links that a partition cuts; [`drives`]: faults of drives; [`operations`]: restarts
//!   with new limits, and bursts of clients; [`earlier_copies`]: faults that take needed data.
//!
//! A fault that waits for an event strikes within the event, on the task that caused it. Work that is
//! impossible there, such as dropping the values of the calling process or sending a request to a server, goes
//! on the agenda. The nemesis runs on a machine that never fails.

mod drives;
mod earlier_copies;
mod effects;
mod operations;
mod partitions;
mod targets;

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::json;
use sisyphus::types::{NodeId, ShardId};
use tokio::sync::Notify;

pub(super) use self::operations::BurstClient;
use self::operations::Bursts;
use super::{WorldLink, crash_images::CrashImage, outcome::FaultStart, triggers::StateTriggers};
use crate::{
    disk::Drive,
    plan::{Fault, FaultKind, Plan, Reseed, Trigger, Until},
    trace::EventSource,
};

/// The most draws by which madsim's generator is advanced when a run is reseeded.
const RESEED_DRAWS_MAX: u64 = 64;

/// Stands for the index of a fault, in what a check does.
pub(crate) const NO_FAULT: usize = usize::MAX;

/// The agenda, and the faults in force.
pub(crate) struct Nemesis {
    pub(super) world: WorldLink,
    state: Mutex<Agenda>,
    /// Notified when the agenda changes.
    changed: Notify,
    pub(super) state_triggers: StateTriggers,
    bursts: Mutex<Bursts>,
    pub(super) burst_client: BurstClient,
}

#[derive(Default)]
struct Agenda {
    /// Tasks by the time at which they are due, in microseconds.
    agenda: BTreeSet<(u64, Task)>,
    /// Faults in force, by their indices in the plan.
    active: BTreeMap<usize, ActiveFault>,
    /// The cuts of groups by the indices of their faults: the group, and the nodes.
    shard_cuts: BTreeMap<usize, (ShardId, BTreeSet<NodeId>)>,
    is_healed: bool,

    /// The time until which a node may need the only copy of some writes, in microseconds.
    needed_until_us: u64,
    /// The copies of directories, by the indices of their faults.
    copies: BTreeMap<usize, Drive>,
    /// Disk images that wait for their recovery.
    images: Vec<CrashImage>,
    /// Values of ended processes, to be dropped where no process is running.
    remains: Vec<Box<dyn Any + Send>>,
}

/// A fault in force.
#[derive(Clone, Default)]
struct ActiveFault {
    /// The nodes that it struck.
    nodes: Vec<NodeId>,
    /// The links that it cuts.
    links: Vec<(NodeId, NodeId)>,
    /// Set while the links are cut.
    is_cut: bool,
}

/// An entry of the agenda. Tasks that are due at the same time run in the order of the variants; faults are
/// named by their indices in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// A fault starts.
    Inject(usize),
    /// A fault ends.
    End(usize),
    /// A flapping partition starts or stops cutting its links.
    Flap(usize),
    /// An operator or a burst of clients starts its work.
    Begin(usize),
    /// A fault that has ended takes effect on a node.
    Strike(usize, NodeId),
    /// A node may need the only copy of some writes.
    WatchHolders,
    /// The voters that a loss has left are counted again.
    WeighCore,
    /// A process ended because of a drive that is repaired already.
    RepairDrive(NodeId),
    /// The data of a node is unusable or lost.
    Replace(NodeId),
    /// A disk was emptied, and its node is to return.
    AwaitReturn(NodeId),
    /// A disk is emptied once more.
    Empty(NodeId),
    /// A process that ended by itself starts again.
    Restart(NodeId),
    /// Disk images are recovered.
    RecoverImages,
    /// All later draws use another seed, made with this salt.
    Reseed(u64),
}

impl Nemesis {
    pub(super) fn new(world: WorldLink, plan: &Plan, burst_client: BurstClient) -> Arc<Self> {
        let mut state = Agenda::default();
        for (fault, planned) in plan.faults.iter().enumerate() {
            if let Trigger::At { ms } = planned.when {
                state.agenda.insert((ms * 1_000, Task::Inject(fault)));
            }
        }
        if let Some(Reseed { at_ms, salt }) = plan.reseed {
            state.agenda.insert((at_ms * 1_000, Task::Reseed(salt)));
        }
        Arc::new(Nemesis {
            world,
            state: Mutex::new(state),
            changed: Notify::new(),
            state_triggers: StateTriggers::new(plan),
            bursts: Mutex::default(),
            burst_client,
        })
    }

    /// Keeps values of an ended process until they can be dropped safely.
    pub fn drop_later(&self, remains: Box<dyn Any + Send>) {
        self.state.lock().remains.push(remains);
        self.changed.notify_one();
    }

    /// Schedules the restart of a node whose drive is repaired.
    pub fn repair_drive_soon(&self, node: NodeId, now_us: u64) {
        self.schedule(Task::RepairDrive(node), now_us);
    }

    /// Schedules the replacement of a node whose data is unusable or lost.
    pub fn replace(&self, node: NodeId, now_us: u64) {
        self.schedule(Task::Replace(node), now_us);
    }

    /// Schedules the wait for a node that returns on an emptied disk.
    pub fn await_return(&self, node: NodeId, now_us: u64) {
        self.schedule(Task::AwaitReturn(node), now_us);
    }

    /// Schedules another emptying of a node's disk.
    pub fn empty_again(&self, node: NodeId, now_us: u64) {
        self.schedule(Task::Empty(node), now_us);
    }

    /// Schedules the restart of a process that ended by itself.
    pub fn restart(&self, node: NodeId, due_us: u64) {
        self.schedule(Task::Restart(node), due_us);
    }

    /// Schedules the recovery of disk images.
    pub(super) fn recover_images(&self, images: Vec<CrashImage>, now_us: u64) {
        self.state.lock().images.extend(images);
        self.schedule(Task::RecoverImages, now_us);
    }

    /// Has the voters that a loss has left counted again at this time.
    pub(super) fn weigh_core_at(&self, due_us: u64) {
        self.schedule(Task::WeighCore, due_us);
    }

    fn take_images(&self) -> Vec<CrashImage> {
        std::mem::take(&mut self.state.lock().images)
    }

    /// Adds a task to the agenda. It runs where no process is running.
    fn schedule(&self, task: Task, due_us: u64) {
        self.state.lock().agenda.insert((due_us, task));
        self.changed.notify_one();
    }

    fn take_due(&self, now_us: u64) -> Option<Task> {
        let mut state = self.state.lock();
        let (due_us, _) = state.agenda.first()?;
        match *due_us <= now_us {
            true => state.agenda.pop_first().map(|(_, task)| task),
            false => None,
        }
    }

    fn next_due(&self) -> Option<u64> {
        self.state.lock().agenda.first().map(|(due, _)| *due)
    }

    fn take_remains(&self) -> Vec<Box<dyn Any + Send>> {
        std::mem::take(&mut self.state.lock().remains)
    }

    /// Carries out the agenda. Runs on a machine that never fails.
    pub(super) async fn run(self: Arc<Self>) {
        let world = &self.world.get();
        loop {
            drop(self.take_remains());
            let now = world.now_us();
            while let Some(task) = self.take_due(now) {
                self.carry_out(task);
            }
            let poll = self.evaluate_conditions(now);
            let next = self.next_due().unwrap_or(now + 1_000_000_000);
            let next = poll.unwrap_or(next).min(next);
            let wait = Duration::from_micros(next.saturating_sub(now));
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    fn carry_out(self: &Arc<Self>, task: Task) {
        let world = &self.world.get();
        match task {
            Task::Inject(fault) => self.inject(fault, None),
            Task::End(fault) => self.end_fault(fault),
            Task::Flap(fault) => self.flap(fault),
            Task::Begin(fault) => self.begin_operation(fault),
            Task::Strike(fault, node) => self.strike(fault, node),
            Task::WatchHolders => self.watch_holders(),
            Task::WeighCore => world.weigh_core(),
            Task::RepairDrive(node) => self.repair_drive(node),
            Task::RecoverImages => {
                for image in self.take_images() {
                    madsim::task::spawn_local(world.inspector.clone().recover_image(image));
                }
            }
            Task::Replace(node) => drop(madsim::task::spawn(world.operator.clone().replace(node))),

            Task::AwaitReturn(node) => {
                drop(madsim::task::spawn(world.clone().await_return(node)));
            }
            Task::Empty(node) => world.empty_again(node),
            Task::Restart(node) => world.restart_after(node, || {}),
            Task::Reseed(salt) => self.reseed(salt),
        }
    }

    /// Injects the fault with this index in the plan; `subject` is the node whose event or state triggered it.
    pub(super) fn inject(&self, index: usize, subject: Option<NodeId>) {
        let world = &self.world.get();
        let fault = &world.plan.faults[index];
        let target = fault.what.who();
        let nodes = target.map_or(Vec::new(), |target| {
            self.resolve(target, self.shard_of(index), subject)
        });
        {
            let mut state = self.state.lock();
            if (state.is_healed && !fault.when.is_late()) || (target.is_some() && nodes.is_empty())
            {
                return;
            }
            let active = ActiveFault {
                nodes: nodes.clone(),
                ..ActiveFault::default()
            };
            state.active.insert(index, active);
            if let Until::After { ms } = fault.until {
                let due = world.now_us() + ms * 1_000;
                state.agenda.insert((due, Task::End(index)));
            }
        }
        self.record_strike(index);
        world.kubernetes.observe_before_fault();
        self.note_fault("fault", index, fault, &nodes);
        self.apply(index, &fault.what, &nodes);
        self.changed.notify_one();
    }

    /// Injects the fault with this index, whose trigger is a phase of the run. Returns its nodes.
    pub(crate) fn inject_late(&self, index: usize) -> Vec<NodeId> {
        self.inject(index, None);
        let state = self.state.lock();
        (state.active.get(&index)).map_or(Vec::new(), |it| it.nodes.clone())
    }

    /// Ends a fault, if it is in force.
    pub(crate) fn end_fault(&self, index: usize) {
        let world = &self.world.get();
        let Some(active) = self.state.lock().active.remove(&index) else {
            return;
        };
        let fault = &world.plan.faults[index];
        self.note_fault("fault-ended", index, fault, &active.nodes);
        self.undo(index, &fault.what, &active);
    }

    /// Returns whether the fault with this index is in force.
    pub(super) fn is_active(&self, index: usize) -> bool {
        self.state.lock().active.contains_key(&index)
    }

    /// Returns whether a fault of such a kind is in force.
    pub(super) fn has_active_fault(&self, is_such: fn(&FaultKind) -> bool) -> bool {
        let world = &self.world.get();
        let state = self.state.lock();
        (state.active.keys()).any(|index| is_such(&world.plan.faults[*index].what))
    }

    /// Returns the number of faults of such a kind that have struck so far.
    pub(super) fn count_strikes(&self, is_such: fn(&FaultKind) -> bool) -> usize {
        let world = &self.world.get();
        let record = world.notes.record.lock();
        let kinds = record
            .strikes
            .iter()
            .map(|it| &world.plan.faults[it.place].what);
        kinds.filter(|kind| is_such(kind)).count()
    }

    /// Returns whether the fault phase is over.
    pub(crate) fn is_healed(&self) -> bool {
        self.state.lock().is_healed
    }

    /// Returns the faults in force that have no end, by their indices, with their nodes.
    pub(crate) fn lasting_faults(&self) -> Vec<(usize, Vec<NodeId>)> {
        let world = &self.world.get();
        let state = self.state.lock();
        let active = state
            .active
            .iter()
            .map(|(index, it)| (*index, it.nodes.clone()));
        active
            .filter(|(index, _)| world.plan.faults[*index].until == Until::Never)
            .collect()
    }

    /// Ends all faults but the `lasting` ones, and injects no more.
    pub(crate) fn heal(&self, lasting: &[usize]) {
        let world = &self.world.get();
        world.disarm_triggers();
        let mut state = self.state.lock();
        state.is_healed = true;
        let is_kept = |task: &Task| {
            use Task::{Begin, End, Flap, Inject};
            match task {
                Flap(fault) | Begin(fault) => lasting.contains(fault),
                _ => !matches!(task, Inject(_) | End(_)),
            }
        };
        state.agenda.retain(|(_, task)| is_kept(task));
        drop(state);
        let active = Vec::from_iter(self.state.lock().active.keys().copied());
        for fault in active.into_iter().filter(|it| !lasting.contains(it)) {
            self.end_fault(fault);
        }
        world.net.release_held();
    }

    /// Ends all faults in the trace without undoing them, because their cluster is lost.
    pub(super) fn abandon_faults(&self) {
        let world = &self.world.get();
        let active = {
            let mut state = self.state.lock();
            state.is_healed = true;
            std::mem::take(&mut state.active)
        };
        for (index, ActiveFault { nodes, .. }) in active {
            self.note_fault("fault-ended", index, &world.plan.faults[index], &nodes);
        }
    }

    /// Changes the seed of all later draws, and the order of ready tasks.
    fn reseed(&self, salt: u64) {
        let world = &self.world.get();
        world.seed.change(salt);
        world.note(EventSource::World, "reseeded", &[salt], || json!({}));
        // Madsim's generator cannot be seeded again, but it can be advanced.
        for _ in 0..=salt % RESEED_DRAWS_MAX {
            madsim::rand::random::<u64>();
        }
    }

    /// Records the start of a fault for the shrinker.
    fn record_strike(&self, place: usize) {
        let world = &self.world.get();
        let strike = FaultStart {
            place,
            at_ms: world.now_ms(),
            nth: world.monitor.lock().triggers.nth(place).unwrap_or(1),
        };
        world.notes.record.lock().strikes.push(strike);
    }

    fn note_fault(&self, kind: &str, place: usize, fault: &Fault, nodes: &[NodeId]) {
        let world = &self.world.get();
        let mut numbers = vec![place as u64];
        numbers.extend(nodes.iter().map(|node| node.0));
        let detail = || json!({ "place": place, "nodes": nodes, "what": fault.what });
        world.note(EventSource::World, kind, &numbers, detail);
    }
}
