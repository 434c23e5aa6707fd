//! The simplifications of a plan of the storage engine, for shrinking it.

use super::plan::{EnginePlan, Opening, OpeningEnd, OpeningFaults};
use crate::plan::DiskModel;

/// The shortest working time that is worth halving, in milliseconds.
const WORK_MS_FEW: u64 = 4;

/// Returns the plans that are one step simpler, the largest steps first.
pub fn simpler(plan: &EnginePlan) -> Vec<EnginePlan> {
    let mut plans = Vec::new();
    let mut add = |change: &dyn Fn(&mut EnginePlan)| {
        let mut other = plan.clone();
        change(&mut other);
        if other != *plan {
            plans.push(other);
        }
    };
    for at in 0..plan.openings.len() {
        add(&|plan| _ = plan.openings.remove(at));
    }
    add(&|plan| plan.writers = 1);
    add(&|plan| plan.disk = DiskModel::IDEAL);
    let changes: [fn(&mut Opening); 5] = [
        |opening| opening.damage = None,
        |opening| opening.faults = OpeningFaults::default(),
        |opening| opening.end = OpeningEnd::Closed,
        |opening| opening.end = OpeningEnd::Crash,
        |opening| {
            if opening.work_ms > WORK_MS_FEW {
                opening.work_ms /= 2;
            }
        },
    ];
    for at in 0..plan.openings.len() {
        for change in changes {
            // A closed store is simpler than a crashed one.
            let is_closed = plan.openings[at].end == OpeningEnd::Closed;
            add(&|plan| {
                change(&mut plan.openings[at]);
                if is_closed {
                    plan.openings[at].end = OpeningEnd::Closed;
                }
            });
        }
    }
    plans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_failure_needs_remains() {
        let needs = |plan: &EnginePlan| {
            let mut losses = plan
                .openings
                .iter()
                .filter(|opening| opening.end == OpeningEnd::PowerLoss);
            losses.any(|opening| opening.work_ms > 20)
        };
        let plan = (0..)
            .map(EnginePlan::draw)
            .find(|plan| needs(plan))
            .unwrap();
        let step = |plan: &EnginePlan| simpler(plan).into_iter().find(needs);
        let small = std::iter::successors(Some(plan), step).last().unwrap();
        assert_eq!((small.openings.len(), small.writers), (1, 1));
        assert!((21..=41).contains(&small.openings[0].work_ms));
        assert_eq!(small.openings[0].faults, OpeningFaults::default());
    }
}
