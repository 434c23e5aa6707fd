//! The start and the removal of data shards' replicas, while the node and its other replicas run.
//!
//! Both last beyond a restart of the node (`data_dir/replicas`), and may be repeated. One of them is in progress at a time.

use std::fmt::Display;

use super::Sharding;
use crate::{
    env::task::{Sender, oneshot},
    node::{
        RequestError,
        data_dir::replicas,
        error::interrupted,
        log_store::writer::WriterJob,
        replica::{open::Pipeline, recovery::RecoveredShard, resources::NodeResources},
    },
    raft::{Base, Membership},
    types::ShardId,
};

impl Sharding {
    /// Starts this node's replica of a data shard, unless it runs. `founders` is the first membership of the group; it is empty
    /// for a replica that joins later. A replica that was removed here does not found its group again: it has no entries, and
    /// does not vote until a leader has restored them.
    pub(super) async fn open_replica(
        &self,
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
        self.run_replica(shard, base).await
    }

    /// Starts a replica whose log has no entries after `base`, and whose state machine is there.
    pub(super) async fn run_replica(&self, shard: ShardId, base: Base) -> Result<(), RequestError> {
        let restored = ask_writer(&self.node, |done| WriterJob::Create(shard, base, done)).await?;
        let recovered = RecoveredShard::create(&self.node, shard, restored).await;
        self.node.findings.forget(shard);
        let log = self.node.writer.upgrade().ok_or_else(interrupted)?;
        let pipeline = self.assemble(recovered.map_err(failed(shard))?, log.clone());
        let pipeline = pipeline.ok_or_else(interrupted)?;
        let attached = log.send(WriterJob::Attach(pipeline.writer_link())).await;
        attached.map_err(|_| interrupted())?;
        self.start(pipeline);
        tracing::info!("{shard}: started a replica");
        Ok(())
    }

    /// Creates the stages of a recovered replica; `None` once the node has stopped.
    pub(crate) fn assemble(
        &self,
        recovered: RecoveredShard,
        log: Sender<WriterJob>,
    ) -> Option<Pipeline> {
        Some(Pipeline::new(&self.node, recovered, log, self.relay()?))
    }

    /// Starts a replica that the log writer knows, unless the node has stopped.
    pub(crate) fn start(&self, pipeline: Pipeline) {
        if let Some(tasks) = self.tasks.lock().as_mut() {
            let handle = pipeline.handle.clone();
            tasks.replicas.insert(handle.id, pipeline.start());
            self.data.write().insert(handle.id, handle);
        }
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
        let handle = self.data.write().remove(&shard);
        self.system.reader.detach_shard(shard);
        let running = (self.tasks.lock().as_mut()).and_then(|it| it.replicas.remove(&shard));
        if let (Some(handle), Some(running)) = (handle, running) {
            running.stop(&handle.reader).await;
            node.findings.forget(shard);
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
    ask_writer(node, |done| WriterJob::Discard(shard, done)).await?;
    let removed = replicas::remove_state(&node.disk, shard).await;
    removed.map_err(failed(shard))
}

/// Has the log writer do a job, and returns its result.
pub(super) async fn ask_writer<T>(
    node: &NodeResources,
    job: impl FnOnce(oneshot::Sender<T>) -> WriterJob,
) -> Result<T, RequestError> {
    let (done, result) = oneshot::channel();
    let log = node.writer.upgrade().ok_or_else(interrupted)?;
    log.send(job(done)).await.map_err(|_| interrupted())?;
    result.await.map_err(|_| interrupted())
}

pub(super) fn failed<E: Display>(shard: ShardId) -> impl Fn(E) -> RequestError {
    move |error| RequestError::Unknown(format!("{shard}: {error}; repeat the request"))
}

#[cfg(test)]
mod tests;
