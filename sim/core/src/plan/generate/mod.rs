//! The generation of a plan from a seed (swarm testing).
//!
//! Each class of faults is enabled with p = 1/2 or 1/5, because a run with all classes at once hides bugs that
//! need one of them often. Half of the runs are *storms* with overlapping faults. In the others faults come in
//! *spells* with recovery between them: in a storm the cluster is often down, and a cluster that is down does
//! nothing wrong. In a few runs one leader after the other is taken away.
//!
//! * [`models`]: limits, disks, links and clients; [`faults`]: triggers, targets and durations; [`effects`]: the parameters of each kind; [`leader_churn`]:
//!   successive losses of the leader; [`held_messages`]: frames that wait for an event;
//!   [`api`]: the clients of the whole API; [`shards`]: the split and the placement; [`disasters`]: backups, restores and the loss of the cluster;
//!   [`one_node`]: faults of one node's data and identity; [`quiet_phase`]: outages, idle hours and finales; [`lasting`], [`outages`]: faults that never end;
//!   [`deployments`], [`stateful_sets`]: the way of deployment, and its operator; [`features`]: switches;
//!   [`shapes`]: learners and the previous version; [`aimed`]: faults at the steps of a procedure.

mod aimed;
mod api;
mod deployments;
mod disasters;
mod effects;
mod faults;
mod features;
mod held_messages;
mod lasting;
mod leader_churn;
mod models;
mod one_node;
pub(super) mod outages;
mod quiet_phase;
mod shapes;
mod shards;
mod stateful_sets;

use sisyphus::{config::HistoryLimit, rng::Rng, types::NodeId};

pub use self::features::disable_features;
use self::{
    faults::{FaultGenerator, victim},
    features::Feature,
    models::{disk, limits, link, workload},
};
use super::{
    ApiWorkload, Deployment, Fault, FaultKind, FaultTarget, Plan, Trigger, Until, VERSION,
};
use crate::draw::{Stream, draw, log_uniform};

/// The parts of a plan. Each is drawn on its own, so a new kind of fault does not change the workloads of old seeds.
const PLAN: Stream = Stream::new("plan");

/// A class of faults that a run enables or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultClass {
    Crash,
    PowerLoss,
    Blackout,
    Pause,
    Split,
    OneWay,
    Links,
    Disks,
    Clock,
    Failing,
    Resign,
    Replace,
    Shape,
    Corrupt,
    WriteErrors,
    ReadErrors,
    Stuck,
    Rot,
    Lost,
    Misdirected,
    Lead,
    Members,
    Reconfigure,
    Burst,
    Wipe,
    Relocate,
    Impostor,
    Forgery,
}

const CLASSES: [FaultClass; 28] = [
    FaultClass::Crash,
    FaultClass::PowerLoss,
    FaultClass::Blackout,
    FaultClass::Pause,
    FaultClass::Split,
    FaultClass::OneWay,
    FaultClass::Links,
    FaultClass::Disks,
    FaultClass::Clock,
    FaultClass::Failing,
    FaultClass::Resign,
    FaultClass::Replace,
    FaultClass::Shape,
    FaultClass::Corrupt,
    FaultClass::WriteErrors,
    FaultClass::ReadErrors,
    FaultClass::Stuck,
    FaultClass::Rot,
    FaultClass::Lost,
    FaultClass::Misdirected,
    FaultClass::Lead,
    FaultClass::Members,
    FaultClass::Reconfigure,
    FaultClass::Burst,
    FaultClass::Wipe,
    FaultClass::Relocate,
    FaultClass::Impostor,
    FaultClass::Forgery,
];

/// The classes that damage synced data.
const DESTRUCTIVE: [FaultClass; 3] = [FaultClass::Rot, FaultClass::Lost, FaultClass::Misdirected];

impl FaultClass {
    /// Returns true if a node loses synced data.
    fn destroys_data(self) -> bool {
        DESTRUCTIVE.contains(&self) || matches!(self, FaultClass::Wipe | FaultClass::Replace)
    }
}

/// The share of runs in which such faults strike any node. In the others they keep to one slot, because a cluster without a majority
/// shows few bugs.
const RECKLESS: f64 = 0.25;

/// The share of runs whose clients do not use gRPC, which is expensive.
const DIRECT: f64 = 0.875;

/// The share of runs whose clients begin a new session with every write.
const SHORT_SESSIONS: f64 = 0.25;

/// The share of runs in which some clients omit the start of their sessions.
const OMITTED_STARTS: f64 = 0.25;

/// The share of runs whose clients use more of the API.
const VARIED: f64 = 0.5;

/// The share of runs whose storage engine has small internal limits.
const SMALL_ENGINE: f64 = 0.5;

