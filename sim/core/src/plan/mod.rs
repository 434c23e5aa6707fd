//! Plans. A plan is everything that a run depends on, as plain data: the cluster and its limits, the behaviour
//! of disks and links, the workload, and the faults. A seed generates a plan; from then on only the plan
//! counts. So a plan can be saved as JSON, read, edited, shrunk, and run again after the generator has changed.
//!
//! * [`fault`], [`fault_kind`], [`fault_parameters`], [`node_event`]: the faults, and their triggers. A trigger is a time, or the
//!   n-th event of a kind on a node: a crash at a random time hardly ever falls between a write and its sync,
//!   so almost half of all crashes wait for an event. Or it is a condition under which the cluster is vulnerable: a
//!   lagging follower, two leaders, a membership change in progress.
//! * [`model`]: the behaviour of disks, links and clients without faults.
//! * [`api`]: the clients of the whole API.
//! * [`backups`]: the schedule of backups, restores, and the remedies for disasters.
//! * [`deployment`]: the way in which servers are started.
//! * [`generate`]: the generation of a plan from a seed.
//! * [`script`]: the operations that clients run, and their times, if they are not the whole workload. A shrunk
//!   plan has one, so that the remaining operations keep their times.
//! * [`mod@file`]: plans as JSON, with errors that name the field; [`first_version`]: those of release 0.4.
//! * [`display`] and [`difference()`]: a plan as text, and the difference of two plans.
//!
//! A number that a plan does not contain, such as the delay of the 17th frame from n1 to n2, is drawn from the
//! plan's seed under a name of its own: see [`draw`](crate::draw).
//!
//! Rates are in millionths (`ppm`) and times in whole micro- or milliseconds, because JSON preserves integers
//! exactly.

mod api;
mod backups;
mod deployment;
mod difference;
mod display;
mod fault;
mod fault_kind;
mod fault_parameters;
mod file;
mod first_version;
mod generate;
mod model;
mod node_event;
mod ranges;
mod script;

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, time::Duration};

use serde::{Deserialize, Serialize};
use sisyphus::{
    config::{HistoryLimit, Limits},
    types::{NodeId, ShardId},
};

pub use api::{ApiWorkload, ClientRole};
pub use backups::{BackupPlan, DisasterRemedy, RestorePlan, RestoreSource, StoreFaults};
pub use deployment::{
    ApiOutage, ChartValues, Deployment, GENERATED_SECRET, NO_SECRET, PODS_MAX, PauseKind,
    PodTemplate, SetStep,
};
pub use difference::difference;
pub use display::{kind, show, variety};
pub use fault::{Condition, Fault, Trigger, Until};
pub use fault_kind::FaultKind;
pub use fault_parameters::{
    Corruption, Cut, Direction, FaultTarget, FileKind, LogRot, ROT_WRITES_MAX,
};
pub use file::{from_json, read_plan};
pub use first_version::changed_meaning;
pub use generate::disable_features;
pub use model::{DiskModel, Hold, LinkModel, Release, Workload};
pub use node_event::NodeEvent;
pub use ranges::{FieldRange, check_ranges};
pub use script::{ScheduledOp, Script};

/// The most messages and syncs in a row that a request needs: a transaction over shards takes four rounds through leaders.
const STEPS_PER_REQUEST: u64 = 16;

/// The syncs of a step that no fast majority can take over: with small segments, a batch also begins a new one.
const SYNCS_PER_STEP: u64 = 4;

/// The timeout for requests to a healthy cluster, in milliseconds. A request through a follower takes six messages and two syncs
/// in sequence: about 80 ms with the slowest links and drives that are drawn for a healthy cluster. This is
/// several times that.
const HEALTHY_TIMEOUT_MS: u64 = 400;

/// The time that a Redis command has in a healthy cluster, in milliseconds.
const REDIS_TIMEOUT_MS: u64 = 600;

