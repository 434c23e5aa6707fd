//! The threads that serve requests. A further one is used only while the earlier ones are nearly saturated.
//!
//! A request passes several tasks. Between two threads each step wakes a sleeping one, which costs more than the step itself.
//! Work stealing pays that at any load, and so would a fixed thread for each connection. Here all tasks begin on the first thread.
//!
//! The unit that moves is a *group*: a [`movable`] future, such as a connection, with all tasks that it spawns. A group keeps its
//! thread until `balance` assigns another one, and each of its tasks follows at its next poll. So does an accepted socket
//! (`socket`). Other sockets and timers stay with the thread that has created them, and wake their tasks from there (`wakes`).
//!
//! No result depends on a task's thread. A simulation, which has one, draws the order of tasks instead.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

mod accounting;
mod balance;
mod socket;
#[cfg(test)]
mod tests;
mod wakes;

use std::{
    cell::{Cell, RefCell},
    future::{pending, poll_fn},
    io,
    panic::resume_unwind,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use parking_lot::{Mutex, RecursiveRwLock};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

pub use self::{accounting::GroupKind, socket::MovableSocket};
use self::{
    balance::{Balancer, ThreadLoad},
    wakes::{CachedWaker, RemoteWakes},
};
use super::on_drop::OnDrop;

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

thread_local! {
    /// The number of this thread; `None` unless it serves requests.
    static THREAD: Cell<Option<usize>> = const { Cell::new(None) };
    /// The balancer of this thread; `None` unless it is one of several that serve requests.
    static BALANCER: RefCell<Option<Balancer>> = const { RefCell::new(None) };
    /// The group of the task that is being polled.
    static GROUP: RefCell<Option<Arc<MovableGroup>>> = const { RefCell::new(None) };
}

/// The threads of a process, by their numbers.
type ServingThreads = Arc<[ServingThread]>;

/// One of them. It writes here at every poll, so no other one shares its cache lines.
#[derive(Default)]
#[repr(align(128))]
struct ServingThread {
    /// A thread starts with its first group, and never ends. `None` if that has failed.
    runtime: OnceLock<Option<Handle>>,
    load: ThreadLoad,
    /// True once the first runtime shuts down, whose timers would then panic in the tasks of other threads. The thread holds
    /// this lock during a poll.
    is_closed: RecursiveRwLock<bool>,
    wakes: RemoteWakes,
}

/// Tasks that move together.
struct MovableGroup {
    kind: GroupKind,
    threads: ServingThreads,
    /// The number of its thread.
    thread: AtomicUsize,
    /// The last interval of that thread in which it was active.
    interval: AtomicU64,
}

/// Creates a runtime for the calling thread, whose [`movable`] futures may spread over so many threads in all.
pub fn serving_runtime(count: usize) -> io::Result<Runtime> {
    let runtime = single_runtime()?;
    THREAD.set(Some(0));
    if count > 1 {
        let threads: ServingThreads = (0..count).map(|_| ServingThread::default()).collect();
        (threads[0].runtime).get_or_init(|| Some(runtime.handle().clone()));
        BALANCER.set(Some(Balancer::new(threads.clone(), 0)));
        let all = threads.clone();
        let closing = OnDrop(move || all.iter().for_each(|it| *it.is_closed.write() = true));
        runtime.spawn(async move {
            let _closing = closing;
            threads[0].wakes.deliver().await;
        });
    }
    Ok(runtime)
}

/// Returns true if the calling thread serves the requests of a server.
pub(super) fn is_serving() -> bool {
    THREAD.get().is_some()
}

/// Creates a runtime that has only the calling thread.
pub fn single_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Lets a future, and the tasks that it spawns, move to another thread together.
pub fn movable<T: Send + 'static>(
    kind: GroupKind,
    future: impl Future<Output = T> + Send + 'static,
) -> BoxedFuture<T> {
    let group = BALANCER.with_borrow(|balancer| Some(balancer.as_ref()?.new_group(kind)));
    join(group, Box::pin(future))
}

