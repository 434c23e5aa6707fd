//! Group commit: the writes of one record, from the queue to their common outcome.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use super::{batch::Writes, error::Result, log::StoreLog, options::SyncMode, queue::WriteQueue};
use crate::env::task::Notify;

/// The size at which a group accepts no further writes, in bytes. They wait for the next one.
const GROUP_BYTES_MAX: usize = 4 << 20;

/// The group that is queueing.
#[derive(Default)]
pub(super) struct PendingGroup {
    /// The writes, encoded.
    pub(super) bytes: Vec<u8>,
    /// The number of writes.
    pub(super) writes: u64,
    /// The number of tasks that made them.
    pub(super) writers: u64,
    /// True if the memtable must be frozen before these writes.
    pub(super) wants_freeze: bool,
    /// True if the log must be synced after these writes, whatever the mode.
    pub(super) wants_sync: bool,
    /// True if a proof is to follow that sync, because the store is being closed.
    pub(super) wants_proof: bool,
    /// The tasks that wait for the outcome.
    pub(super) group: Arc<WriteGroup>,
}

/// The tasks of one group, which wait for their common outcome.
#[derive(Default)]
pub(super) struct WriteGroup {
    /// The outcome; empty until it is known.
    pub(super) outcome: OnceLock<Result<()>>,
    /// Signals the outcome to all, or to one of them that there is no leader.
    pub(super) changed: Notify,
}

/// A commit in progress. It survives its leader.
pub(super) struct InFlight {
    /// The group that is being committed.
    pub(super) group: Arc<WriteGroup>,
    work: Pin<Box<dyn Future<Output = Done> + Send>>,
}

/// The result of a commit.
pub(super) struct Done {
    /// The log, for the next leader.
    pub(super) log: Box<StoreLog>,
    /// The buffer of the writes, for reuse.
    pub(super) buffer: Vec<u8>,
    /// The outcome of the writes.
    pub(super) result: Result<()>,
}

/// The leader of a group: a future that ends when the group is in the log and in memory. If it is
/// dropped before, the next leader continues its commit.
pub(super) struct Lead<'a> {
    queue: &'a WriteQueue,
    stage: Stage,
}

/// The stage of a leader.
pub(super) enum Stage {
    /// It holds the log, and yields once before it takes the queue. Tasks whose writes have just
    /// finished are about to bring the next ones, and would otherwise miss this sync.
    Gather(Box<StoreLog>),
    /// It holds the log, and takes the queue.
    Take(Box<StoreLog>),
    /// The group is being committed.
    Work(InFlight),
    /// The commit is finished.
    Over,
}

impl PendingGroup {
    /// An empty group with a buffer to reuse.
    pub(super) fn with(bytes: Vec<u8>) -> Self {
        PendingGroup {
            bytes,
            ..PendingGroup::default()
        }
    }

    /// True if there is nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        self.writes == 0 && !self.wants_freeze && !self.wants_sync
    }

    /// True if these writes may join the group.
    pub(super) fn has_room(&self, writes: &Writes<'_>, sync: SyncMode) -> bool {
        let fits = self.bytes.len() + writes.bytes() <= GROUP_BYTES_MAX;
        self.writes == 0 || (sync != SyncMode::EachWrite && fits)
    }

    /// Adds writes.
    pub(super) fn add(&mut self, writes: &Writes<'_>) {
        writes.put(&mut self.bytes);
        self.writes += writes.count();
        self.writers += 1;
    }

    /// Starts the commit.
    pub(super) fn begin(self, mut log: Box<StoreLog>) -> InFlight {
        let group = Arc::clone(&self.group);
        let work = async move {
            let result = log.commit(&self).await;
            let mut buffer = self.bytes;
            buffer.clear();
            buffer.shrink_to(GROUP_BYTES_MAX);
            Done {
                log,
                buffer,
                result,
            }
        };
        InFlight {
            group,
            work: Box::pin(work),
        }
    }
}

impl WriteGroup {
    /// Publishes the outcome to all tasks of the group.
    pub(super) fn end(&self, outcome: Result<()>) {
        // A group that was refused has its outcome already.
        let _ = self.outcome.set(outcome);
        self.changed.notify_waiters();
    }
}

impl<'a> Lead<'a> {
    /// A leader at this stage.
    pub(super) fn new(queue: &'a WriteQueue, stage: Stage) -> Self {
        Lead { queue, stage }
    }
}

impl Future for Lead<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        loop {
            match std::mem::replace(&mut self.stage, Stage::Over) {
                Stage::Gather(log) => {
                    self.stage = Stage::Take(log);
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Stage::Take(log) => self.stage = Stage::Work(self.queue.take(log)),
                Stage::Work(begun) => {
                    self.stage = Stage::Work(begun);
                    return self.work(context);
                }
                Stage::Over => panic!("a finished leader is polled"),
            }
        }
    }
}

impl Lead<'_> {
    fn work(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Stage::Work(begun) = &mut self.stage else {
            unreachable!("only called during a commit")
        };
        let done = ready!(begun.work.as_mut().poll(context));
        let group = Arc::clone(&begun.group);
        self.stage = Stage::Over;
        self.queue.finish(&group, done);
        Poll::Ready(())
    }
}

impl Drop for Lead<'_> {
    fn drop(&mut self) {
        match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Work(begun) if std::thread::panicking() => self.queue.panicked(&begun.group),
            Stage::Work(begun) => self.queue.abandon(begun),
            Stage::Gather(log) | Stage::Take(log) => self.queue.put_back(log),
            Stage::Over => {}
        }
    }
}
