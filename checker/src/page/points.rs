//! The times of the linearization points on the page.

use std::collections::BTreeMap;

use super::ShownOperation;
use crate::history::LinearizationPoint;

/// The time of a linearization point in microseconds, and the state after it.
pub(super) type TimedPoint = (u64, String);

/// The points of the shown operations.
#[derive(Default)]
pub(super) struct PagePoints {
    /// The point of each operation that has one.
    pub by_operation: BTreeMap<u64, TimedPoint>,
    /// The points of one key, in order: the timeline has a lane for its states.
    pub states: Vec<TimedPoint>,
}

impl PagePoints {
    /// Times the order of each key. `focus` is the key of the contradiction; without one, only a single key gets its lane.
    pub fn of(
        mut orders: Vec<Vec<LinearizationPoint>>,
        shown: &BTreeMap<u64, &ShownOperation>,
        focus: Option<&str>,
        end_us: u64,
    ) -> PagePoints {
        let operation = |point: &LinearizationPoint| shown[&(point.operation as u64)];
        orders.retain(|order| !order.is_empty());
        let (mut points, is_single) = (PagePoints::default(), orders.len() == 1);
        for order in orders {
            let is_focus = focus.map_or(is_single, |key| operation(&order[0]).key == key);
            // A point lies before the end of every later operation.
            let mut latest = vec![end_us; order.len() + 1];
            for (at, shown) in order.iter().map(operation).enumerate().rev() {
                let end = shown.to_us.filter(|_| shown.has_answer);
                latest[at] = latest[at + 1].min(end.unwrap_or(end_us));
            }
            let mut us = 0;
            for (point, latest) in order.into_iter().zip(latest) {
                let shown = operation(&point);
                us = shown.from_us.max(us).midpoint(latest);
                if is_focus {
                    points.states.push((us, point.state.clone()));
                }
                points.by_operation.insert(shown.id, (us, point.state));
            }
        }
        points
    }
}
