//! The linearization points of an order, with the state after each.

use super::{Model, judge::PartitionOf};
use crate::history::LinearizationPoint;

/// Returns the points of the operations that are `wanted`. `show` describes the state after a call.
pub(super) fn of<M: Model>(
    model: &M,
    partition: &PartitionOf<'_, M>,
    order: &[usize],
    wanted: &dyn Fn(usize) -> bool,
    show: impl Fn(&M::State, &M::Call) -> String,
) -> Vec<LinearizationPoint> {
    let mut points = Vec::new();
    order.iter().try_fold(model.init(), |state, at| {
        let (call, operation) = (&partition.operations[*at].call, partition.origins[*at]);
        let after = model.advance(state, call, partition.answer(*at))?;
        if wanted(operation) {
            let state = show(&after, call);
            points.push(LinearizationPoint { operation, state });
        }
        Some(after)
    });
    points
}
