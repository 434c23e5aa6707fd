//! Tests the shrinker with simple functions instead of simulated runs.

use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::{collection::btree_set, prelude::*};
use sisyphus::types::NodeId;

use super::*;
use crate::{
    oracle::Violation,
    plan::{ClientRole, Fault, FaultKind, FaultTarget, ScheduledOp, Script, Trigger, Until},
    world::{FaultStart, OperationStart},
};

/// A plan with a fault at each of these times.
fn plan(faults: u64, clients: u64, operations: u64) -> Plan {
    let fault = |ms| Fault {
        when: Trigger::At { ms },
        what: FaultKind::Crash {
            who: FaultTarget::Leader,
        },
        until: Until::Healed,
        shard: 0,
        salt: None,
    };
    let mut plan = Plan::draw(1);
    plan.faults = (0..faults).map(fault).collect();
    plan.workload.clients = clients;
    plan.workload.operations = operations;
    plan
}

/// The outcome of a run in which all faults and operations happen at once.
fn outcome(plan: &Plan, fails: bool) -> RunOutcome {
    let strike = |place| FaultStart {
        place,
        at_ms: 0,
        nth: 1,
    };
    let begun = plan.clients().into_iter().flat_map(|client| {
        let agenda = plan.agenda(client).into_iter();
        agenda.map(move |(operation, at_ms)| OperationStart {
            client,
            operation,
            at_ms: at_ms.unwrap_or(operation),
        })
    });
    RunOutcome {
        violation: fails.then(|| Violation::new("LIN", "key \"k1\"")),
        strikes: (0..plan.faults.len()).map(strike).collect(),
        begun: begun.collect(),
        ..RunOutcome::default()
    }
}

/// The times of all faults, and all operations: (client, number).
fn parts(plan: &Plan) -> (Vec<u64>, Vec<(u64, u64)>) {
    let ms = |fault: &Fault| match fault.when {
        Trigger::At { ms } => ms,
        _ => 0,
    };
    let operations = outcome(plan, true).begun.into_iter();
    (
        plan.faults.iter().map(ms).collect(),
        operations
            .map(|begun| (begun.client, begun.operation))
            .collect(),
    )
}

fn shrink_plan(plan: &Plan, jobs: usize, runner: &Runner<'_>) -> Shrunk {
    shrink(plan, jobs, runner, &mut |_| {}).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// The result contains exactly the faults and operations that the failure needs.
    #[test]
    fn only_needed_elements_remain(
        faults in btree_set(0_u64..30, 0..5),
        operations in btree_set((1_u64..5, 1_u64..150), 0..6),
        jobs in 1_usize..4,
    ) {
        let runs = AtomicUsize::new(0);
        let runner = |plan: &Plan| {
            runs.fetch_add(1, Ordering::Relaxed);
            let (has_faults, has_operations) = parts(plan);
            let fails = faults.iter().all(|ms| has_faults.contains(ms))
                && operations.iter().all(|one| has_operations.contains(one));
            outcome(plan, fails)
        };
        let shrunk = shrink_plan(&plan(30, 4, 150), jobs, &runner);
        let (left_faults, left_operations) = parts(&shrunk.plan);
        prop_assert_eq!(left_faults, faults.into_iter().collect::<Vec<_>>());
        prop_assert_eq!(left_operations, operations.into_iter().collect::<Vec<_>>());
        prop_assert!(shrunk.is_minimal);
        prop_assert!(shrunk.runs <= RUNS_MAX && runs.into_inner() == shrunk.runs);
    }

    /// With a failure that depends on a hash of the plan, the result fails and is minimal unless the limit of runs is
    /// reached, and the number of jobs makes no difference.
    #[test]
    fn the_result_fails_and_is_minimal(salt: u64, share in 2_u64..6) {
        let fails = |plan: &Plan| {
            let (faults, operations) = parts(plan);
            let mut hash = salt;
            for ms in &faults {
                hash = crate::draw::mix(hash ^ ms);
            }
            for (client, operation) in &operations {
                hash = crate::draw::mix(hash ^ client << 32 ^ operation);
            }
            // The original plan always fails.
            faults.len() + operations.len() > 60 || hash.is_multiple_of(share)
        };
        let runner = |plan: &Plan| outcome(plan, fails(plan));
        let whole = plan(12, 2, 40);
        let shrunk = shrink_plan(&whole, 1, &runner);
        prop_assert!(fails(&shrunk.plan));
        prop_assert!(shrunk.runs <= RUNS_MAX);
        prop_assert_eq!(&shrink_plan(&whole, 3, &runner).plan, &shrunk.plan);
        if shrunk.is_minimal {
            for smaller in smaller(&shrunk.plan) {
                prop_assert!(!fails(&smaller), "{:?}", parts(&smaller));
            }
        }
    }
}