/// The share of runs whose servers have some small capacities and intervals.
const SMALL_BOUNDS: f64 = 0.5;

/// The share of runs with a late founder, among those whose faults are temporary.
const LATE_FOUNDER: f64 = 0.5;

/// The share of runs with periods of held messages, among those with faults and at least three nodes.
const HELD_MESSAGES: f64 = 0.2;

/// The most faults of one class in a run.
const FAULTS_PER_KIND_MAX: u64 = 12;

/// Generates the plan of `seed`.
pub(super) fn plan(seed: u64) -> Plan {
    let part = |number| draw(seed, PLAN, number);
    let mut shape = part(0);
    let nodes = *shape.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5]);
    let safety_ms = shape.between(3_000, 6_000);
    let mut plan = Plan {
        version: VERSION,
        seed,
        order: None,
        nodes,
        shards: 1,
        zones: 0,
        deployment: Deployment::Listed,
        edits_lists: false,
        limits: limits(&mut part(1)),
        history: history(&mut part(60)),
        upgrade_ms: None,
        previous_version: false,
        users: false,
        small_bounds: part(69).chance(SMALL_BOUNDS) && Feature::SmallBounds.is_enabled(),
        small_engine: part(65).chance(SMALL_ENGINE) && Feature::SmallEngine.is_enabled(),
        late_founder: false,
        backups: None,
        cluster: 0,
        disk: disk(&mut part(2)),
        link: link(&mut part(3)),
        workload: workload(&mut part(4), safety_ms),
        api: ApiWorkload::default(),
        script: None,
        safety_ms,
        liveness_ms: 5_000,
        beyond: part(11).chance(0.02),
        images: *part(12).pick(&[0, 0, 0, 0, 1, 1, 2, 4]),
        closely: false,
        faults: Vec::new(),

        idle_hours: 0,
        // A quarter of the buggify sites are active in such a run.
        buggify: part(11).chance(0.5),
        reseed: None,
    };
    api::add_clients(&mut plan, &mut part(64));
    api::add_redis_clients(&mut plan, &mut part(71));
    shards::choose_shards(&mut plan, &mut part(72));
    let steps = deployments::choose(&mut plan, &mut part(95));
    let nodes = plan.nodes;
    let safety_ms = plan.safety_ms;
    let victim = victim(&mut part(6), nodes);
    let is_reckless = plan.beyond || part(101).chance(RECKLESS);
    let scapegoat = (!is_reckless).then(|| NodeId(part(102).between(1, nodes)));
    let generator = |number| FaultGenerator {
        scapegoat,
        rng: part(number),
        nodes,
        safety_ms,
        victim: victim.clone(),
        limits: plan.limits.clone(),
    };
    plan.workload.direct = part(15).chance(DIRECT);
    plan.workload.short_sessions = part(63).chance(SHORT_SESSIONS);
    plan.workload.omitted_starts = part(67).chance(OMITTED_STARTS);
    plan.workload.varied = part(66).chance(VARIED) && Feature::VariedRequests.is_enabled();
    let mut kinds = kinds(&mut part(5));
    if plan.beyond {
        kinds.retain(|kind| !DESTRUCTIVE.contains(kind));
        kinds.extend(DESTRUCTIVE);
    }
    if nodes < 3 && !is_reckless {
        kinds.retain(|kind| !kind.destroys_data());
    }
    let election_ms = plan.election_ms();
    let holds = nodes >= 3
        && !kinds.is_empty()
        && part(90).chance(HELD_MESSAGES)
        && Feature::HeldMessages.is_enabled();
    let held = holds.then(|| generator(91).held_messages(plan.link, election_ms));
    plan.faults = match part(7).chance(0.5) {
        _ if nodes >= 3 && !kinds.is_empty() && part(13).chance(0.15) => {
            generator(14).leader_churn(election_ms)
        }
        true => spells(generator(8), &kinds, election_ms),
        false => storm(generator, &kinds),
    };
    plan.faults.extend(held.into_iter().flatten());
    if part(9).chance(0.5) {
        read_by_leases(&mut plan);
    }
    // Pods restart by rollouts alone.
    let has_pods = plan.deployment.chart().is_some();
    if !plan.faults.is_empty()
        && !has_pods
        && part(61).chance(0.3)
        && Feature::Upgrades.is_enabled()
    {
        upgrade(&mut plan, &mut part(62));
    }
    shapes::choose_version(&mut plan, &mut part(98));
    disasters::add_disasters(&mut plan, is_reckless, part(90));
    one_node::add_faults(&mut plan, scapegoat, part(92));
    deployments::add_faults(&mut plan, steps, &mut part(96));
    shards::add_operators(&mut plan, part(73));
    api::add_alarm(&mut plan, &mut part(94));
    let outage = quiet_phase::choose(&mut plan, &mut part(93));
    shapes::add_learner(&mut plan, &mut part(99));
    aimed::add(&mut plan, &mut part(100));
    lasting::add_faults(&mut plan, &mut part(97));
    let is_temporary = |fault: &Fault| fault.when.is_late() || is_temporary(&fault.what);
    plan.late_founder = nodes >= 3
        && !has_pods
        && plan.faults.iter().all(is_temporary)
        && part(68).chance(LATE_FOUNDER);
    api::delay_founder(&mut plan, &mut part(70));
    outages::add_minority(&mut plan);
    if let Some(kind) = outage {
        outages::add(&mut plan, kind);
    }
    quiet_phase::add_finale(&mut plan, &mut part(103));
    if kinds.is_empty() {
        // Such clients are owed every response.
        plan.workload.timeout_ms = plan.workload.timeout_ms.max(plan.healthy_timeout_ms());
    }
    plan
}

