use super::*;

#[test]
fn a_plan_survives_json_and_depends_on_its_seed_alone() {
    for seed in 0..200 {
        let plan = Plan::draw(seed);
        assert_eq!(Plan::parse(&plan.to_json()), Ok(plan.clone()));
        assert_eq!(Plan::draw(seed), plan);
    }
    assert_ne!(Plan::draw(1).faults, Plan::draw(2).faults);
}

#[test]
fn generated_plans_include_runs_without_faults_and_every_kind_of_fault_and_event() {
    let plans: Vec<Plan> = (0..2_000).map(Plan::draw).collect();
    let count = |holds: fn(&Plan) -> bool| plans.iter().filter(|plan| holds(plan)).count();
    // The split and the steps of an operator count as faults, except for the addition of a learner.
    let quiet = count(|plan| {
        plan.shards == 1
            && plan.faults.iter().all(|it| {
                it.when.is_late()
                    || matches!(it.what, FaultKind::Learner | FaultKind::DividedFounders)
            })
    });
    assert!((150..300).contains(&quiet), "{quiet} without faults");
    let sharded = count(|plan| plan.shards > 1);
    assert!((600..740).contains(&sharded), "{sharded} with shards");
    let redis = count(Plan::has_redis);
    assert!((350..480).contains(&redis), "{redis} with Redis clients");
    let grpc = plans.iter().filter(|plan| !plan.workload.direct).count();
    assert!((200..300).contains(&grpc), "{grpc} of 2000 over gRPC");

    let json: String = plans.iter().map(Plan::to_json).collect();
    for kind in [
        "crash",
        "power-loss",
        "pause",
        "links",
        "disks",
        "clock",
        "failing",
        "stuck",
        "damage",
        "resign",
        "lead",
        "replace",
        "grow",
        "shrink",
        "reconfigure",
        "burst",
        "stop",
        "object-store",
        "drill",
        "disaster",
        "diverge",
        "split",
        "cancel-split",
        "move",
        "drain",
        "replicas",
        "shard-cut",
        "alarm",
        "kubectl",
        "update-member",
        "rival-cluster",
    ] {
        assert!(json.contains(&format!("\"kind\": \"{kind}\"")), "{kind}");
    }
    for how in ["flip", "garbage", "lost", "misdirected"] {
        assert!(json.contains(&format!("\"how\": \"{how}\"")), "{how}");
    }
    for shape in [
        "split", "mute", "deaf", "single", "bridge", "ring", "flapping",
    ] {
        assert!(json.contains(&format!("\"shape\": \"{shape}\"")), "{shape}");
    }
    for moment in NodeEvent::ALL {
        let waits =
            |fault: &Fault| matches!(fault.when, Trigger::Event { event, .. } if event == moment);
        assert!(
            plans.iter().any(|plan| plan.faults.iter().any(waits)),
            "{moment:?}"
        );
    }
}

#[test]
fn half_of_the_runs_read_by_leases_with_clocks_within_the_bound() {
    let plans: Vec<Plan> = (0..1_000).map(Plan::draw).collect();
    let leases = |plan: &&Plan| plan.limits.lease_reads;
    let leasing: Vec<&Plan> = plans.iter().filter(leases).collect();
    assert!((400..600).contains(&leasing.len()), "{}", leasing.len());
    for plan in &leasing {
        let bound = u64::from(plan.limits.clock_drift_ppm_max);
        assert!(plan.drift_ppm_max() <= bound && bound <= 112_000, "{bound}");
        assert!(plan.limits.check().is_ok());
    }
    let wrong = leasing.iter().filter(|plan| plan.drift_ppm_max() > 10_000);
    assert!(wrong.count() > 100, "clocks are wrong in some of them");
}

#[test]
fn many_crashes_wait_for_an_event_or_a_condition() {
    let (mut on_time, mut on_event, mut on_condition) = (0_u32, 0_u32, 0_u32);
    for fault in (0..1_000).flat_map(|seed| Plan::draw(seed).faults) {
        if matches!(
            fault.what,
            FaultKind::Crash { .. } | FaultKind::PowerLoss { .. }
        ) {
            match fault.when {
                Trigger::At { .. } => on_time += 1,
                Trigger::Event { .. } => on_event += 1,
                Trigger::State { .. } => on_condition += 1,
                Trigger::Healing | Trigger::Settled | Trigger::Audited => {}
            }
        }
    }
    let (all, waits) = (on_time + on_event + on_condition, on_event + on_condition);
    assert!((all / 3..all * 2 / 3).contains(&waits), "{waits} of {all}");
    assert!((waits / 12..waits / 3).contains(&on_condition));
}

#[test]
fn every_condition_triggers_some_fault() {
    let faults = (0..500).flat_map(|seed| Plan::draw(seed).faults);
    let waited: std::collections::BTreeSet<String> = faults
        .filter_map(|fault| match fault.when {
            Trigger::State { condition, .. } => Some(format!("{condition:?}")),
            _ => None,
        })
        .map(|text| text.split(' ').next().unwrap_or_default().to_owned())
        .collect();
    let names = ["Lagging", "Membership", "Snapshot", "TwoLeaders"];
    assert_eq!(waited, names.map(str::to_owned).into());
}

