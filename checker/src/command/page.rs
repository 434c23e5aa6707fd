//! The parts of the page that are the same for all models.

use super::{LINEARIZABLE, VIOLATED};

/// Returns the verdict of an exit code, and its meaning.
pub(super) fn heading(code: u8) -> (&'static str, &'static str) {
    match code {
        LINEARIZABLE => (
            "linearizable",
            "An order of the operations explains all answers",
        ),
        VIOLATED => ("not linearizable", "Answers contradict each other"),
        _ => ("undecided", "Neither an order nor a violation was proved"),
    }
}

/// Returns the times of operations, given as (invocation, completion). A history without timestamps gets one millisecond
/// for each event.
pub(super) fn times(
    operations: impl Iterator<Item = ((u32, Option<u32>), (u64, Option<u64>))>,
) -> Vec<(u64, Option<u64>)> {
    let (indexes, times): (Vec<_>, Vec<_>) = operations.unzip();
    if times.iter().any(|(from, _)| *from > 0) {
        return times;
    }
    let ms = |at: u32| u64::from(at) * 1_000;
    let indexes = indexes.into_iter();
    indexes.map(|(from, to)| (ms(from), to.map(ms))).collect()
}
