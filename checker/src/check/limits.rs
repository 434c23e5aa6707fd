//! Limits of the effort for a check.

use std::time::Instant;

/// The default limit on placements that the search tries for one key: about a second.
pub const SEARCH_STEPS_MAX: u64 = 2_000_000;

/// The number of placements between two looks at the clock.
const STEPS_PER_LOOK: u64 = 1 << 10;

/// The placements for the reduction of a violation: this many, and this multiple of those that proved it.
const REDUCTION_STEPS: u64 = 2_000_000;
const REDUCTION_FACTOR: u64 = 10;

/// The limits of a check. With a limit on steps alone, the verdict is the same on every machine.
#[derive(Clone, Copy, Debug)]
pub struct CheckLimits {
    /// The number of placements that the search and the explanation may try for one key.
    pub steps: u64,
    /// The time at which everything ends. `None`: the clock is never read.
    pub until: Option<Instant>,
    /// The memory that a search may use for the placements that it has tried.
    pub memory_bytes: usize,
}

/// The limit that ended a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The number of placements.
    Steps,
    /// The time.
    Time,
    /// The memory.
    Memory,
}

impl CheckLimits {
    /// Limits the number of placements alone.
    pub fn steps(steps: u64) -> CheckLimits {
        CheckLimits {
            steps,
            until: None,
            memory_bytes: usize::MAX,
        }
    }
}

/// The effort for one key, which all searches for it share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    limits: CheckLimits,
    /// The number of placements so far.
    pub steps: u64,
    /// The number at which the clock is read next.
    next_look: u64,
}

impl Effort {
    /// Begins to count.
    pub fn new(limits: CheckLimits) -> Effort {
        Effort {
            limits,
            steps: 0,
            next_look: STEPS_PER_LOOK,
        }
    }

    /// Begins to count for the reduction of a violation that `steps` placements have proved. The verdict must not wait long for it.
    pub fn of_reduction(mut limits: CheckLimits, steps: u64) -> Effort {
        limits.steps = (limits.steps).min(REDUCTION_STEPS + REDUCTION_FACTOR * steps);
        Effort {
            steps,
            ..Effort::new(limits)
        }
    }

    /// Counts a placement of a search that uses `memory_bytes`.
    pub fn spend(&mut self, memory_bytes: usize) -> Result<(), Limit> {
        if self.steps >= self.limits.steps {
            return Err(Limit::Steps);
        }
        self.steps += 1;
        if memory_bytes > self.limits.memory_bytes {
            return Err(Limit::Memory);
        }
        if self.steps < self.next_look {
            return Ok(());
        }
        if self.is_late() {
            return Err(Limit::Time);
        }
        self.next_look = self.steps + STEPS_PER_LOOK;
        Ok(())
    }

    /// Returns whether nothing may be tried any more.
    pub fn is_over(&self) -> bool {
        self.steps >= self.limits.steps || self.is_late()
    }

    fn is_late(&self) -> bool {
        self.limits
            .until
            .is_some_and(|until| Instant::now() >= until)
    }
}
