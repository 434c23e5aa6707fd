//! The moment at which a leader sends a commit index that no append has carried.
//!
//! Watches of followers wait for it, so it normally leaves as soon as the whole log is committed. A client that writes
//! without a pause would pay for that with one more message to each follower, although its next append follows at once. After
//! a series of such writes the leader therefore waits a moment.

use std::{future::pending, time::Duration};

use crate::env::rare;
use crate::env::{Clock, Timer};

/// The longest pause between a commit and the next write of a series, in microseconds.
const PAUSE_US_MAX: u64 = 1_000;

/// The number of writes that make a series. A client that awaits the event of each write is delayed once in so many.
const SERIES: u32 = 32;

/// The time that the last commit of a series waits for another write.
const DELAY: Duration = Duration::from_millis(2);

/// Decides when followers are sent the commit index.
#[derive(Debug, Default)]
pub(crate) struct CommitNotice {
    /// The time since which the whole log is committed, in microseconds.
    idle_since_us: Option<u64>,
    /// The number of consecutive writes without a pause.
    series: u32,
    /// Ends the delay.
    timer: Option<Timer>,
    /// True if a tick has come since the last decision. Followers then learn the commit index in any case.
    has_ticked: bool,
}

impl CommitNotice {
    /// Returns true if the commit index is to be sent now. `is_idle` tells whether this replica leads, and its whole log is
    /// committed.
    pub(super) fn is_due(&mut self, is_idle: bool, now_us: u64, clock: &Clock) -> bool {
        match (is_idle, self.idle_since_us) {
            (true, None) => {
                self.idle_since_us = Some(now_us);
                self.timer = (self.series == SERIES).then(|| clock.timer(DELAY));
            }
            (false, Some(since_us)) => {
                self.idle_since_us = None;
                let pause_us_max =
                    rare::bound("the pause within a series", PAUSE_US_MAX as usize, 50) as u64;
                self.series = match now_us - since_us <= pause_us_max {
                    true => (self.series + 1).min(SERIES),
                    false => 0,
                };
            }
            _ => {}
        }
        std::mem::take(&mut self.has_ticked) || is_idle && self.timer.is_none()
    }

    /// Counts a tick.
    pub(super) fn tick(&mut self) {
        self.has_ticked = true;
    }

    /// Waits for the end of a delay; for ever if there is none.
    pub(super) async fn delayed(&mut self) {
        match &mut self.timer {
            Some(timer) => timer.await,
            None => pending().await,
        }
        self.timer = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_commits_of_a_series_are_delayed() {
        let (mut notice, clock) = (CommitNotice::default(), Clock::system());
        let write = |notice: &mut CommitNotice, now_us| {
            assert!(!notice.is_due(false, now_us, &clock));
            notice.is_due(true, now_us, &clock)
        };
        assert!((0..SERIES).all(|_| write(&mut notice, 0)));
        assert!(!write(&mut notice, 0));
        notice.delayed().await;
        assert!(notice.is_due(true, 0, &clock));
        assert!(!write(&mut notice, 0));
        assert!(write(&mut notice, PAUSE_US_MAX + 1));
    }
}
