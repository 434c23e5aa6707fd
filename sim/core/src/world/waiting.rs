//! Polls and retries. Those of the checks have a deadline, and end when a server fails. Those of operators may outlast the faults,
//! and the checks bound them.

use std::{fmt::Display, time::Duration};

use sisyphus::{
    gateway::{Gateway, RequestContext},
    machine::Caller,
    types::NodeId,
};
use tokio::time::timeout;

use crate::{
    api::Services,
    oracle::{OracleResult, Violation},
    retry::retry,
    world::World,
};

/// The interval between two polls.
pub(crate) const POLL: Duration = Duration::from_millis(20);

/// The time that a healthy cluster has for one request, in milliseconds.
const REQUEST_MS: u64 = 500;

impl World {
    /// Returns the time that the healed cluster has for one request.
    pub(crate) fn patience(&self) -> Duration {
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

    /// Waits for a state that the cluster owes. `what` is the complaint at the deadline.
    pub(crate) async fn await_owed(
        &self,
        deadline: u64,
        what: impl Display,
        is_reached: impl Fn() -> bool,
    ) -> OracleResult {
        while !is_reached() {
            self.pause_owed(deadline, &what).await?;
        }
        Ok(())
    }

    /// Waits until some memory is unused on every node that serves. `what` is the complaint at the deadline.
    pub(crate) async fn await_memory(
        &self,
        what: &str,
        is_unused: impl Fn(&Services) -> bool,
    ) -> OracleResult {
        let deadline = self.deadline();
        let is_free = |node| self.services(node).is_none_or(|it| is_unused(&it));
        while !self.node_ids().into_iter().all(&is_free) {
            self.pause_until(deadline, || Violation::new("MEM", what))
                .await?;
        }
        Ok(())
    }

    /// Waits for a state without a deadline.
    pub(crate) async fn until(&self, is_reached: impl Fn() -> bool) {
        while !is_reached() {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Repeats an attempt until it succeeds. Its last error is the complaint at the deadline.
    pub(crate) async fn retry<T, F: Future<Output = Result<T, String>>>(
        &self,
        deadline: u64,
        attempt: impl FnMut() -> F,
    ) -> Result<T, Violation> {
        self.retry_or(deadline, |what| self.stuck(what), attempt)
            .await
    }

    /// Repeats an attempt until it succeeds. At the deadline its last error becomes a `violation`.
    pub(crate) async fn retry_or<T, F: Future<Output = Result<T, String>>>(
        &self,
        deadline: u64,
        violation: impl Fn(String) -> Violation,
        attempt: impl FnMut() -> F,
    ) -> Result<T, Violation> {
        let violation = &violation;
        retry(attempt, |what| {
            self.pause_until(deadline, move || violation(what))
        })
        .await
    }

    /// Repeats the attempt of an operator, which gets its number and one node after the other. `None` if the run has failed.
    pub(crate) async fn at_each_node<T, F: Future<Output = Option<T>>>(
        &self,
        attempt: impl Fn(usize, NodeId) -> F,
    ) -> Option<T> {
        let mut numbers = 0..;
        let next = || {
            let number = numbers.next().unwrap_or_default();
            let nodes = self.node_ids();
            let result = attempt(number, nodes[number % nodes.len()]);
            async { result.await.ok_or_else(String::new) }
        };
        self.retry(u64::MAX, next).await.ok()
    }

    /// Executes a request of the cluster's administrator in the process of `node`. `None` if that does not respond.
    pub(crate) async fn ask_gateway<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &self,
        node: NodeId,
        within: Duration,
        request: impl FnOnce(Gateway, RequestContext) -> F,
    ) -> Option<A> {
        let result = self.serve(node, true, |_, services| {
            let context = services.gateway.context(within).for_caller(Caller::Cluster);
            request(services.gateway.clone(), context)
        })?;
        timeout(2 * within, result).await.ok()?.ok()
    }

    /// Checks that no server has failed.
    pub(crate) fn check_servers(&self) -> OracleResult {
        let failure = || self.servers().find_map(|it| self.unexplained_failure(&it));
        self.violation().or_else(failure).map_or(Ok(()), Err)
    }

    /// Returns the violation of a healed cluster that makes no progress, with the status of its replicas.
    pub(crate) fn stuck(&self, what: impl Display) -> Violation {
        let status = self.status_line() + &self.kubernetes.describe_set();
        let patience = format!("the plan's `liveness_ms` is {}", self.plan.liveness_ms);
        Violation::new(
            "LIVE",
            format!("in the liveness phase, {what}\n{patience}{status}"),
        )
    }
}
