//! The confirmation of a node's log time, before it tells how long a key has left.
//!
//! A node continues the log time from the last stamp that it has applied. That stamp may be old, if the node has restarted or
//! is catching up, and then lifetimes seem too long. A new leader may also continue from an earlier time than this node.
//! In both cases the node has the leader stamp an entry, and applies it. Its estimate then lags by no more than that took.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Gateway, RequestContext, read::LATE_LEADER};
use crate::{
    GatewayError, GatewayResult,
    env::task::{Semaphore, timeout},
    machine::Request,
    types::Term,
};

/// The amount by which a confirmed estimate may be set forward or back, in milliseconds.
const TOLERANCE_MS: u64 = 50;

/// The shortest time between two confirmations in a term, in milliseconds. On a busy node the estimate varies all the time.
const INTERVAL_MS: u64 = 1_000;

/// The last confirmation of a node. Clones share it.
#[derive(Clone)]
pub(super) struct LogTimeCheck {
    confirmed: Arc<Mutex<Option<ClockReading>>>,
    /// The right to ask for a stamp. Concurrent requests share one.
    turn: Arc<Semaphore>,
}

/// The clocks of a node at one moment.
#[derive(Clone, Copy)]
struct ClockReading {
    /// The term of the system group.
    term: Term,
    /// The time of the monotonic clock, in milliseconds.
    own_ms: u64,
    /// The estimate of the log time, in milliseconds.
    log_time_ms: u64,
}

impl Default for LogTimeCheck {
    fn default() -> Self {
        LogTimeCheck {
            confirmed: Arc::default(),
            turn: Arc::new(Semaphore::new(1)),
        }
    }
}

impl ClockReading {
    /// Returns true if a later reading needs no confirmation of its own.
    fn covers(self, later: ClockReading) -> bool {
        let passed_ms = later.own_ms.saturating_sub(self.own_ms);
        let step_ms = later.log_time_ms.abs_diff(self.log_time_ms + passed_ms);
        self.term == later.term && (step_ms <= TOLERANCE_MS || passed_ms < INTERVAL_MS)
    }
}

impl Gateway {
    /// Waits until this node's estimate of the log time is that of the leader. It returns at once, except after a start, an election
    /// or a lag. Errors: no entry can be committed, which has no effect for the caller.
    #[doc(hidden)]
    pub async fn await_log_time(&self, context: &RequestContext) -> GatewayResult {
        if self.is_log_time_confirmed() {
            return Ok(());
        }
        let turn = timeout(self.remaining(context), self.log_time.turn.acquire()).await;
        let late = |_| GatewayError::Unavailable(LATE_LEADER.into());
        let _turn = turn.map_err(late)?;
        if !self.is_log_time_confirmed() {
            Box::pin(self.confirm_log_time(context)).await?;
        }
        Ok(())
    }

    fn is_log_time_confirmed(&self) -> bool {
        let confirmed = *self.log_time.confirmed.lock();
        confirmed.is_some_and(|confirmed| confirmed.covers(self.read_clocks()))
    }

    async fn confirm_log_time(&self, context: &RequestContext) -> GatewayResult {
        let context = context.of_cluster();
        // The stamp would age behind entries that this node has yet to apply.
        self.linearizable_reader(&context).await?;
        let term = self.term();
        let stamp = Request::LeaseCheckpoint(Vec::new());
        while let Err(error) = self.execute(stamp.clone(), &context).await {
            let GatewayError::Unknown(reason) = error else {
                return Err(error);
            };
            if !self.pause(&context).await {
                return Err(GatewayError::Unavailable(reason));
            }
        }
        self.linearizable_reader(&context).await?;
        let reading = ClockReading {
            term,
            ..self.read_clocks()
        };
        *self.log_time.confirmed.lock() = Some(reading);
        Ok(())
    }

    fn read_clocks(&self) -> ClockReading {
        ClockReading {
            term: self.term(),
            own_ms: self.clock.now_us() / 1_000,
            log_time_ms: self.log_time_ms(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_ends_with_its_term_or_when_the_estimate_is_set() {
        let reading = |term, own_ms, log_time_ms| ClockReading {
            term,
            own_ms,
            log_time_ms,
        };
        let confirmed = reading(2, 1_000, 70_000);
        assert!(confirmed.covers(reading(2, 9_000, 77_990)));
        assert!(!confirmed.covers(reading(3, 1_000, 70_000)));
        assert!(!confirmed.covers(reading(2, 9_000, 77_800)));
        assert!(confirmed.covers(reading(2, 1_500, 70_300)), "too soon");
    }
}