/// The heaviest load that is drawn for a healthy cluster: its clients, its slowest sync and link, and the stalls of its disks.
const HEALTHY_CLIENTS: u64 = 8;
const HEALTHY_REDIS_CLIENTS: u64 = 4;
const HEALTHY_SYNC_US: u64 = 8_000;
const HEALTHY_DELAY_US: u64 = 10_000;
const HEALTHY_STALL_PPM: u32 = 20_000;
const HEALTHY_STALL_US: u64 = 20_000;

/// The version of the format. Plans of version 1 are converted, and others are rejected.
pub const VERSION: u32 = 2;

/// The most clients of a run: each has an address in one subnet.
pub const CLIENTS_MAX: u64 = 100;

/// The most founders of a run: as many members as a cluster can have.
pub const NODES_MAX: u64 = sisyphus::cluster::MEMBERS_MAX as u64;

/// New machines that a run may take into use.
pub const SPARES: u64 = 24;

/// The range of numbers for the operations of a client with one cluster. After a disaster it continues in the next range.
const OPERATIONS_PER_CLUSTER: u64 = 100_000;

/// The complete description of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The format: [`VERSION`].
    pub version: u32,
    /// The seed of every decision that the plan does not contain, the order of tasks included.
    pub seed: u64,
    /// The seed of the order of tasks that are ready at the same time; `None` stands for `seed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<u64>,
    /// The number of nodes, all of them voters: n1, n2, …
    pub nodes: u64,
    /// The number of shards into which a fault of the kind `split` divides the cluster.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub shards: u32,
    /// The number of zones over which the machines are spread; 0 for none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub zones: u64,
    /// The way in which the servers are started.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deployment: Deployment,
    /// Lets the operator change the list of members in the settings of a node that has data, before some of its starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub edits_lists: bool,
    /// The limits of the servers.
    pub limits: Limits,
    /// The history of keys that leaders keep; `None` stands for the default, which outlasts every run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryLimit>,
    /// The time of a software upgrade, in milliseconds since the start of the clients. Processes that start
    /// later support a newer cluster version, with another kind of command and another rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade_ms: Option<u64>,
    /// Starts the servers with the previous cluster version, until a fault of the kind `upgrade`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub previous_version: bool,
    /// Makes clients present certificates and tokens, because an administrator may require them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub users: bool,
    /// Gives the storage engine small internal limits, which differ from one start of a server to the next.
    #[serde(default, skip_serializing_if = "is_default")]
    pub small_engine: bool,
    /// Makes some capacities and intervals of the servers small ones, the same on all nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub small_bounds: bool,
    /// Starts the last founder with `join`, so that it takes its place when the others have formed the cluster.
    #[serde(default, skip_serializing_if = "is_default")]
    pub late_founder: bool,
    /// The scheduled backups; `None` for a run without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<BackupPlan>,
    /// The number of clusters that the run has lost so far. It is 0 in every plan with which a run begins.
    #[serde(skip)]
    pub cluster: u64,
    /// The behaviour of disks.
    pub disk: DiskModel,
    /// The behaviour of links between peers.
    pub link: LinkModel,
    /// The operations of clients.
    pub workload: Workload,
    /// The operations of the clients that call every method of the API.
    #[serde(default, skip_serializing_if = "ApiWorkload::is_default")]
    pub api: ApiWorkload,
    /// The operations of the workload that run, with their times. `None` runs all of them, one after the other.
    /// With a script, the fault phase has its full length even if the clients finish earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<Script>,
    /// The length of the fault phase in milliseconds. Then all faults end.
    pub safety_ms: u64,
    /// The time that the healed cluster has to serve and to agree, in milliseconds.
    pub liveness_ms: u64,
    /// Judges the run from its start as one that has lost writes. After a rollback its two histories must share no position.
    #[serde(default)]
    pub beyond: bool,
    /// The number of other possible disk images that are recovered after each power loss or crash.
    #[serde(default)]
    pub images: u64,
    /// Inspects disks after every few promises of a node, instead of rarely. That is expensive,
    /// and detects at once what is otherwise detected by luck. The shrinker uses it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub closely: bool,
    /// The faults.
    pub faults: Vec<Fault>,

    /// The time for which the healed cluster is left alone before its last checks, in hours.
    #[serde(default, skip_serializing_if = "is_default")]
    pub idle_hours: u64,
    /// Enables rare but legal behaviour of servers at some places.
    #[serde(default)]
    pub buggify: bool,
    /// A change of the seed during the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseed: Option<Reseed>,
}

