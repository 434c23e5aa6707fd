//! The tasks of a connection, which run in its [turns](super::turns).

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use futures_util::future::Either;
use pin_project_lite::pin_project;

use super::{
    AdmittedRequest, ClientAccount, WorkClass,
    turns::{PollKind, Ticket, TurnClass, TurnRequest},
};
use crate::env::task::{now, spawn};

/// The number of requests that must end before a large one is forgotten: itself, and one more.
const LARGE_REQUESTS: u8 = 2;

/// The size of the largest small message or result, in bytes.
const SMALL_BYTES: usize = 16 << 10;

/// The recent work of a connection, which decides its class.
#[derive(Default)]
pub(super) struct RecentWork {
    /// True once a request has ended.
    is_known: AtomicBool,
    /// True once a request has begun that is not urgent.
    is_usual: AtomicBool,
    /// The number of requests that must end before it is small again.
    large: AtomicU8,
    /// The number of its reads in progress.
    reading: AtomicUsize,
}

impl RecentWork {
    /// Counts the beginning of a request.
    pub fn begin(&self, class: impl FnOnce() -> WorkClass) {
        if self.is_usual() {
            return;
        }
        let is_urgent = class() == WorkClass::Urgent;
        self.is_usual.store(!is_urgent, Relaxed);
        self.is_known.store(is_urgent, Relaxed);
    }

    /// Returns true once a request has begun that is not urgent.
    pub fn is_usual(&self) -> bool {
        self.is_usual.load(Relaxed)
    }

    /// Counts a message or a result of this size.
    pub fn count(&self, bytes: usize) {
        if bytes > SMALL_BYTES {
            self.large.store(LARGE_REQUESTS, Relaxed);
        }
    }

    /// Counts the end of a request.
    pub fn end(&self) {
        self.is_known.store(true, Relaxed);
        let _ = (self.large).try_update(Relaxed, Relaxed, |count| count.checked_sub(1));
    }

    /// Executes a read.
    pub async fn read<T>(&self, mut read: Pin<&mut impl Future<Output = T>>) -> T {
        /// Ends the count of a read.
        struct Reading<'a>(&'a AtomicUsize);

        impl Drop for Reading<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Relaxed);
            }
        }

        self.reading.fetch_add(1, Relaxed);
        let _reading = Reading(&self.reading);
        read.as_mut().await
    }

    fn class(&self) -> TurnClass {
        if self.reading.load(Relaxed) > 0 {
            TurnClass::Reading
        } else if self.large.load(Relaxed) > 0 {
            TurnClass::Large
        } else if !self.is_known.load(Relaxed) {
            TurnClass::New
        } else if self.is_usual() {
            TurnClass::Small
        } else {
            TurnClass::Urgent
        }
    }
}

pin_project! {
    /// The future of a task that runs in the turns of a connection.
    pub struct ClientTask<F> {
        // First, so that it leaves its queue before the work is dropped.
        waiter: TurnWaiter,
        #[pin]
        work: F,
    }
}

struct TurnWaiter {
    account: Arc<ClientAccount>,
    ticket: Option<Ticket>,
    /// The kind of its next poll.
    kind: PollKind,
}

impl ClientAccount {
    /// Has work run in its turns. The result must be polled whenever it is woken, and must not be part of other such work: all
    /// clients may be waiting for it.
    pub fn task<F: Future>(self: Arc<Self>, work: F) -> ClientTask<F> {
        let waiter = TurnWaiter {
            account: self,
            ticket: None,
            kind: PollKind::Usual,
        };
        ClientTask { waiter, work }
    }

    /// Does the same for a request that has just been read.
    pub fn request_task<F: Future>(self: Arc<Self>, work: F) -> ClientTask<F> {
        let mut task = self.task(work);
        task.waiter.kind = PollKind::NewRequest;
        task
    }
}

/// Starts a task that works for the client of the present request, in its turns.
pub fn spawn_for_client(work: impl Future<Output: Send> + Send + 'static) {
    spawn(match AdmittedRequest::current() {
        Some(request) => Either::Left(request.account().clone().task(work)),
        None => Either::Right(work),
    });
}

impl<F: Future> Future for ClientTask<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let TurnWaiter {
            account,
            ticket,
            kind,
        } = this.waiter;
        let request = TurnRequest {
            share: &account.share,
            class: account.work.class(),
            kind: if account.is_closing() {
                PollKind::Closing
            } else {
                *kind
            },
        };
        let turns = &account.admission.0.turns;
        let turn = ready!(turns.poll_turn(ticket, &request, cx));
        if *kind == PollKind::NewRequest {
            *kind = PollKind::Request;
        }
        let began = now();
        let polled = this.work.poll(cx);
        let time = now() - began;
        turns.count(turn, began, time);
        (account.counts.busy_ns).fetch_add(time.as_nanos() as u64, Relaxed);
        polled
    }
}

impl Drop for TurnWaiter {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.account.admission.0.turns.leave(ticket);
        }
    }
}
