//! The account of a chaos test: its faults, and the pauses of writes that they caused.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::{Value, json};

/// The time between acknowledged writes. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct WritePauses(Arc<Mutex<PauseState>>);

#[derive(Default)]
struct PauseState {
    /// The time of the last write of any client, in microseconds.
    last_us: Option<u64>,
    longest_us: u64,
}

/// A fault that was injected.
pub(super) struct ChaosFault {
    /// Its name in the history.
    pub name: &'static str,
    /// The same in the past tense.
    pub verb: &'static str,
    pub node: usize,
    pub was_leader: bool,
    pub at: Duration,
    pub outage: Duration,
    /// The longest time without a write of any client, until the next fault.
    pub pause: Duration,
}

impl WritePauses {
    /// Records an acknowledged write.
    pub fn written(&self, now_us: u64) {
        let mut state = self.0.lock();
        let last_us = state.last_us.unwrap_or(now_us);
        state.longest_us = state.longest_us.max(now_us.saturating_sub(last_us));
        state.last_us = Some(now_us.max(last_us));
    }

    /// Returns the longest pause since the last call, with one that still lasts at `now_us`.
    pub(super) fn take_longest(&self, now_us: u64) -> Duration {
        let mut state = self.0.lock();
        let lasting_us = now_us.saturating_sub(state.last_us.unwrap_or(now_us));
        Duration::from_micros(std::mem::take(&mut state.longest_us).max(lasting_us))
    }
}

impl ChaosFault {
    /// Describes it in one line.
    pub fn text(&self) -> String {
        let role = if self.was_leader {
            "the leader"
        } else {
            "a follower"
        };
        format!(
            "at {:4.1} s: {:7} node {}, {role}, for {:.1} s; writes paused for at most {} ms",
            self.at.as_secs_f64(),
            self.verb,
            self.node,
            self.outage.as_secs_f64(),
            self.pause.as_millis()
        )
    }

    /// Does the same in JSON.
    pub fn json(&self) -> Value {
        json!({
            "fault": self.name,
            "node": self.node,
            "was_leader": self.was_leader,
            "at_ms": self.at.as_millis() as u64,
            "outage_ms": self.outage.as_millis() as u64,
            "write_pause_ms": self.pause.as_millis() as u64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_also_while_it_lasts() {
        let pauses = WritePauses::default();
        for now_us in [1_000, 1_010, 1_300, 1_290] {
            pauses.written(now_us);
        }
        assert_eq!(pauses.take_longest(1_310).as_micros(), 290);
        assert_eq!(pauses.take_longest(1_400).as_micros(), 100);
    }
}