/// A change of the seed during a run. Up to that moment the run is that of the plan. Runs that differ in the
/// salt alone show the other possible continuations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reseed {
    /// The time of the change, in milliseconds since the start of the clients.
    pub at_ms: u64,
    /// The new seed is made of the old one and this.
    pub salt: u64,
}

/// Omits a field from the JSON if it is false or 0.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn one() -> u32 {
    1
}

fn is_one(number: &u32) -> bool {
    *number == 1
}

impl Plan {
    /// Generates the plan of `seed`.
    pub fn draw(seed: u64) -> Self {
        generate::plan(seed)
    }

    /// Returns the maximum number of operations of all clients.
    pub fn operations_max(&self) -> u64 {
        match &self.script {
            Some(script) => script.len() as u64,
            None => {
                self.workload.clients * self.workload.operations
                    + self.api.roles.len() as u64 * self.api.operations
            }
        }
    }

    /// Returns the largest error of any clock's rate, in millionths, rounded up. A second that is shorter by
    /// half makes a clock twice as fast.
    pub fn drift_ppm_max(&self) -> u64 {
        let off = |fault: &Fault| match fault.what {
            FaultKind::Clock { drift_ppm, .. } => {
                let (wrong, second) = (drift_ppm.unsigned_abs(), 1_000_000 + drift_ppm);
                (wrong * 1_000_000).div_ceil(second.max(1) as u64)
            }
            _ => 0,
        };
        self.faults.iter().map(off).max().unwrap_or_default()
    }

    /// Returns the numbers of the clients that run operations.
    pub fn clients(&self) -> Vec<u64> {
        match &self.script {
            Some(script) => script.clients().collect(),
            None => (1..=self.workload.clients)
                .chain(self.api.clients())
                .collect(),
        }
    }

    /// Returns the numbers of the operations of `client`, in order, each with its time in milliseconds since
    /// the start of the clients if the plan has a script.
    pub fn agenda(&self, client: u64) -> Vec<(u64, Option<u64>)> {
        let Some(script) = &self.script else {
            let operations = match self.api.role(client) {
                Some(_) => self.api.operations,
                None => self.workload.operations,
            };
            return (1..=operations)
                .map(|n| (self.operations_before() + n, None))
                .collect();
        };
        let steps = script.of(client).iter();
        let steps = steps.filter(|step| step.operation / OPERATIONS_PER_CLUSTER == self.cluster);
        steps.map(|step| (step.operation, Some(step.ms))).collect()
    }

    /// Returns the number before those of the operations with the present cluster.
    pub fn operations_before(&self) -> u64 {
        self.cluster * OPERATIONS_PER_CLUSTER
    }

    /// Returns the kinds and varieties of its faults, sorted, each once.
    pub fn fault_kinds(&self) -> Vec<String> {
        let names = |fault: &Fault| [kind(&fault.what), variety(&fault.what)];
        let kinds: BTreeSet<String> = self.faults.iter().flat_map(names).collect();
        kinds.into_iter().collect()
    }

    /// Returns the Raft group that a fault names. Data shards count in a circle, so that a plan runs with any number of them.
    pub fn group(&self, number: u32) -> ShardId {
        match number {
            1.. if self.shards > 1 => ShardId(1 + (number - 1) % self.shards),
            _ => ShardId(0),
        }
    }

    /// Returns the election timeout, in milliseconds.
    pub fn election_ms(&self) -> u64 {
        self.limits.tick_ms * u64::from(self.limits.election_ticks)
    }