#[test]
fn some_runs_lose_one_leader_after_the_other() {
    let leaders = [FaultTarget::Leader, FaultTarget::LeaderAnd(1)];
    let strikes_leader = |fault: &&Fault| fault.what.who().is_some_and(|who| leaders.contains(who));
    let is_split = |fault: &&Fault| matches!(fault.what, FaultKind::Partition { .. });
    let plans = (0..1_000).map(Plan::draw);
    let churned = plans.filter(|plan| {
        let splits = plan
            .faults
            .iter()
            .filter(is_split)
            .filter(strikes_leader)
            .count();
        plan.nodes >= 3 && splits >= 4
    });
    let count = churned.count();
    assert!((40..300).contains(&count), "{count} of 1000");
}

#[test]
fn an_invalid_plan_is_rejected_with_the_name_of_the_field() {
    let plan = (0..).map(Plan::draw).find(|plan| !plan.faults.is_empty());
    let plan = plan.unwrap();
    let refused = |from: &str, to: &str, reason: &str| {
        let json = plan.to_json();
        assert!(json.contains(from), "{from}");
        let error = Plan::parse(&json.replacen(from, to, 1)).unwrap_err();
        assert!(error.contains(reason), "{error}");
    };
    refused("\"version\": 2", "\"version\": 3", "`version` is 3");
    let nodes = format!("\"nodes\": {}", plan.nodes);
    refused(&nodes, "\"nodes\": 0", "`nodes` is 0");
    refused("safety_ms", "safty_ms", "safty_ms");
    refused("\"until\": {", "\"until\": { \"x\": 1,", "faults[0].until");
    refused("\"tick_ms\": ", "\"tick_ms\": -", "limits.tick_ms");
    for (what, reason) in [
        (r#""crash", "who": {"leader-and": 99}"#, "leader-and` is 99"),
        (r#""crash", "who": {"zone": 99}"#, "zone` is 99"),
        (
            r#""burst", "clients": 300, "operations": 1"#,
            "clients` is 300",
        ),
        (
            r#""reconfigure", "who": "all", "limits": {"priority": 200}"#,
            "priority` is 200",
        ),
        (
            r#""reconfigure", "who": "all", "limits": {"heartbeat_ticks": 0}"#,
            "`faults[0].what.limits.heartbeat_ticks`",
        ),
    ] {
        let times = r#""when": {"kind": "at", "ms": 1}, "until": {"kind": "healed"}"#;
        let faults = format!(r#""faults": [{{{times}, "what": {{"kind": {what}}}}},"#);
        refused("\"faults\": [", &faults, reason);
    }
    refused("{\n  \"version\"", "{} {\n  \"version\"", "missing field");
    let error = Plan::parse(&format!("{} x", plan.to_json())).unwrap_err();
    assert!(error.contains("trailing"), "{error}");
}

#[test]
fn a_plan_that_trusts_clocks_too_much_is_rejected() {
    let plan = Plan::draw(1);
    let clock = FaultKind::Clock {
        who: FaultTarget::All,
        offset_ms: 0,
        drift_ppm: -500_000,
        leap_ms: 0,
    };
    let mut lying = plan;
    lying.faults = vec![Fault {
        when: Trigger::At { ms: 1 },
        what: clock,
        until: Until::Healed,
        shard: 0,
        salt: None,
    }];
    lying.limits.lease_reads = true;
    assert_eq!(lying.drift_ppm_max(), 1_000_000, "twice as fast");
    let refused = |plan: &Plan| Plan::parse(&plan.to_json()).unwrap_err();
    assert!(refused(&lying).contains("trusts clocks to"));
    if let FaultKind::Clock {
        drift_ppm, leap_ms, ..
    } = &mut lying.faults[0].what
    {
        (*drift_ppm, *leap_ms) = (0, 7);
    }
    assert!(refused(&lying).contains("one that leaps"));
}

#[test]
fn without_a_script_clients_run_the_whole_workload() {
    let mut plan = Plan::draw(1);
    plan.workload.operations = 3;
    assert_eq!(plan.agenda(1), [(1, None), (2, None), (3, None)]);
    let step = ScheduledOp {
        operation: 2,
        ms: 70,
    };
    plan.script = Some([(1, step)].into_iter().collect());
    assert_eq!(plan.agenda(1), [(2, Some(70))]);
    assert!(plan.agenda(2).is_empty());
    assert_eq!(Plan::parse(&plan.to_json()), Ok(plan));
}

#[test]
fn only_a_load_beyond_that_of_seeds_extends_the_owed_timeout() {
    for seed in 0..200 {
        let plan = Plan::draw(seed);
        assert_eq!(plan.healthy_timeout_ms(), 400, "seed {seed}");
        assert!(plan.has_healthy_hardware(), "seed {seed}");
    }
    let mut plan = Plan::draw(1);
    plan.workload.clients = 40;
    assert_eq!(plan.healthy_timeout_ms(), 2_000);
    plan.disk.sync_us_max = 16_000;
    assert_eq!(plan.healthy_timeout_ms(), 4_000);
    plan.api.roles = vec![ClientRole::Redis; 40];
    assert_eq!(plan.healthy_timeout_ms(), 8_000);
    assert_eq!(plan.redis_timeout().as_millis(), 12_000);
    plan.link.loss_ppm = 1;
    assert!(!plan.has_healthy_hardware());
}
