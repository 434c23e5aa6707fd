//! The start, the repair and the removal of a replica, while the node and its other replicas run.
//!
//! A start and a removal last beyond a restart of the node (`data_dir/replicas`), and may be repeated. One change is in
//! progress at a time.

use std::{
    fmt::Display,
    sync::{Arc, Weak, atomic::Ordering},
};

use super::Sharding;
use crate::{
    env::{rare, task::Sender},
    node::{
        FailureReason, RequestError,
        data_dir::{repair_marks, replicas},
        error::interrupted,
        log_store::writer::WriterJob,
        replica::{
            handle::Shard, open::Pipeline, recovery::RecoveredShard, resources::NodeResources,
        },
        shard::SYSTEM,
    },
    raft::{Base, Membership},
    types::ShardId,
};

impl Sharding {
    /// Starts this node's replica of a data shard, unless it runs. `founders` is the first membership of the group; it is empty
    /// for a replica that joins later. A replica that was removed here does not found its group again: it has no entries, and
    /// does not vote until a leader has restored them.
    pub(super) async fn open_replica(
        self: &Arc<Self>,
        shard: ShardId,
        founders: Membership,
    ) -> Result<(), RequestError> {
        let (node, _turn) = (&self.node, self.change_turn.acquire().await);
        if self.replica(shard).is_some() {
            return Ok(());
        }
        let disk = &node.disk;
        if replicas::has_left(disk, shard)
            .await
            .map_err(failed(shard))?
        {
            discard(node, shard).await?;
            replicas::unmark(disk, shard).await.map_err(failed(shard))?;
        }
        let base = Base {
            membership: founders,
            ..Base::default()
        };
        self.run_replica(shard, base).await.map_err(failed(shard))
    }

    /// Starts a replica whose log has no entries after `base`, and whose state machine is there.
    pub(super) async fn run_replica(
        self: &Arc<Self>,
        shard: ShardId,
        base: Base,
    ) -> Result<(), FailureReason> {
        let created = self
            .node
            .ask_writer(|done| WriterJob::Create(shard, base, done));
        let restored = created.await.map_err(FailureReason::of)?;
        let recovered = RecoveredShard::create(&self.node, shard, restored).await;
        self.node.findings.forget(shard);
        let launched = self.launch(recovered.map_err(FailureReason::of)?).await;
        launched.map_err(FailureReason::of)?;
        tracing::info!("{shard}: started a replica");
        Ok(())
    }

    /// Starts a recovered replica beside the running ones.
    async fn launch(self: &Arc<Self>, recovered: RecoveredShard) -> Result<(), RequestError> {
        let log = self.node.writer.upgrade().ok_or_else(interrupted)?;
        let pipeline = self.assemble(recovered, log.clone());
        let pipeline = pipeline.ok_or_else(interrupted)?;
        let attached = log.send(WriterJob::Attach(pipeline.writer_link())).await;
        attached.map_err(|_| interrupted())?;
        self.start(pipeline);
        Ok(())
    }

    /// Creates the stages of a recovered replica; `None` once the node has stopped.
    pub(crate) fn assemble(
        &self,
        recovered: RecoveredShard,
        log: Sender<WriterJob>,
    ) -> Option<Pipeline> {
        let relay = self.relay()?;
        let transport = match recovered.shard {
            SYSTEM => relay.direct.clone(),
            _ => relay,
        };
        Some(Pipeline::new(&self.node, recovered, log, transport))
    }

    /// Starts a replica that the log writer knows, unless the node has stopped.
    pub(crate) fn start(self: &Arc<Self>, pipeline: Pipeline) {
        let (sharding, handle) = (self.clone(), pipeline.handle.clone());
        let (replica, is_system) = (Arc::downgrade(&handle), handle.id == SYSTEM);
        let restart = move |reason| {
            if is_system && sharding.data.read().is_empty() {
                // The node is nothing but this replica.
                sharding.node.failure.restart(reason);
            } else if let Some(tasks) = sharding.tasks.lock().as_mut() {
                tasks.common.spawn(sharding.clone().repair(replica, reason));
            }
        };
        if let Some(tasks) = self.tasks.lock().as_mut() {
            tasks.replicas.insert(handle.id, pipeline.start(restart));
            if !is_system {
                self.data.write().insert(handle.id, handle);
            }
        }
    }

