//! Rewrites a plan with the times at which its operations and faults actually happened.

use std::collections::BTreeMap;

use super::shrinker::Shrinker;
use crate::{
    plan::{Fault, Plan, ScheduledOp, Script, Trigger},
    world::{FaultStart, RunOutcome},
};

/// The number of task orders that are tried after large changes.
const ORDERS: u64 = 8;

/// The length of the safety phase after the failure, in milliseconds.
const AFTER_MS: u64 = 20;

impl Shrinker<'_> {
    /// Fixes the times of all operations and faults, and removes those after the failure. If the failure does not survive
    /// both changes together, they are tried one by one.
    pub(super) fn freeze(&mut self) {
        let all = freeze_operations(&self.with_injected_faults(), &self.outcome);
        if self.accept_first(with_task_orders(&all)).is_some() {
            return;
        }
        self.accept_first(vec![self.with_injected_faults()]);
        let scripted = freeze_operations(&self.plan, &self.outcome);
        self.accept_first(with_task_orders(&scripted));
    }

    /// Removes the operations that begin after the failure, which other settings may have moved forward.
    pub(super) fn remove_later_operations(&mut self) {
        let shorter = freeze_operations(&self.plan, &self.outcome);
        if self.plan.script.is_some() && shorter.operations_max() < self.plan.operations_max() {
            self.accept_first(with_task_orders(&shorter));
        }
    }

    /// Tries again to fix the times of the operations, if this failed before.
    pub(super) fn freeze_again(&mut self) {
        if self.plan.script.is_none() {
            self.freeze();
        }
    }

    /// The plan with only the injected faults. A fault that waited for an event waits for the same one, counted from the
    /// millisecond of its injection.
    fn with_injected_faults(&self) -> Plan {
        let strikes = self.outcome.strikes.iter();
        let strikes: BTreeMap<usize, &FaultStart> =
            strikes.map(|strike| (strike.place, strike)).collect();
        let faults = self.plan.faults.iter().enumerate();
        Plan {
            faults: faults
                .filter_map(|(place, fault)| Some(anchored(fault, strikes.get(&place)?)))
                .collect(),
            ..self.plan.clone()
        }
    }
}

/// The plan whose faults keep their random choices when others are removed. Its run is the same.
pub(super) fn with_salts(plan: &Plan) -> Plan {
    let mut salted = plan.clone();
    for (index, fault) in salted.faults.iter_mut().enumerate() {
        fault.salt = Some(plan.salt(index));
    }
    salted
}

/// The fault with a trigger that waits for the same event or condition, but not before the millisecond of its injection.
pub(super) fn anchored(fault: &Fault, strike: &FaultStart) -> Fault {
    let mut fault = fault.clone();
    match &mut fault.when {
        Trigger::At { .. } | Trigger::Healing | Trigger::Settled | Trigger::Audited => {}
        Trigger::State { from_ms, .. } => *from_ms = strike.at_ms,
        Trigger::Event { nth, from_ms, .. } => {
            *nth = strike.nth;
            *from_ms = strike.at_ms;
        }
    }
    fault
}

/// The plan with a script of the operations that began before the failure. If the failure occurred in the safety phase,
/// the phase ends soon after it.
fn freeze_operations(plan: &Plan, outcome: &RunOutcome) -> Plan {
    let until = outcome.violated_ms.unwrap_or(u64::MAX);
    let began = outcome.begun.iter().filter(|begun| begun.at_ms <= until);
    let script: Script = began
        .map(|begun| {
            let step = ScheduledOp {
                operation: begun.operation,
                ms: begun.at_ms,
            };
            (begun.client, step)
        })
        .collect();
    Plan {
        script: Some(script),
        safety_ms: plan.safety_ms.min(until.saturating_add(AFTER_MS)),
        ..plan.clone()
    }
}

/// Copies of the plan with different task orders; the first one keeps its own order.
pub(super) fn with_task_orders(plan: &Plan) -> Vec<Plan> {
    let orders = [plan.order].into_iter().chain((1..ORDERS).map(Some));
    let with = |order| Plan {
        order,
        ..plan.clone()
    };
    orders.map(with).collect()
}