/// Adds the future of a new task to the group of the running one, if that has one.
pub(super) fn in_current_group<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> BoxedFuture<T> {
    join(GROUP.with_borrow(Clone::clone), Box::pin(future))
}

fn join<T: Send + 'static>(
    group: Option<Arc<MovableGroup>>,
    future: BoxedFuture<T>,
) -> BoxedFuture<T> {
    match group {
        Some(group) => Box::pin(group.run(future)),
        None => future,
    }
}

/// Returns the runtime of a thread, which is started if need be.
fn runtime_of(threads: &ServingThreads, thread: usize) -> Option<&Handle> {
    let start = || {
        start_thread(threads.clone(), thread)
            .inspect_err(|error| tracing::warn!("cannot start a thread: {error}"))
            .ok()
    };
    threads[thread].runtime.get_or_init(start).as_ref()
}

fn start_thread(threads: ServingThreads, thread: usize) -> io::Result<Handle> {
    // The thread creates its runtime, because a failure must not drop one within another.
    let (started, handle) = std::sync::mpsc::sync_channel(1);
    let serve = move || match single_runtime() {
        Ok(runtime) => {
            THREAD.set(Some(thread));
            BALANCER.set(Some(Balancer::new(threads.clone(), thread)));
            let _ = started.send(Ok(runtime.handle().clone()));
            runtime.block_on(threads[thread].wakes.deliver());
        }
        Err(error) => _ = started.send(Err(error)),
    };
    std::thread::Builder::new()
        .name(format!("serving-{thread}"))
        .spawn(serve)?;
    handle.recv().map_err(io::Error::other)?
}

impl MovableGroup {
    /// Runs a future on the thread of this group, wherever that is.
    async fn run<T: Send + 'static>(self: Arc<Self>, mut future: BoxedFuture<T>) -> T {
        // A background task stays where it is.
        if BALANCER.with_borrow(Option::is_none) {
            return future.await;
        }
        let mut waker = CachedWaker::default();
        match poll_fn(|cx| self.poll_here(&mut future, &mut waker, cx)).await {
            Some(output) => output,
            None => Box::pin(self.run_elsewhere(future)).await,
        }
    }

    /// Continues a future in one task after the other, each on the thread that the group has then.
    async fn run_elsewhere<T: Send + 'static>(self: Arc<Self>, future: BoxedFuture<T>) -> T {
        let future = Arc::new(Mutex::new(Some(future)));
        // Whoever has awaited the end of a cancelled task relies on its future being gone.
        let _cancel = OnDrop(|| drop(future.lock().take()));
        let mut task = JoinSet::new();
        loop {
            let group = self.clone();
            let (future, mut waker) = (future.clone(), CachedWaker::default());
            let stay = poll_fn(move |cx| match &mut *future.lock() {
                Some(future) => group.poll_here(future, &mut waker, cx),
                None => Poll::Ready(None),
            });
            let runtime = runtime_of(&self.threads, self.thread.load(Relaxed));
            task.spawn_on(stay, runtime.expect("a group moves to a running thread"));
            match task.join_next().await {
                Some(Ok(Some(output))) => return output,
                Some(Ok(None)) => {}
                Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
                // The process is ending.
                _ => pending().await,
            }
        }
    }

    /// Polls a future of this group. It is ready with `None` if the group has left this thread.
    fn poll_here<T>(
        self: &Arc<Self>,
        future: &mut BoxedFuture<T>,
        waker: &mut CachedWaker,
        cx: &mut Context<'_>,
    ) -> Poll<Option<T>> {
        let is_closed = self.threads[self.thread.load(Relaxed)].is_closed.read();
        if *is_closed {
            return Poll::Pending;
        }
        let stays = |balancer: &mut Balancer| balancer.keeps(self);
        if !BALANCER.with_borrow_mut(|balancer| balancer.as_mut().is_some_and(stays)) {
            return Poll::Ready(None);
        }
        let mut outer = GROUP.replace(Some(self.clone()));
        let _restore = OnDrop(|| GROUP.set(outer.take()));
        let cx = &mut Context::from_waker(waker.of(self, cx.waker()));
        self.kind.account(|| future.as_mut().poll(cx)).map(Some)
    }
}
