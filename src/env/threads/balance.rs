//! The assignment of groups to threads. Each thread measures its own load, and decides which of its groups leave.
//!
//! The load is CPU time, not the time in which the thread had work. A thread that waits for a core gains nothing from another one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{GroupKind, MovableGroup, ServingThreads, accounting::thread_cpu_time, runtime_of};

/// The time over which a load is measured.
const INTERVAL: Duration = Duration::from_millis(50);

/// The load from which on groups leave a thread, as a share of a core.
const SATURATED: f64 = 0.75;

/// The least amount by which the load of their next thread is lower.
const RELIEF: f64 = 0.3;

/// The load up to which two threads are merged.
const MERGED_MAX: f64 = 0.5;

/// One of so many active groups leaves a saturated thread in an interval.
const LEAVING_DIVISOR: usize = 4;

/// The last load of a thread, and the time of its measurement.
#[derive(Default)]
pub(super) struct ThreadLoad(Mutex<Option<(f64, Instant)>>);

/// The groups that leave a thread in an interval.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GroupMoves {
    pub to: usize,
    pub count: usize,
}

/// The state of one thread.
pub(super) struct Balancer {
    threads: ServingThreads,
    thread: usize,
    /// The number of the present interval, its start, and the thread's CPU time then.
    interval: u64,
    began: Instant,
    began_cpu: Duration,
    /// The number of groups that have been polled in it.
    active: usize,
    moves: Option<GroupMoves>,
}

impl ThreadLoad {
    /// Returns the load. An idle thread measures nothing, so an old one counts as none.
    fn at(&self, now: Instant) -> f64 {
        let recent = (*self.0.lock()).filter(|(_, measured)| now - *measured < 4 * INTERVAL);
        recent.map_or(0.0, |(load, _)| load)
    }
}

impl Balancer {
    /// Creates the state of the calling thread, which has this number.
    pub fn new(threads: ServingThreads, thread: usize) -> Balancer {
        Balancer {
            threads,
            thread,
            interval: 1,
            began: Instant::now(),
            began_cpu: thread_cpu_time(),
            active: 0,
            moves: None,
        }
    }

    /// Creates a group on this thread.
    pub fn new_group(&self, kind: GroupKind) -> Arc<MovableGroup> {
        Arc::new(MovableGroup {
            kind,
            threads: self.threads.clone(),
            thread: AtomicUsize::new(self.thread),
            interval: AtomicU64::new(0),
        })
    }

    /// Counts a poll of a group. Returns false if it belongs to another thread, from now on or already.
    pub fn keeps(&mut self, group: &MovableGroup) -> bool {
        if group.thread.load(Relaxed) != self.thread {
            return false;
        }
        let now = Instant::now();
        if now - self.began >= INTERVAL {
            self.begin_interval(now);
        }
        if let Some(moves) = self.moves.as_mut().filter(|moves| moves.count > 0) {
            moves.count -= 1;
            group.thread.store(moves.to, Relaxed);
            return false;
        }
        self.active += usize::from(group.interval.swap(self.interval, Relaxed) != self.interval);
        true
    }

    fn begin_interval(&mut self, now: Instant) {
        let cpu = thread_cpu_time();
        let load = cpu
            .saturating_sub(self.began_cpu)
            .div_duration_f64(now - self.began);
        *self.threads[self.thread].load.0.lock() = Some((load, now));
        let loads = Vec::from_iter(self.threads.iter().map(|it| it.load.at(now)));
        let moves = plan_moves(&loads, self.thread, self.active);
        self.moves = moves.filter(|moves| runtime_of(&self.threads, moves.to).is_some());
        self.interval += 1;
        self.began = now;
        self.began_cpu = cpu;
        self.active = 0;
    }
}

/// Decides which of the `active` groups of a thread leave it. They go to the first thread that has room, so that few are in use.
pub(super) fn plan_moves(loads: &[f64], thread: usize, active: usize) -> Option<GroupMoves> {
    let own = loads[thread];
    if own < SATURATED {
        let to = loads[..thread]
            .iter()
            .position(|load| own + load <= MERGED_MAX)?;
        return Some(GroupMoves { to, count: active });
    }
    let to = loads.iter().position(|load| load + RELIEF <= own)?;
    let count = active.div_ceil(LEAVING_DIVISOR);
    // A single group would saturate any thread.
    (active > 1).then_some(GroupMoves { to, count })
}