/// Returns true if a fault leaves the disks, addresses and members as they are. A late founder needs a majority of the others.
fn is_temporary(fault: &FaultKind) -> bool {
    use FaultKind::*;
    matches!(
        fault,
        Crash { .. }
            | PowerLoss { .. }
            | Pause { .. }
            | Partition { .. }
            | Links { .. }
            | Disks { .. }
    )
}

/// Generates the retained history: short enough that compactions happen during the run, in half of the runs.
fn history(rng: &mut Rng) -> Option<HistoryLimit> {
    match rng.below(4) {
        0 => Some(HistoryLimit::Revisions(log_uniform(rng, 5, 300))),
        1 => Some(HistoryLimit::Duration {
            ms: log_uniform(rng, 50, 3_000),
        }),
        _ => None,
    }
}

/// Upgrades the servers during the fault phase, one after the other.
fn upgrade(plan: &mut Plan, rng: &mut Rng) {
    let ms = rng.between(200, plan.safety_ms / 2);
    plan.upgrade_ms = Some(ms);
    plan.faults.push(Fault {
        when: Trigger::At { ms },
        what: FaultKind::Reconfigure {
            who: FaultTarget::All,
            limits: Box::new(plan.limits.clone()),
        },
        until: Until::Healed,
        shard: 0,
        salt: None,
    });
}

/// Enables reads by leases, as in half of the runs. Such a run trusts clocks: their rates are wrong by a tenth
/// of the usual error, they never jump, and the limits contain the largest error. The time of day may be
/// anything.
fn read_by_leases(plan: &mut Plan) {
    for fault in &mut plan.faults {
        if let FaultKind::Clock {
            drift_ppm, leap_ms, ..
        } = &mut fault.what
        {
            *drift_ppm /= 10;
            *leap_ms = 0;
        }
    }
    plan.limits.lease_reads = true;
    plan.limits.clock_drift_ppm_max = plan.drift_ppm_max() as u32;
}

/// Generates overlapping faults of all enabled classes.
fn storm(generator: impl Fn(u64) -> FaultGenerator, kinds: &[FaultClass]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for kind in kinds {
        let mut generator = generator(16 + *kind as u64);
        for _ in 0..log_uniform(&mut generator.rng, 1, FAULTS_PER_KIND_MAX) {
            faults.extend(generator.faults(*kind));
        }
    }
    faults
}

/// Generates one fault after the other, with pauses. In a storm there is often no leader, and clients make no
/// progress. Here the cluster recovers from each fault before the next, which exposes the errors that it made
/// meanwhile. Durations are relative to the election timeout: some faults end before it, most last for one
/// election, some for several.
fn spells(mut generator: FaultGenerator, kinds: &[FaultClass], election_ms: u64) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut ms = election_ms * 2;
    while !kinds.is_empty() && ms < generator.safety_ms {
        let kind = *generator.rng.pick(kinds);
        let length = log_uniform(&mut generator.rng, election_ms / 2, election_ms * 6);
        faults.extend(generator.spell(kind, ms, length));
        ms += length + log_uniform(&mut generator.rng, election_ms / 2, election_ms * 4);
    }
    faults
}

/// Draws the classes of a run: none in one run of five, a single one in one of ten, otherwise each with p = 1/2
/// or 1/5. With half of all classes at once, clients make little progress.
fn kinds(rng: &mut Rng) -> Vec<FaultClass> {
    let share = *rng.pick(&[0.5, 0.2, 0.2]);
    match rng.below(10) {
        0 | 1 => Vec::new(),
        2 => vec![*rng.pick(&CLASSES)],
        _ => CLASSES.into_iter().filter(|_| rng.chance(share)).collect(),
    }
}
