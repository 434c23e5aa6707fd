//! The start and the removal of data shards' replicas, while the node and its other replicas run.
//!
//! Both last beyond a restart of the node (`data_dir/replicas`), and may be repeated. One of them is in progress at a time, in a
//! task of its own: a caller that stops waiting leaves nothing half done.

use std::{fmt::Display, sync::Arc};

use crate::{
    env::task::{oneshot, select},
    machine::SHARDS_MAX,
    node::{
        Node, RequestError,
        data_dir::replicas,
        log_store::writer::WriterJob,
        replica::{open::Pipeline, recovery::RecoveredShard},
        resources::NodeResources,
        shard::data_shards,
    },
    raft::{Base, Membership},
    types::ShardId,
};

/// A change of the replicas of a node.
enum ReplicaChange {
    /// The replica starts, with the founders of its group.
    Start(Membership),
    Remove,
}

#[doc(hidden)]
impl Node {
    /// Starts this node's replica of a data shard, unless it runs. `founders` is the first membership of the group; it is empty
    /// for a replica that joins later. A replica that was removed here does not found its group again: it has no entries, and
    /// does not vote until a leader has restored them.
    pub async fn start_replica(
        &self,
        shard: ShardId,
        founders: Membership,
    ) -> Result<(), RequestError> {
        self.change(shard, ReplicaChange::Start(founders)).await
    }

    /// Stops this node's replica of a data shard, if there is one, and removes its data. Its term and vote stay. The node
    /// remains a member of the cluster. The outcome of the replica's requests in progress is unknown.
    pub async fn remove_replica(&self, shard: ShardId) -> Result<(), RequestError> {
        self.change(shard, ReplicaChange::Remove).await
    }
}

impl Node {
    async fn change(&self, shard: ShardId, change: ReplicaChange) -> Result<(), RequestError> {
        if !data_shards().any(|id| id == shard) {
            let what = format!("{shard} is no data shard: their ids are 1 to {SHARDS_MAX}");
            return Err(RequestError::Invalid(what));
        }
        self.check_serving()?;
        let (done, result) = oneshot::channel();
        match self.inner.tasks.lock().as_mut() {
            Some(tasks) => {
                let resources = tasks.resources.clone();
                (tasks.common).spawn(self.clone().perform(resources, shard, change, done));
            }
            None => return Err(stopping()),
        }
        result.await.unwrap_or_else(|_| Err(interrupted()))
    }

    /// Waits for the turn of a change, for as long as its caller does, and then completes it in any case.
    async fn perform(
        self,
        node: Arc<NodeResources>,
        shard: ShardId,
        change: ReplicaChange,
        mut done: oneshot::Sender<Result<(), RequestError>>,
    ) {
        let _turn = select! {
            biased;
            () = done.closed() => return,
            turn = self.inner.change_turn.acquire() => turn,
        };
        let result = match change {
            ReplicaChange::Start(founders) => self.open_replica(&node, shard, founders).await,
            ReplicaChange::Remove => self.close_replica(&node, shard).await,
        };
        // The caller may have gone.
        let _ = done.send(result);
    }

    pub(super) async fn open_replica(
        &self,
        node: &NodeResources,
        shard: ShardId,
        founders: Membership,
    ) -> Result<(), RequestError> {
        if self.shard(shard).is_ok() {
            return Ok(());
        }
        let disk = &node.environment.disk;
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
        self.run_replica(node, shard, base).await
    }

    /// Starts a replica whose log has no entries after `base`, and whose state machine is there.
    pub(super) async fn run_replica(
        &self,
        node: &NodeResources,
        shard: ShardId,
        base: Base,
    ) -> Result<(), RequestError> {
        let restored = ask_writer(node, |done| WriterJob::Create(shard, base, done)).await?;
        let recovered = RecoveredShard::create(node, shard, restored).await;
        let log = node.writer.upgrade().ok_or_else(interrupted)?;
        let pipeline = Pipeline::new(node, recovered.map_err(failed(shard))?, log.clone());
        let attached = log.send(WriterJob::Attach(pipeline.writer_link())).await;
        attached.map_err(|_| interrupted())?;

        let mut tasks = self.inner.tasks.lock();
        let tasks = tasks.as_mut().ok_or_else(interrupted)?;
        let (handle, running) = pipeline.start();
        tasks.replicas.insert(shard, running);
        self.inner.data.write().insert(shard, Arc::new(handle));
        tracing::info!("{shard}: started a replica");
        Ok(())
    }

    async fn close_replica(
        &self,
        node: &NodeResources,
        shard: ShardId,
    ) -> Result<(), RequestError> {
        let disk = &node.environment.disk;
        if let Some(observer) = &node.environment.observer {
            observer.removes_replica(shard);
        }
        // First: a replica that has stopped can continue only after a restart of the node, which reads its log.
        replicas::mark(disk, shard).await.map_err(failed(shard))?;
        let handle = self.inner.data.write().remove(&shard);
        self.inner.system.reader.detach_shard(shard);
        let running = (self.inner.tasks.lock().as_mut()).and_then(|it| it.replicas.remove(&shard));
        if let (Some(handle), Some(running)) = (handle, running) {
            running.stop(&handle.reader).await;
            node.findings.forget(shard);
            tracing::info!("{shard}: stopped the replica; removing its data");
        }
        self.inner.half_removed.lock().insert(shard);
        discard(node, shard).await?;
        self.inner.half_removed.lock().remove(&shard);
        Ok(())
    }
}

/// Discards the entries and the files of a marked replica that does not run.
pub(super) async fn discard(node: &NodeResources, shard: ShardId) -> Result<(), RequestError> {
    ask_writer(node, |done| WriterJob::Discard(shard, done)).await?;
    let removed = replicas::remove_state(&node.environment.disk, shard).await;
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

pub(super) fn stopping() -> RequestError {
    RequestError::Unavailable("this node is stopping".into())
}

pub(super) fn interrupted() -> RequestError {
    RequestError::Unknown("this node is stopping".into())
}

pub(super) fn failed<E: Display>(shard: ShardId) -> impl Fn(E) -> RequestError {
    move |error| RequestError::Unknown(format!("{shard}: {error}; repeat the request"))
}

#[cfg(test)]
mod tests;
