//! The waits that delay a transfer of leadership.
//!
//! A transfer costs an election, and helps only if the successor is better off. A leader seldom knows that: the other disks may
//! be as slow, and the other states as damaged. So whatever makes it give up its office, it waits twice as long the next time.

use crate::env::rare;

/// The number of times that a pause doubles.
const DOUBLINGS_MAX: usize = 5;

/// The growth of a pause. It doubles on demand, and halves after a calm time of its own length.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    doublings: usize,
    /// The number of calm ticks in a row since the last change.
    calm_ticks: u32,
}

impl Backoff {
    /// Returns the length of a pause that began as `least_ticks`.
    pub fn ticks(&self, least_ticks: u32) -> u32 {
        least_ticks.saturating_mul(1 << self.doublings)
    }

    /// Doubles the pause.
    pub fn grow(&mut self) {
        let doublings_max = rare::bound("doublings of a pause", DOUBLINGS_MAX, 4);
        self.doublings = (self.doublings + 1).min(doublings_max);
        self.calm_ticks = 0;
    }

    /// Doubles a pause that began as `least_ticks` until it exceeds `ticks`, as far as it can grow.
    pub fn grow_beyond(&mut self, ticks: u32, least_ticks: u32) {
        for _ in 0..DOUBLINGS_MAX {
            if self.ticks(least_ticks) <= ticks {
                self.grow();
            }
        }
    }

    /// Counts a tick. It is calm if a shorter pause would have done no harm.
    pub fn tick(&mut self, is_calm: bool, least_ticks: u32) {
        self.calm_ticks = if is_calm { self.calm_ticks + 1 } else { 0 };
        if self.calm_ticks >= self.ticks(least_ticks) {
            self.doublings = self.doublings.saturating_sub(1);
            self.calm_ticks = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_calms_between_troubles_do_not_shorten_the_pause() {
        let mut backoff = Backoff::default();
        (0..9).for_each(|_| backoff.grow());
        assert_eq!(backoff.ticks(10), 320, "bounded");
        (1..2_000).for_each(|tick| backoff.tick(tick % 300 != 0, 10));
        assert_eq!(backoff.ticks(10), 320);
        (0..320).for_each(|_| backoff.tick(true, 10));
        assert!(backoff.ticks(10) < 320);
        (0..320).for_each(|_| backoff.tick(true, 10));
        assert_eq!(backoff.ticks(10), 10);
    }
}
