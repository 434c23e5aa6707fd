//! The log writer: the stage that makes the logs durable, one task for all shards. Everything that was queued
//! during the last sync is the next batch, and shares one sync.
//!
//! If the disk is full the log writer waits for space (`reopen`). The replica then treats the disk as stalled: it
//! transfers its leadership, and the node acknowledges nothing.

use std::collections::BTreeMap;

use crate::{
    env::{
        rare,
        task::{Receiver, Sender},
    },
    node::{
        Event, Failure, LogStore, LogStoreError,
        log_store::reopen::LogReopener,
        replica::{inputs::StageCompletion, outbox::Outbox},
    },
    raft::{Base, Persist},
    types::ShardId,
};

/// A job for the log writer.
#[derive(Debug)]
pub(crate) enum WriterJob {
    /// Makes a batch durable, then notifies its replica.
    Persist(ShardId, Persist),
    /// Removes the entries up to this base.
    Compact(ShardId, Base),
}

/// The log writer. It owns the log store, whose file is the only one that is synced on the path of a write.
pub(crate) struct Writer {
    pub(crate) store: LogStore,
    pub(crate) jobs: Receiver<WriterJob>,
    /// The replicas to notify. Each has at most one batch in progress, so there is always room in its queue.
    pub(crate) shards: BTreeMap<ShardId, (Outbox, Sender<StageCompletion>)>,
    pub(crate) failure: Failure,
    pub(crate) reopener: LogReopener,
}

impl Writer {
    /// Runs until the replicas have ended or the disk fails. After a failed write or sync nothing is acknowledged
    /// any more, and the node fails, unless the disk was only full.
    pub(crate) async fn run(mut self) {
        while let Some(job) = self.jobs.recv().await {
            let mut batch = vec![job];
            while !rare::buggify("write a batch alone")
                && let Ok(job) = self.jobs.try_recv()
            {
                batch.push(job);
            }
            if let Err(error) = self.write(batch).await {
                self.failure
                    .report(format!("the log cannot be written: {error}"));
                return;
            }
        }
    }

    async fn write(&mut self, batch: Vec<WriterJob>) -> Result<(), LogStoreError> {
        let (mut written, mut cuts) = (Vec::new(), Vec::new());
        for job in batch {
            match job {
                WriterJob::Persist(shard, persist) => written.push((shard, persist)),
                WriterJob::Compact(shard, base) => cuts.push((shard, base)),
            }
        }
        if !written.is_empty() {
            self.persist(&written).await?;
        }
        for (shard, persist) in written {
            self.announce(shard, persist);
        }
        for (shard, base) in cuts {
            if let Err(error) = self.store.compact(shard, base).await {
                // The next truncation includes the others.
                return self.reopener.reopen(&mut self.store, error, 0, 0).await;
            }
        }
        Ok(())
    }

    /// Makes the batches durable, as soon as there is space for them.
    async fn persist(&mut self, written: &[(ShardId, Persist)]) -> Result<(), LogStoreError> {
        for attempts in 0.. {
            for (shard, persist) in written {
                self.store.append(*shard, persist);
            }
            let Err(error) = self.store.commit().await else {
                break;
            };
            let bytes = written.iter().map(|(_, persist)| bytes_of(persist)).sum();
            let store = &mut self.store;
            self.reopener.reopen(store, error, attempts, bytes).await?;
        }
        Ok(())
    }

    fn announce(&self, shard: ShardId, persist: Persist) {
        let (outbox, done) = &self.shards[&shard];
        let Persist {
            ticket,
            hard_state,
            reset,
            entries,
            damaged: _,
        } = persist;
        outbox.observe(Event::Persisted {
            hard_state,
            reset: reset.map(|base| base.at),
            entries: &entries,
        });
        // A closed channel means that the node is stopping.
        let _ = done.try_send(StageCompletion::Persisted { ticket });
    }
}

/// Returns the size of a batch's commands in bytes.
fn bytes_of(persist: &Persist) -> u64 {
    let commands = persist.entries.iter().map(|entry| entry.payload.data());
    commands.map(|data| data.len() as u64).sum()
}