/// Variants of the plan without one of its faults or operations.
fn smaller(plan: &Plan) -> Vec<Plan> {
    let mut smaller = Vec::new();
    for place in 0..plan.faults.len() {
        let mut plan = plan.clone();
        plan.faults.remove(place);
        smaller.push(plan);
    }
    let steps: Vec<(u64, ScheduledOp)> = plan.script.iter().flat_map(Script::steps).collect();
    for gone in &steps {
        let rest = steps.iter().filter(|step| *step != gone).copied();
        smaller.push(Plan {
            script: Some(rest.collect()),
            ..plan.clone()
        });
    }
    smaller
}

#[test]
fn another_oracle_or_another_key_is_not_the_same_failure() {
    let runner = |plan: &Plan| {
        let mut outcome = outcome(plan, true);
        let faults = plan.faults.len();
        let what = if faults < 5 {
            "key \"k2\""
        } else {
            "key \"k1\""
        };
        let oracle = if faults < 8 { "DUR" } else { "LIN" };
        outcome.violation = Some(Violation::new(oracle, what));
        outcome
    };
    let shrunk = shrink_plan(&plan(30, 1, 5), 2, &runner);
    assert_eq!(shrunk.plan.faults.len(), 8);
    assert_eq!(shrunk.outcome.violation.unwrap().oracle, "LIN");
}

#[test]
fn a_plan_that_passes_is_not_shrunk() {
    let passes = |plan: &Plan| outcome(plan, false);
    assert!(shrink(&plan(1, 1, 1), 1, &passes, &mut |_| {}).is_err());
}

#[test]
fn without_a_script_the_numbers_of_clients_and_operations_shrink() {
    let runner = |plan: &Plan| {
        let fails = plan.script.is_none() && plan.workload.clients >= 3;
        outcome(plan, fails)
    };
    let shrunk = shrink_plan(&plan(3, 8, 64), 1, &runner);
    let workload = &shrunk.plan.workload;
    assert_eq!((workload.clients, workload.operations), (4, 1));
    assert!(shrunk.plan.faults.is_empty());
}

#[test]
fn irrelevant_settings_return_to_their_defaults() {
    let drawn = Plan::draw(1);
    let segment_bytes = drawn.limits.segment_bytes;
    let runner = |plan: &Plan| outcome(plan, plan.limits.segment_bytes == segment_bytes);
    let limits = shrink_plan(&drawn, 1, &runner).plan.limits;
    let usual = sisyphus::config::Limits {
        segment_bytes,
        ..sisyphus::config::Limits::default()
    };
    assert_eq!(limits, usual);
}

/// Counting events from the millisecond of the injection, instead of from the start, does not change the run.
#[test]
fn a_frozen_trigger_selects_the_same_event() {
    let waits =
        |plan: &Plan, is: fn(&Trigger) -> bool| plan.faults.iter().any(|fault| is(&fault.when));
    let plans = (0..).map(Plan::draw).filter(|plan| {
        waits(plan, |when| matches!(when, Trigger::Event { .. }))
            && !waits(plan, |when| matches!(when, Trigger::State { .. }))
    });
    for plan in plans.take(8) {
        let first = crate::run::run(&plan, false);
        let mut frozen = plan.clone();
        for strike in &first.strikes {
            frozen.faults[strike.place] = freeze::anchored(&plan.faults[strike.place], strike);
        }
        let second = crate::run::run(&frozen, false);
        assert_eq!(first.hash, second.hash, "seed {}", plan.seed);
        assert_eq!(first.begun, second.begun);
    }
}

#[test]
fn operations_are_redrawn_if_none_can_be_removed() {
    let whole = plan(0, 2, 40);
    let runner = |tried: &Plan| {
        let count = parts(tried).1.len();
        // Fails with all operations, or with ten from a suitable seed.
        let is_suitable = tried.seed % 7 == 3 && count >= 10;
        outcome(tried, count == 80 || is_suitable)
    };
    let shrunk = shrink_plan(&whole, 2, &runner);
    assert_eq!(shrunk.plan.seed % 7, 3);
    assert_eq!(parts(&shrunk.plan).1.len(), 10);
}

