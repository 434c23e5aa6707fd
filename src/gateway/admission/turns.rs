//! The turns of clients on a thread that also runs Raft.
//!
//! Each poll of a client's task is timed. Once they have kept the thread for a *burst*, further ones wait until all other tasks have
//! run. Each such *pass* then grants one *slice*. Nobody sleeps: on an idle node the passes follow each other at once.
//!
//! The [classes](TurnClass) that have waiters get equal parts of a slice. Within a class users take turns, and so do the connections of
//! a user. A connection that takes less than its part saves a few turns, so that a calm client's request does not queue anew for
//! each of its polls.
//!
//! Those turns are counted, not timed. The polls of a calm client take longest: its caches are cold, and waking it can cost the thread
//! its core.
//!
//! One of the waiters, the *opener*, yields and then opens the next pass. A task for that could move to another thread.

use std::{
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    task::{Context, Poll, Waker},
    time::Duration,
};

use parking_lot::Mutex;

use super::fair_queue::{FairQueue, FairShare, QueueKind, WaiterPlace};
use crate::env::{
    rare,
    task::{Instant, yield_now},
};

/// The time that clients get in a pass, in nanoseconds.
const SLICE_NS: usize = 1_000_000;

/// The least time that a poll counts, in nanoseconds. So turns also occur in the simulation, where work takes no time.
const POLL_NS_MIN: usize = 2_000;

/// The number of slices that clients may take before the first of them waits. Turns would divide a burst of writes into
/// several batches of Raft.
const BURST_SLICES: i64 = 2;

/// The most slices that a class makes up for after a long poll.
const DEBT_SLICES_MAX: usize = 4;

/// The number of polls over which their mean time is taken.
const MEAN_POLLS: i64 = 8;

/// The cost of a poll in a queue.
const POLL_COST: usize = 16;

/// The cost of a poll of a request's own task. The polls of its connection have read it, and will answer it.
const REQUEST_POLL_COST: usize = POLL_COST / 4;

/// The cost that a connection can save.
const SAVED_COST: usize = 16 * POLL_COST;

/// The number of threads that have turns of their own. Further ones share them.
const THREADS_MAX: usize = 64;

/// The kinds of connections that share a slice, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnClass {
    /// It has only sent probes, renewals and requests of administrators.
    Urgent,
    /// Its last request was small.
    Small,
    /// It is in the middle of a read. That may hold the turn of a scan, for which other reads wait.
    Reading,
    /// Its last request or result was large.
    Large,
    /// No request has ended yet. Clients that arrive together may all ask for lists.
    New,
}

/// The queue of each class.
const QUEUES: [QueueKind; 5] = [
    QueueKind::UrgentTurns,
    QueueKind::SmallTurns,
    QueueKind::ReadingTurns,
    QueueKind::LargeTurns,
    QueueKind::NewTurns,
];

/// The turns of all threads of a node.
pub(super) struct Turns(Box<[Mutex<ThreadTurns>]>);

/// The place of a task among the turns. It stays valid from the first wait until the poll.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket {
    thread: usize,
    class: TurnClass,
    place: WaiterPlace,
}

/// The purpose of a poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollKind {
    /// The first of a request's own task. It comes before other connections read more, because its bytes are not charged until then.
    NewRequest,
    /// A later one.
    Request,
    /// One of a connection that was closed for its memory, which returns when its tasks have ended.
    Closing,
    /// Any other.
    Usual,
}

/// A task that asks for a turn.
pub(super) struct TurnRequest<'a> {
    pub share: &'a FairShare,
    pub class: TurnClass,
    pub kind: PollKind,
}

/// The right to one poll, which is [counted](Turns::count) afterwards.
pub(super) struct PollTurn {
    thread: usize,
    /// `None` if it needed no wait.
    class: Option<TurnClass>,
}

struct ThreadTurns {
    /// The time of the polls since the last pass, less that of the gaps between them, in nanoseconds.
    used_ns: i64,
    /// The end of the last poll.
    ended: Option<Instant>,
    classes: [ClassTurns; QUEUES.len()],
    /// The opener, and true if it has yielded. There is one as long as a task waits.
    opener: Option<(Ticket, bool)>,
}

struct ClassTurns {
    /// The waiters. One that has a ticket and is not here was granted its turn.
    queue: FairQueue<Waker>,
    /// The time that is left of its part of the slice, in nanoseconds.
    credit_ns: i64,
    /// The mean time of its polls, in nanoseconds.
    mean_ns: i64,
}

fn slice_ns() -> i64 {
    rare::bound("the slice of clients", SLICE_NS, POLL_NS_MIN) as i64
}

/// Returns the index of the calling thread's turns. They are all alike, so no result depends on it.
fn this_thread() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static INDEX: usize = THREADS.fetch_add(1, Relaxed) % THREADS_MAX);
    INDEX.with(|index| *index)
}

impl Default for Turns {
    fn default() -> Self {
        let class = |kind| ClassTurns {
            queue: FairQueue::new(kind),
            credit_ns: 0,
            mean_ns: POLL_NS_MIN as i64,
        };
        let thread = |_| {
            Mutex::new(ThreadTurns {
                used_ns: 0,
                ended: None,
                classes: QUEUES.map(class),
                opener: None,
            })
        };
        Turns((0..THREADS_MAX).map(thread).collect())
    }
}

impl Turns {
    /// Returns the number of waiters.
    pub fn waiting(&self) -> usize {
        let of_thread = |thread: &Mutex<ThreadTurns>| -> usize {
            thread.lock().classes.iter().map(|it| it.queue.len()).sum()
        };
        self.0.iter().map(of_thread).sum()
    }

