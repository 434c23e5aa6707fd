//! Delta debugging: removes elements from lists of faults, clients and operations.

use std::ops::Range;

use super::{
    freeze::with_task_orders,
    shrinker::{BLOCK, Shrinker},
};
use crate::plan::{Fault, Plan, ScheduledOp, Script};

/// The smallest group of operations that is removed in the first pass.
const GROUP_MIN: usize = 8;

/// An operation in a script: its client and the step.
type ScriptedOperation = (u64, ScheduledOp);

impl Shrinker<'_> {
    /// Removes faults: all of them in several task orders, then halves.
    pub(super) fn remove_faults(&mut self) {
        if !self.plan.faults.is_empty() {
            self.accept_first(with_task_orders(&with_faults(&self.plan, &[])));
        }
        let faults = self.plan.faults.clone();
        self.minimise(faults, usize::MAX, with_faults);
    }

    /// Removes clients with all of their operations.
    pub(super) fn remove_clients(&mut self) {
        let Some(script) = self.plan.script.clone() else {
            return self.smaller_workload();
        };
        let clients: Vec<u64> = script.clients().collect();
        self.minimise(clients, usize::MAX, |plan, clients| {
            let of_them = script
                .steps()
                .filter(|(client, _)| clients.contains(client));
            with_script(plan, of_them.collect())
        });
    }

    /// Removes groups of consecutive operations, halves first.
    pub(super) fn remove_operation_groups(&mut self) {
        let operations = self.operations();
        self.minimise_to(operations, usize::MAX, GROUP_MIN, with_operations);
    }

    /// Removes operations, halves first.
    pub(super) fn remove_operations(&mut self) {
        let operations = self.operations();
        self.minimise(operations, usize::MAX, with_operations);
    }

    /// Removes single faults with other task orders. A fault may be needed only because it moves the order of tasks.
    pub(super) fn remove_faults_in_other_orders(&mut self) {
        let mut place = 0;
        while place < self.plan.faults.len() {
            let mut fewer = self.plan.clone();
            fewer.faults.remove(place);
            if self.accept_first(with_task_orders(&fewer)).is_none() {
                place += 1;
            }
        }
    }

    /// Removes single faults and operations until none can be removed. Returns true if the plan became smaller.
    pub(super) fn remove_single_elements(&mut self) -> bool {
        let size = |plan: &Plan| (plan.faults.len(), plan.operations_max());
        let before = size(&self.plan);
        let faults = self.plan.faults.clone();
        self.minimise(faults, 1, with_faults);
        let operations = self.operations();
        self.minimise(operations, 1, with_operations);
        let is_smaller = size(&self.plan) != before;
        // Without a script single operations cannot be removed.
        let is_scripted = self.plan.script.is_some() || self.plan.operations_max() == 0;
        self.is_minimal = is_scripted && !is_smaller && !self.is_exhausted();
        is_smaller
    }

    /// Halves the numbers of clients and operations. This is the only possible reduction without a script.
    fn smaller_workload(&mut self) {
        let numbers: [fn(&mut Plan) -> &mut u64; 3] = [
            |plan| &mut plan.workload.clients,
            |plan| &mut plan.workload.operations,
            |plan| &mut plan.api.operations,
        ];
        for number in numbers {
            while *number(&mut self.plan.clone()) > 1 {
                let mut smaller = self.plan.clone();
                *number(&mut smaller) /= 2;
                if self.accept_first(vec![smaller]).is_none() {
                    break;
                }
            }
        }
    }

    /// The operations of the script, ordered by time.
    pub(super) fn operations(&self) -> Vec<ScriptedOperation> {
        let steps = self.plan.script.iter().flat_map(Script::steps);
        let mut operations: Vec<ScriptedOperation> = steps.collect();
        operations.sort_by_key(|(client, step)| (step.ms, *client));
        operations
    }

    /// Removes parts of a list until no single item can be removed. The first parts have at most `size` items; `with` makes a
    /// plan of the remaining items.
    pub(super) fn minimise<T: Clone>(
        &mut self,
        items: Vec<T>,
        size: usize,
        with: impl Fn(&Plan, &[T]) -> Plan,
    ) {
        self.minimise_to(items, size, 1, with);
    }

    /// Like [`Self::minimise`], with parts of at least `least` items.
    fn minimise_to<T: Clone>(
        &mut self,
        items: Vec<T>,
        size: usize,
        least: usize,
        with: impl Fn(&Plan, &[T]) -> Plan,
    ) {
        let mut items = items;
        let mut size = size.min(items.len()).max(1);
        while !items.is_empty() && size >= least && !self.is_exhausted() {
            let before = items.len();
            self.remove_parts(&mut items, size, &with);
            match size {
                1 if items.len() == before => return,
                _ => size = size.div_ceil(2).min(items.len().max(1)),
            }
        }
    }

    /// Tries to remove every part of this size once, one block of parts at a time.
    fn remove_parts<T: Clone>(
        &mut self,
        items: &mut Vec<T>,
        size: usize,
        with: impl Fn(&Plan, &[T]) -> Plan,
    ) {
        let mut at = 0;
        while at < items.len() && !self.is_exhausted() {
            let starts = (at..items.len()).step_by(size).take(BLOCK);
            let parts: Vec<Range<usize>> = starts
                .map(|start| start..(start + size).min(items.len()))
                .collect();
            let end = parts.last().map_or(at, |part| part.end);
            let removed = self.remove_block(items, &parts, &with);
            at = end - removed;
        }
    }

    /// Removes all parts that can be removed individually, or else the first of them. Returns the number of removed items.
    fn remove_block<T: Clone>(
        &mut self,
        items: &mut Vec<T>,
        parts: &[Range<usize>],
        with: impl Fn(&Plan, &[T]) -> Plan,
    ) -> usize {
        let without = |parts: &[&Range<usize>]| -> Vec<T> {
            let stays = |place: &usize| !parts.iter().any(|part| part.contains(place));
            let places = (0..items.len()).filter(stays);
            places.map(|place| items[place].clone()).collect()
        };
        let each: Vec<Vec<T>> = parts.iter().map(|part| without(&[part])).collect();
        let plans: Vec<Plan> = each.iter().map(|rest| with(&self.plan, rest)).collect();
        let verdicts = self.run_block(&plans);
        let verdicts = verdicts.into_iter().enumerate();
        let removable = verdicts.filter_map(|(place, verdict)| Some((place, verdict?)));
        let mut removable: Vec<_> = removable.collect();
        let before = items.len();
        if removable.len() > 1 {
            let parts: Vec<_> = removable.iter().map(|(place, _)| &parts[*place]).collect();
            let rest = without(&parts);
            let plan = with(&self.plan, &rest);
            if self.accept_first(vec![plan]).is_some() {
                *items = rest;
                return before - items.len();
            }
        }
        if !removable.is_empty() {
            let (place, outcome) = removable.swap_remove(0);
            self.accept(plans[place].clone(), outcome);
            *items = each[place].clone();
        }
        before - items.len()
    }
}

fn with_faults(plan: &Plan, faults: &[Fault]) -> Plan {
    Plan {
        faults: faults.to_vec(),
        ..plan.clone()
    }
}

fn with_operations(plan: &Plan, operations: &[ScriptedOperation]) -> Plan {
    with_script(plan, operations.iter().copied().collect())
}

fn with_script(plan: &Plan, script: Script) -> Plan {
    Plan {
        script: Some(script),
        ..plan.clone()
    }
}
