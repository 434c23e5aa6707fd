//! The waits of the checks after the faults. Each has a deadline, and ends when a server fails.

use std::{fmt::Display, time::Duration};

use crate::{
    oracle::{OracleResult, Violation},
    world::World,
};

/// The interval between two polls.
pub(super) const POLL: Duration = Duration::from_millis(20);

/// The time that a healthy cluster has for one request, in milliseconds.
const REQUEST_MS: u64 = 500;

impl World {
    /// Returns the time that the healed cluster has for one request.
    pub(super) fn patience(&self) -> Duration {
        Duration::from_millis(REQUEST_MS + self.plan.delay_ms())
    }

    /// Returns the time by which the healed cluster must have done what is asked now, in microseconds.
    pub(crate) fn deadline(&self) -> u64 {
        self.now_us() + self.plan.liveness_ms * 1_000
    }

    /// Waits for the next poll. Errors: a server has failed, or `violation` after the deadline.
    pub(crate) async fn pause_until(
        &self,
        deadline: u64,
        violation: impl FnOnce() -> Violation,
    ) -> OracleResult {
        self.check_servers()?;
        if self.now_us() > deadline {
            return Err(violation());
        }
        tokio::time::sleep(POLL).await;
        Ok(())
    }

    /// Does the same while the cluster owes progress. `what` is the complaint at the deadline.
    pub(crate) async fn pause_owed(&self, deadline: u64, what: impl Display) -> OracleResult {
        self.pause_until(deadline, || self.stuck(what)).await
    }

    /// Repeats an attempt until it succeeds. Its last error is the complaint at the deadline.
    pub(super) async fn retry<T, F: Future<Output = Result<T, String>>>(
        &self,
        deadline: u64,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, Violation> {
        loop {
            match attempt().await {
                Ok(result) => return Ok(result),
                Err(what) => self.pause_owed(deadline, what).await?,
            }
        }
    }

    /// Returns the violation of a healed cluster that makes no progress, with the status of its replicas.
    pub(super) fn stuck(&self, what: impl Display) -> Violation {
        let status = self.status_line() + &self.describe_set();
        Violation::new("LIVE", format!("after all faults ended, {what}{status}"))
    }
}
