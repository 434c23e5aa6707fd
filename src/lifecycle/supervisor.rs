//! The life of a node within its process: it gets its memory budget, starts, and starts again when that repairs it.

use std::{pin::pin, time::Duration};

use thiserror::Error;

use super::{AssembledNode, Platform, StartError, settings::Settings, start};
use crate::{
    env::task::{boxed, select, timeout},
    node::FailureReason,
    types::NodeId,
};

/// The longest wait for the replicas of a failed node to finish with their files.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The owner of a node. Dropping it without [`Supervisor::stop`] has the effect of a crash.
pub struct Supervisor<P> {
    settings: Settings,
    /// The platform of the present start.
    pub platform: P,
    /// `None` between two starts.
    node: Option<AssembledNode>,
}

/// The reason why a node needs a new process.
#[derive(Debug, Error)]
pub enum NodeEnd {
    /// It has failed for this reason.
    #[error("node {} has failed: {}", .0.0, .1)]
    Failed(NodeId, FailureReason),
    /// It has stopped to start again for this reason, and its disk has not finished the last operations.
    #[error("node {} has failed: {}; its disk has not responded for {RELEASE_TIMEOUT:?}", .0.0, .1)]
    Unreleased(NodeId, FailureReason),
    /// It does not start again.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl<P: Platform> Supervisor<P> {
    /// Starts a node with valid settings. A sole initial member leads when this returns.
    pub async fn start(mut settings: Settings, mut platform: P) -> Result<Self, StartError> {
        if let Some(budget) = platform.memory_budget(&settings) {
            settings.config.limits = settings.config.limits.for_memory(budget);
            tracing::info!("the memory budget is {} MiB", budget >> 20);
        }
        let node = boxed(start(&settings, &mut platform)).await?;
        node.await_first_election().await;
        // A later start must keep the members that were added meanwhile.
        settings.startup.force_new_cluster = false;
        Ok(Supervisor {
            settings,
            platform,
            node: Some(node),
        })
    }

    /// Starts the node again after each failure that a start repairs, until `signal` completes.
    pub async fn run(&mut self, signal: impl Future<Output = ()>) -> Result<(), NodeEnd> {
        let mut signal = pin!(signal);
        while let Some(AssembledNode { host, .. }) = &self.node {
            let (id, failure) = (host.id(), host.failure());
            let reason = select! {
                biased;
                reason = failure.fatal_reason() => reason,
                () = &mut signal => break,
            };
            if !failure.is_repairable() {
                return Err(NodeEnd::Failed(id, reason));
            }
            if self.release().await.is_none() {
                return Err(NodeEnd::Unreleased(id, reason));
            }
            tracing::info!("starting again");
            let started = async {
                self.platform.renew(&self.settings, &reason).await?;
                boxed(start(&self.settings, &mut self.platform)).await
            };
            self.node = select! {
                biased;
                () = &mut signal => None,
                node = started => Some(node?),
            };
        }
        Ok(())
    }

    /// Stops the node gracefully, within a bounded time. Acknowledged writes do not depend on this: they are on disk.
    pub async fn stop(&mut self) {
        if let Some(mut node) = self.node.take() {
            boxed(node.drain(&mut self.platform)).await;
            node.host.stop_cleanly().await;
        }
    }

    /// Stops the node, and waits until it uses no file. `None` if that takes too long.
    async fn release(&mut self) -> Option<()> {
        let mut node = self.node.take()?;
        boxed(node.drain(&mut self.platform)).await;
        node.tasks.abort();
        node.tasks.join().await;
        timeout(RELEASE_TIMEOUT, node.host.release()).await.ok()
    }
}
