//! The number of sessions that are kept.

use crate::env::simulator;

/// Enough for 60,000 clients that write now and then while as many others write once.
pub const SESSIONS_MAX: usize = 1 << 17;

/// Returns [`SESSIONS_MAX`], or the smaller number of a simulation. It is the same on all nodes, which must agree on it.
pub(crate) fn sessions_max() -> usize {
    simulator::installed().map_or(SESSIONS_MAX, |simulator| simulator.sessions_max)
}