    /// Returns the factor by which the load exceeds the heaviest one of seeds, and at least 1.
    pub fn load_factor(&self) -> u64 {
        let syncs = self.disk.sync_us_max.div_ceil(HEALTHY_SYNC_US);
        let links = self.link.delay_us_max.div_ceil(HEALTHY_DELAY_US);
        let queue = self.workload.clients.div_ceil(HEALTHY_CLIENTS);
        let redis = self.api.roles.iter().filter(|it| **it == ClientRole::Redis);
        let redis_queue = (redis.count() as u64).div_ceil(HEALTHY_REDIS_CLIENTS);
        queue.max(redis_queue).max(1) * syncs.max(links).max(1)
    }

    /// Returns the time within which a healthy cluster owes a response, in milliseconds.
    pub fn healthy_timeout_ms(&self) -> u64 {
        HEALTHY_TIMEOUT_MS * self.load_factor()
    }

    /// Returns the time that a Redis command has.
    pub fn redis_timeout(&self) -> Duration {
        Duration::from_millis(REDIS_TIMEOUT_MS * self.load_factor())
    }

    /// Returns true if the links do no more than delay frames, and the disks stall no more than in seeds, until a fault strikes.
    pub fn has_healthy_hardware(&self) -> bool {
        let (link, disk) = (self.link, self.disk);
        link == LinkModel::reliable(link.delay_us_min, link.delay_us_max)
            && disk.stall_ppm <= HEALTHY_STALL_PPM
            && disk.stall_us_max <= HEALTHY_STALL_US
    }

    /// Returns the time that the faults which never end may add to a request, in milliseconds.
    pub fn delay_ms(&self) -> u64 {
        let lasting = self.faults.iter().filter(|it| it.until == Until::Never);
        let step_ms = lasting.map(|fault| match &fault.what {
            FaultKind::Links { link, .. } => link.delay_us_max / 1_000,
            FaultKind::Disks {
                who: FaultTarget::All,
                disk,
            } => SYNCS_PER_STEP * disk.sync_us_max / 1_000,
            FaultKind::Disks { disk, .. } => disk.sync_us_max / 1_000,
            FaultKind::Pause { slice_ms, .. } => *slice_ms,
            _ => 0,
        });
        STEPS_PER_REQUEST.saturating_mul(step_ms.max().unwrap_or(0))
    }

    /// Returns true if no fault strikes while the clients work.
    pub fn is_calm(&self) -> bool {
        self.faults.iter().all(|fault| fault.when.is_late())
    }

    /// Returns true if it has a fault of such a kind.
    pub fn has_fault(&self, is_such: impl Fn(&FaultKind) -> bool) -> bool {
        self.faults.iter().any(|fault| is_such(&fault.what))
    }

    /// Returns the indices of the faults with this trigger.
    pub fn faults_at(&self, trigger: &Trigger) -> Vec<usize> {
        let indices = 0..self.faults.len();
        indices
            .filter(|it| self.faults[*it].when == *trigger)
            .collect()
    }

    /// Adds a fault that refers to the system group.
    fn add_fault(&mut self, when: Trigger, what: FaultKind, until: Until) {
        self.faults.push(Fault::new(when, what, until));
    }

    /// Returns the number from which the fault with this index draws its random choices.
    pub fn salt(&self, index: usize) -> u64 {
        let salt = self.faults.get(index).and_then(|fault| fault.salt);
        salt.unwrap_or(index as u64)
    }

    /// Returns true if some clients speak the Redis protocol.
    pub fn has_redis(&self) -> bool {
        self.api.roles.contains(&ClientRole::Redis)
    }

    /// Returns the founders of the cluster.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes).map(NodeId)
    }

    /// Returns true if `node` is a founder that joins. It needs a majority of the others, so a smaller cluster has none.
    pub fn is_late_founder(&self, node: NodeId) -> bool {
        self.late_founder && self.nodes >= 3 && node.0 == self.nodes
    }
}
