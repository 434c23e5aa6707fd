//! The CPU time of each kind of group. A group has one thread at a time, so the busiest one bounds a node on any number of cores.
//!
//! Reading a thread's CPU time is a system call. So only a sample of the polls is measured, and stands for the others.

use std::{
    cell::Cell,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};

/// One of so many polls is measured. It is prime, so that the sample does not fall in step with the polls of a request.
pub(super) const POLLS_PER_SAMPLE: u32 = 61;

/// The CPU time of each kind, in nanoseconds.
static CPU_NS: [AtomicU64; GroupKind::ALL.len()] = [const { AtomicU64::new(0) }; _];

thread_local! {
    /// The number of polls on this thread since the last sample.
    static POLLS: Cell<u32> = const { Cell::new(0) };
}

/// The work of a group of tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// Raft for one shard.
    ReplicaLoop,
    /// The state machine of one shard, and the dispatch of its events.
    Applier,
    /// The encoding of the log that all shards share, without the calls that wait for the disk.
    LogWriter,
    /// The requests of one client, or the messages from or to one peer.
    Connection,
}

impl GroupKind {
    /// All kinds.
    pub const ALL: [GroupKind; 4] = [
        Self::ReplicaLoop,
        Self::Applier,
        Self::LogWriter,
        Self::Connection,
    ];

    /// Returns its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            GroupKind::ReplicaLoop => "replica-loop",
            GroupKind::Applier => "applier",
            GroupKind::LogWriter => "log-writer",
            GroupKind::Connection => "connections",
        }
    }

    /// Returns an estimate of the CPU time of all such groups so far. A process with one serving thread has no groups.
    pub fn cpu_time(self) -> Duration {
        Duration::from_nanos(CPU_NS[self as usize].load(Relaxed))
    }

    /// Makes one poll of such a group, and accounts for it.
    pub(super) fn account<T>(self, poll: impl FnOnce() -> T) -> T {
        POLLS.set((POLLS.get() + 1) % POLLS_PER_SAMPLE);
        let before = (POLLS.get() == 0).then(|| [thread_cpu_time(), thread_cpu_time()]);
        let polled = poll();
        if let Some([first, second]) = before {
            // A reading takes as long as a short poll, and the other polls have none.
            let reading = second.saturating_sub(first);
            let used = thread_cpu_time().saturating_sub(second + reading) * POLLS_PER_SAMPLE;
            CPU_NS[self as usize].fetch_add(used.as_nanos() as u64, Relaxed);
        }
        polled
    }
}

/// Returns the CPU time of the calling thread.
pub(super) fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime)
        .try_into()
        .unwrap_or_default()
}