#[test]
fn sampled_failures_are_shrunk_with_frequent_disk_examinations() {
    let left = |oracle| {
        let runner = |tried: &Plan| {
            let operations = parts(tried).1;
            let is_seen = tried.closely || operations.len() == 80;
            let mut outcome = outcome(tried, is_seen && operations.contains(&(1, 5)));
            outcome.violation = outcome
                .violation
                .map(|found| Violation::new(oracle, found.what));
            outcome
        };
        let shrunk = shrink_plan(&plan(0, 2, 40), 2, &runner);
        (shrunk.plan.closely, parts(&shrunk.plan).1.len())
    };
    assert_eq!(left("PROM"), (true, 1));
    assert_eq!(left("LIN"), (false, 80), "LIN does not examine disks");
}

/// A plan with seven nodes and shards, clients of etcd's and Redis' API, a finale and idle hours.
fn plan_with_everything() -> Plan {
    let mut plan = plan(6, 2, 10);
    plan.nodes = 7;
    plan.shards = 7;
    plan.zones = 3;
    plan.faults.push(Fault::new(
        Trigger::Audited,
        FaultKind::LostShard,
        Until::Never,
    ));
    plan.idle_hours = 5;
    plan.api.roles = vec![ClientRole::Keys, ClientRole::Redis, ClientRole::Watcher];
    plan.api.operations = 10;
    plan
}

#[test]
fn a_failure_that_needs_nothing_keeps_nothing() {
    let small = shrink_plan(&plan_with_everything(), 1, &|plan| outcome(plan, true)).plan;
    assert_eq!((small.nodes, small.shards, small.zones), (1, 1, 0));
    assert_eq!((small.faults.len(), small.idle_hours), (0, 0));
    assert_eq!(parts(&small), (vec![], vec![]));
    assert!(small.api.roles.is_empty());
}

#[test]
fn the_needed_shards_finale_role_and_request_remain() {
    let runner = |plan: &Plan| {
        let is_needed = |(client, operation): &(u64, u64)| {
            plan.api.role(*client) == Some(ClientRole::Redis) && *operation == 7
        };
        let has_request = parts(plan).1.iter().any(is_needed);
        outcome(
            plan,
            has_request && plan.shards >= 3 && !plan.faults_at(&Trigger::Audited).is_empty(),
        )
    };
    let small = shrink_plan(&plan_with_everything(), 1, &runner).plan;
    assert_eq!((small.shards, small.idle_hours), (3, 0));
    assert_eq!(small.faults[0].what, FaultKind::LostShard);
    assert_eq!(small.api.roles, [ClientRole::Redis]);
    assert_eq!(parts(&small).1, [(111, 7)]);
}

#[test]
fn a_fault_of_the_last_node_does_not_keep_the_others() {
    let mut whole = plan_with_everything();
    whole.faults[0].what = FaultKind::Pause {
        who: FaultTarget::Nodes(vec![NodeId(7)]),
        slice_ms: 0,
    };
    let runner = |plan: &Plan| {
        let pauses = |fault: &Fault| match fault.what.who() {
            Some(FaultTarget::Nodes(nodes)) => nodes.iter().any(|node| node.0 <= plan.nodes),
            _ => false,
        };
        outcome(plan, plan.nodes >= 3 && plan.faults.iter().any(pauses))
    };
    let small = shrink_plan(&whole, 1, &runner).plan;
    assert_eq!((small.nodes, small.faults.len()), (3, 1));
}

#[test]
fn faults_that_only_move_the_order_of_tasks_are_removed() {
    let runner = |plan: &Plan| {
        let faults = parts(plan).0;
        let has_order = faults.len() == 3 || plan.order == Some(5);
        outcome(plan, faults.contains(&0) && has_order)
    };
    let small = shrink_plan(&plan(3, 1, 5), 1, &runner).plan;
    assert_eq!(parts(&small).0, [0]);
}

#[test]
fn a_fault_keeps_its_random_choices_when_earlier_ones_are_removed() {
    let runner = |plan: &Plan| {
        let hits = (0..plan.faults.len()).any(|index| plan.salt(index) == 15);
        outcome(plan, hits)
    };
    let small = shrink_plan(&plan(18, 1, 5), 1, &runner).plan;
    assert_eq!(small.faults.len(), 1);
}