    /// Starts a marked replica again, with an empty state. Its old handle stays until then, so that it never counts as missing.
    async fn repair(self: Arc<Self>, replica: Weak<Shard>, reason: FailureReason) {
        let (node, _turn) = (&self.node, self.change_turn.acquire().await);
        // It may have been removed meanwhile.
        let is_present =
            |old: &Arc<Shard>| self.replica(old.id).is_some_and(|it| Arc::ptr_eq(&it, old));
        let Some(replica) = replica.upgrade().filter(is_present) else {
            return;
        };
        tracing::error!("{reason}; this replica starts again");
        if let Some(observer) = &node.observer {
            observer.repairs_replica(replica.id, &reason);
        }
        replica.has_caught_up.store(false, Ordering::Release);
        self.stop_replica(replica.id).await;
        // The data shards may share a history that the system group has lost.
        let is_in_doubt = |shard: &&ShardId| [**shard, SYSTEM].contains(&replica.id);
        for shard in self.data.read().keys().filter(is_in_doubt) {
            node.findings.unmatched.set(*shard, true);
        }
        if let Some(recovered) = RecoveredShard::reopen(node, replica.id).await
            && self.launch(recovered).await.is_ok()
        {
            rare::probe(match replica.id {
                SYSTEM => "shard 0 was repaired while the data shards ran",
                _ => "a data shard was repaired while its node ran",
            });
            if let Ok(true) = repair_marks::is_unreported(&node.disk).await {
                node.findings.loss.notify_one();
            }
        } else {
            // The start salvages the log, or names the obstacle.
            node.failure.restart(reason);
        }
    }

    /// Ends the tasks of a replica. Afterwards it sends no message, and uses no file.
    async fn stop_replica(&self, shard: ShardId) {
        self.system().reader.detach_shard(shard);
        let running = (self.tasks.lock().as_mut()).and_then(|it| it.replicas.remove(&shard));
        if let Some(running) = running {
            running.stop().await;
        }
        self.node.findings.forget(shard);
    }

    /// Stops this node's replica of a data shard, if there is one, and removes its data. Its term and vote stay. The node
    /// remains a member of the cluster. The outcome of the replica's requests in progress is unknown.
    pub(super) async fn remove_replica(&self, shard: ShardId) -> Result<(), RequestError> {
        let (node, _turn) = (&self.node, self.change_turn.acquire().await);
        let disk = &node.disk;
        if let Some(observer) = &node.observer {
            observer.removes_replica(shard);
        }
        // First: a replica that has stopped can continue only after a restart of the node, which reads its log.
        replicas::mark(disk, shard).await.map_err(failed(shard))?;
        if self.data.write().remove(&shard).is_some() {
            self.stop_replica(shard).await;
            tracing::info!("{shard}: stopped the replica; removing its data");
        }
        self.half_removed.lock().insert(shard);
        discard(node, shard).await?;
        self.half_removed.lock().remove(&shard);
        Ok(())
    }
}

/// Discards the entries and the files of a marked replica that does not run.
pub(super) async fn discard(node: &NodeResources, shard: ShardId) -> Result<(), RequestError> {
    node.ask_writer(|done| WriterJob::Discard(shard, None, done))
        .await?;
    let removed = replicas::remove_state(&node.disk, shard).await;
    removed.map_err(failed(shard))
}

pub(super) fn failed<E: Display>(shard: ShardId) -> impl Fn(E) -> RequestError {
    move |error| RequestError::Unknown(format!("{shard}: {error}; repeat the request"))
}

#[cfg(test)]
mod tests;