    /// Waits for the turn of a task of a connection. A task that ends with a `ticket` must [return](Self::leave) it.
    pub fn poll_turn(
        &self,
        ticket: &mut Option<Ticket>,
        request: &TurnRequest<'_>,
        cx: &mut Context<'_>,
    ) -> Poll<PollTurn> {
        let thread = ticket.map_or_else(this_thread, |it| it.thread);
        let mut turns = self.0[thread].lock();
        let mut woken = Vec::new();
        let own = match *ticket {
            None if turns.opener.is_none() && turns.used_ns < BURST_SLICES * slice_ns() => {
                return Poll::Ready(PollTurn {
                    thread,
                    class: None,
                });
            }
            None => {
                rare::probe("a client waited for its turn");
                let place = turns.enqueue(request, cx.waker());
                Ticket {
                    thread,
                    class: request.class,
                    place,
                }
            }
            Some(own) => own,
        };
        if turns.opener == Some((own, true)) {
            turns.open_pass(&mut woken);
        }
        let is_due = turns.is_due(own, cx.waker());
        *ticket = (!is_due).then_some(own);
        let must_yield = !is_due && turns.opener.is_none_or(|(opener, _)| opener == own);
        if must_yield {
            turns.opener = Some((own, true));
        } else if turns.opener.is_some_and(|(opener, _)| opener == own) {
            woken.extend(turns.replace_opener(thread));
        }
        drop(turns);
        woken.into_iter().for_each(Waker::wake);
        if is_due {
            let class = Some(own.class);
            return Poll::Ready(PollTurn { thread, class });
        }
        if thread != this_thread() {
            // It has moved, and asks again where it is now.
            *ticket = None;
            self.leave(own);
            cx.waker().wake_by_ref();
        } else if must_yield {
            // The runtime wakes the task when it has polled the sockets.
            let _ = pin!(yield_now()).poll(cx);
        }
        Poll::Pending
    }

    /// Counts the time of a poll.
    pub fn count(&self, turn: PollTurn, began: Instant, time: Duration) {
        let ns = (time.as_nanos() as i64).max(POLL_NS_MIN as i64);
        let mut turns = self.0[turn.thread].lock();
        let gap = began - turns.ended.replace(began + time).unwrap_or(began);
        turns.used_ns = (turns.used_ns - gap.as_nanos() as i64).max(0) + ns;
        if let Some(class) = turn.class {
            let class = &mut turns.classes[class as usize];
            let slices = rare::bound("the debt of a class", DEBT_SLICES_MAX, 1) as i64;
            class.credit_ns = (class.credit_ns - ns).max(-slices * slice_ns());
            class.mean_ns += (ns - class.mean_ns) / MEAN_POLLS;
        }
    }

    /// Takes back the ticket of a task that ends.
    pub fn leave(&self, ticket: Ticket) {
        let mut turns = self.0[ticket.thread].lock();
        let _own = turns.queue(ticket).remove(ticket.place);
        let is_opener = turns.opener.is_some_and(|(opener, _)| opener == ticket);
        let next = is_opener.then(|| turns.replace_opener(ticket.thread));
        drop(turns);
        next.into_iter().flatten().for_each(Waker::wake);
    }
}

impl ThreadTurns {
    fn queue(&mut self, ticket: Ticket) -> &mut FairQueue<Waker> {
        &mut self.classes[ticket.class as usize].queue
    }

    fn enqueue(&mut self, request: &TurnRequest<'_>, waker: &Waker) -> WaiterPlace {
        let (cost, debt_max) = match request.kind {
            PollKind::NewRequest => (REQUEST_POLL_COST, Some(2 * POLL_COST)),
            PollKind::Request => (REQUEST_POLL_COST, None),
            PollKind::Closing => (0, Some(usize::MAX)),
            PollKind::Usual => (POLL_COST, None),
        };
        let queue = &mut self.classes[request.class as usize].queue;
        let mut place = queue.place_with_credit(request.share, cost, SAVED_COST);
        if let Some(debt) = debt_max {
            queue.prefer(&mut place, request.share, debt);
        }
        queue.insert(place, waker.clone());
        place
    }

    /// Divides a slice among the classes with waiters, and grants as many turns as are expected to fill it.
    fn open_pass(&mut self, granted: &mut Vec<Waker>) {
        self.used_ns = 0;
        let waiting = self.classes.iter().filter(|it| !it.queue.is_empty());
        let part_ns = (slice_ns() / waiting.count().max(1) as i64).max(1);
        for class in &mut self.classes {
            class.credit_ns = class.credit_ns.min(0) + part_ns;
            let mut left_ns = class.credit_ns;
            while let Some(waiter) = class.queue.pop_if(|_| left_ns > 0) {
                left_ns -= class.mean_ns;
                granted.push(waiter);
            }
        }
    }

    /// Returns true if a task was granted its turn, and those before it have left time for it. Otherwise it waits on, in its place.
    fn is_due(&mut self, ticket: Ticket, waker: &Waker) -> bool {
        let class = &mut self.classes[ticket.class as usize];
        let is_due = class.credit_ns > 0 && !class.queue.contains(ticket.place);
        if !is_due {
            class.queue.insert(ticket.place, waker.clone());
        }
        is_due
    }

    /// Makes a waiter that stays long the opener, and returns its waker; `None` if nobody waits.
    fn replace_opener(&mut self, thread: usize) -> Option<Waker> {
        use TurnClass::{Large, New, Reading, Small, Urgent};
        let last = [New, Large, Small, Reading, Urgent]
            .into_iter()
            .find_map(|class| {
                let (place, waker) = self.classes[class as usize].queue.last()?;
                let ticket = Ticket {
                    thread,
                    class,
                    place,
                };
                Some((ticket, waker.clone()))
            });
        self.opener = last.as_ref().map(|(ticket, _)| (*ticket, false));
        last.map(|(_, waker)| waker)
    }
}
