//! The generation of the clients that call the whole API.

use sisyphus::{rng::Rng, types::NodeId};

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{
        ApiWorkload, ClientRole, Fault, FaultKind, FaultTarget, HEALTHY_REDIS_CLIENTS, Plan,
        Trigger, Until,
        file::{API_KEY_BYTES, REDIS_KEY_BYTES},
    },
};

/// The share of runs with such clients.
const API: f64 = 0.6;

/// The share of those with users.
const USERS: f64 = 0.45;

/// The share of those with Redis clients.
const REDIS: f64 = 0.35;

/// The share of those with an alarm around a transition, among the ones that have one.
const ALARM: f64 = 0.15;

/// The share of those, among the ones without faults, in which a founder does not start.
const ABSENT_FOUNDER: f64 = 0.2;

/// Adds clients of some roles, in a share of the runs. The other clients slow down, so that a run costs as much as without.
pub(super) fn add_clients(plan: &mut Plan, rng: &mut Rng) {
    if !rng.chance(API) {
        return;
    }
    plan.users = rng.chance(USERS);
    let roles = ClientRole::ETCD.into_iter().flat_map(|role| {
        let count = match role {
            ClientRole::Keys => rng.between(1, 2),
            ClientRole::Watcher => *rng.pick(&[0, 1, 2, 3]),
            ClientRole::LeaseHolder => *rng.pick(&[0, 1, 1, 2]),
            ClientRole::Candidate => *rng.pick(&[0, 0, 2, 4]),
            ClientRole::Administrator => u64::from(plan.users),
            ClientRole::Operator => rng.below(2),
            ClientRole::Redis => 0,
        };
        (0..count).map(move |_| role)
    });
    plan.api = ApiWorkload {
        roles: roles.collect(),
        operations: 200,
        think_ms_max: log_uniform(rng, 20, 150),
        jwt: plan.users && rng.chance(0.3),
        token_ttl_s: *rng.pick(&[1, 2, 300, 300]),
    };
    plan.workload.think_ms_max *= 3;
    plan.limits.key_bytes_max = rng.between(API_KEY_BYTES as u64, 100) as usize;
    plan.limits.value_bytes_max = rng.between(1_500, 3_000) as usize;
}

/// Adds Redis clients to a share of the runs that have clients of the whole API.
pub(super) fn add_redis_clients(plan: &mut Plan, rng: &mut Rng) {
    // Their replies are judged by what the cluster has acknowledged before, which it may lose beyond the budget.
    if plan.api.roles.is_empty()
        || plan.beyond
        || !rng.chance(REDIS)
        || !Feature::Redis.is_enabled()
    {
        return;
    }
    let clients = rng.between(2, HEALTHY_REDIS_CLIENTS) as usize;
    plan.api.roles.extend([ClientRole::Redis].repeat(clients));
    plan.workload.think_ms_max *= 2;
    plan.limits.key_bytes_max = plan.limits.key_bytes_max.max(REDIS_KEY_BYTES);
}

/// Has an operator raise an alarm around a transition, in some runs. That of the role `operator` hardly ever meets one.
pub(super) fn add_alarm(plan: &mut Plan, rng: &mut Rng) {
    let time_of_transition = |fault: &Fault| match (&fault.what, &fault.when) {
        (
            FaultKind::Split { .. }
            | FaultKind::Move { .. }
            | FaultKind::Drain { .. }
            | FaultKind::Reconfigure { .. }
            | FaultKind::Drill { .. },
            Trigger::At { ms },
        ) => Some(*ms),
        _ => None,
    };
    let times = Vec::from_iter(plan.faults.iter().filter_map(time_of_transition));
    if times.is_empty() || plan.beyond || plan.api.roles.is_empty() || !rng.chance(ALARM) {
        return;
    }
    let ms = rng.pick(&times).saturating_sub(rng.between(50, 400));
    let until = Until::After {
        ms: rng.between(500, 1_500),
    };
    plan.add_fault(Trigger::At { ms }, FaultKind::Alarm, until);
}

/// Keeps a founder from starting until the faults end, in some runs. The others must offer every feature without it.
pub(super) fn delay_founder(plan: &mut Plan, rng: &mut Rng) {
    if plan.nodes >= 3 && plan.faults.is_empty() && !plan.late_founder && rng.chance(ABSENT_FOUNDER)
    {
        let who = FaultTarget::Nodes([NodeId(rng.between(1, plan.nodes))].into());
        plan.faults.push(Fault {
            when: Trigger::At { ms: 0 },
            what: FaultKind::Crash { who },
            until: Until::Healed,
            shard: 0,
            salt: None,
        });
    }
}
