//! Simplifies times: shorter phases, earlier starts, and fixed times instead of events.

use super::{cluster::for_each_node_list, shrinker::Shrinker};
use crate::plan::{Fault, Plan, ScheduledOp, Script, Trigger, Until};

/// The length of the safety phase after its last operation or fault, in milliseconds.
const REST_MS: u64 = 200;

/// The earliest time for operations and faults, in milliseconds. The cluster needs this time to elect a leader.
const START_MS: u64 = 200;

impl Shrinker<'_> {
    /// Applies each simplification that the failure survives. Returns true if there was one.
    pub(super) fn simplify_times(&mut self) -> bool {
        let mut found = false;
        for place in 0..self.plan.faults.len() {
            let simpler = self.simpler_faults(place);
            found |= self.accept_first(simpler).is_some();
        }
        let shorter = shorter(&self.plan);
        if shorter != self.plan {
            found |= self.accept_first(vec![shorter]).is_some();
        }
        found |= self.earlier();
        found
    }

    /// Variants of the plan with a simpler fault at the index `place`, the simplest first.
    fn simpler_faults(&self, place: usize) -> Vec<Plan> {
        let fault = &self.plan.faults[place];
        let strikes = &self.outcome.strikes;
        let struck = strikes.iter().find(|strike| strike.place == place);
        let mut simpler = Vec::new();
        if let (Some(strike), Trigger::Event { .. } | Trigger::State { .. }) = (struck, &fault.when)
        {
            let mut at = fault.clone();
            at.when = Trigger::At { ms: strike.at_ms };
            simpler.push(at);
        }
        simpler.extend(fewer_nodes(fault));
        let with = |fault| {
            let mut plan = self.plan.clone();
            plan.faults[place] = fault;
            plan
        };
        simpler.into_iter().map(with).collect()
    }

    /// Moves everything forward in time.
    fn earlier(&mut self) -> bool {
        let first = times(&self.plan).min().unwrap_or(0);
        let by = first.saturating_sub(START_MS);
        let steps = [by, by / 2, by / 4].into_iter().filter(|ms| *ms >= 50);
        let moved = steps.map(|ms| shifted(&self.plan, ms)).collect();
        self.accept_first(moved).is_some()
    }
}

/// Variants of a fault with one node less.
fn fewer_nodes(fault: &Fault) -> Vec<Fault> {
    let value = serde_json::to_value(fault).expect("a fault is plain data");
    let mut count = 0;
    for_each_node_list(&mut value.clone(), &mut |list| {
        count = count.max(list.len())
    });
    if count < 2 {
        return Vec::new();
    }
    let without = |place: usize| {
        let mut value = value.clone();
        for_each_node_list(&mut value, &mut |list| {
            if place < list.len() {
                list.remove(place);
            }
        });
        serde_json::from_value(value).expect("a fault with fewer nodes is valid")
    };
    (0..count).map(without).collect()
}

/// The start times of all faults and operations, in milliseconds.
fn times(plan: &Plan) -> impl Iterator<Item = u64> + '_ {
    let timed = plan.faults.iter().filter(|fault| !fault.when.is_late());
    let faults = timed.map(start_ms);
    let steps = plan.script.iter().flat_map(Script::steps);
    faults.chain(steps.map(|(_, step)| step.ms))
}

/// The earliest time at which a fault can be injected, in milliseconds.
pub(super) fn start_ms(fault: &Fault) -> u64 {
    match fault.when {
        Trigger::At { ms } => ms,
        Trigger::Event { from_ms, .. } | Trigger::State { from_ms, .. } => from_ms,
        Trigger::Healing | Trigger::Settled | Trigger::Audited => 0,
    }
}

/// The plan with a safety phase that ends soon after its last operation and fault.
fn shorter(plan: &Plan) -> Plan {
    let ends = plan.faults.iter().map(|fault| {
        let lasts = match fault.until {
            Until::After { ms } => ms,
            Until::Healed | Until::Never => 0,
        };
        start_ms(fault) + lasts
    });
    let last = ends.chain(times(plan)).max().unwrap_or(0);
    Plan {
        safety_ms: plan.safety_ms.min(last + REST_MS),
        ..plan.clone()
    }
}

/// The plan with all operations and faults `by_ms` earlier.
fn shifted(plan: &Plan, by_ms: u64) -> Plan {
    let mut plan = plan.clone();
    for fault in &mut plan.faults {
        match &mut fault.when {
            Trigger::At { ms: time } => *time = time.saturating_sub(by_ms),
            Trigger::Event { from_ms: time, .. } | Trigger::State { from_ms: time, .. } => {
                *time = time.saturating_sub(by_ms);
            }
            Trigger::Healing | Trigger::Settled | Trigger::Audited => {}
        }
    }
    plan.script = plan.script.map(|script| {
        let earlier = |step: ScheduledOp| ScheduledOp {
            ms: step.ms.saturating_sub(by_ms),
            ..step
        };
        script
            .steps()
            .map(|(client, step)| (client, earlier(step)))
            .collect()
    });
    plan.safety_ms = plan.safety_ms.saturating_sub(by_ms).max(1);
    plan
}
