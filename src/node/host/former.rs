//! Methods of earlier releases that the server does not call any more.

use std::time::Duration;

use bytes::Bytes;

use crate::{
    cluster::{AdminCommand, Reason},
    machine::Caller,
    node::{AdminResult, Node, RequestError, WriteResult},
    rpc::LeaderResult,
    types::ShardId,
};

impl Node {
    /// Calls [`Self::step_down`].
    pub async fn resign(&self) {
        self.step_down().await;
    }

    /// Commits and applies an encoded command of the state machine, on any leader. Waits for a leader until
    /// `expires_us` by this node's clock. If there is none by then, the write is not done.
    pub async fn write(
        &self,
        shard: ShardId,
        command: Bytes,
        expires_us: u64,
    ) -> Result<WriteResult, RequestError> {
        Ok(self.propose(shard, command, expires_us).await?.into())
    }

    /// Has the leader change members or leadership. Waits for a leader like [`write`](Node::write). A removal also waits
    /// up to two election timeouts for the remaining voters to answer the leader.
    pub async fn admin(
        &self,
        shard: ShardId,
        command: &AdminCommand,
        expires_us: u64,
    ) -> Result<AdminResult, RequestError> {
        self.admin_for(shard, command, &Caller::Cluster, expires_us)
            .await
    }

    /// Does the same if the leader finds that the caller is an administrator.
    pub async fn admin_for(
        &self,
        shard: ShardId,
        command: &AdminCommand,
        caller: &Caller,
        expires_us: u64,
    ) -> Result<AdminResult, RequestError> {
        let limits = &self.inner.node.config.limits;
        let tick = Duration::from_millis(limits.tick_ms);
        let attempt = || self.attempt_admin(shard, command, caller, expires_us);
        for _ in 0..2 * limits.election_ticks {
            match attempt().await? {
                LeaderResult::NotDone(Reason::UnansweredPoll) => {
                    self.inner.node.clock.sleep(tick).await;
                }
                result => return Ok(result.into()),
            }
        }
        Ok(attempt().await?.into())
    }
}
