//! The threads that serve requests. A further one is used only while the earlier ones are nearly saturated.
//!
//! A request passes several tasks. Between two threads each step wakes a sleeping one, which costs more than the step itself.
//! Work stealing pays that at any load, and so would a fixed thread for each connection. Here all tasks begin on the first thread.
//!
//! The unit that moves is a *group*: a [`movable`] future, such as a connection, with all tasks that it spawns. A group keeps its
//! thread until `balance` assigns another one, and each of its tasks follows at its next poll. Sockets and timers stay with the
//! thread that has created them, and wake their tasks from there.
//!
//! No result depends on a task's thread. A simulation, which has one, draws the order of tasks instead.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

mod accounting;
mod balance;
#[cfg(test)]
mod tests;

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

pub use self::accounting::GroupKind;
use self::balance::{Balancer, ThreadLoad};
use super::on_drop::OnDrop;

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

thread_local! {
    static IS_SERVING: Cell<bool> = const { Cell::new(false) };
    /// The balancer of this thread; `None` unless it is one of several that serve requests.
    static BALANCER: RefCell<Option<Balancer>> = const { RefCell::new(None) };
    /// The group of the task that is being polled.
    static GROUP: RefCell<Option<Arc<MovableGroup>>> = const { RefCell::new(None) };
}

/// The threads of a process, by their numbers.
struct ServingThreads {
    /// A thread starts with its first group, and never ends. `None` if that has failed.
    runtimes: Vec<OnceLock<Option<Handle>>>,
    loads: Vec<ThreadLoad>,
    /// True once the first runtime shuts down, whose timers would then panic in the tasks of other threads. Each thread holds
    /// its own lock during a poll.
    is_closed: Vec<RecursiveRwLock<bool>>,
}

/// Tasks that move together.
struct MovableGroup {
    kind: GroupKind,
    threads: Arc<ServingThreads>,
    /// The number of its thread.
    thread: AtomicUsize,
    /// The last interval of that thread in which it was active.
    interval: AtomicU64,
}

/// Creates a runtime for the calling thread, whose [`movable`] futures may spread over so many threads in all.
pub fn serving_runtime(count: usize) -> io::Result<Runtime> {
    let runtime = single_runtime()?;
    IS_SERVING.set(true);
    if count > 1 {
        let threads = Arc::new(ServingThreads {
            runtimes: vec![OnceLock::new(); count],
            loads: (0..count).map(|_| ThreadLoad::default()).collect(),
            is_closed: (0..count).map(|_| RecursiveRwLock::new(false)).collect(),
        });
        threads.runtimes[0].get_or_init(|| Some(runtime.handle().clone()));
        BALANCER.set(Some(Balancer::new(threads.clone(), 0)));
        let closing = OnDrop(move || threads.is_closed.iter().for_each(|it| *it.write() = true));
        runtime.spawn(async move {
            let _closing = closing;
            pending::<()>().await;
        });
    }
    Ok(runtime)
}

/// Returns true if the calling thread serves the requests of a server.
pub(super) fn is_serving() -> bool {
    IS_SERVING.get()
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

impl ServingThreads {
    /// Returns the runtime of a thread, which is started if need be.
    fn runtime(self: &Arc<Self>, thread: usize) -> Option<&Handle> {
        let start = || {
            let started = self.clone().start(thread);
            started
                .inspect_err(|error| tracing::warn!("cannot start a thread: {error}"))
                .ok()
        };
        self.runtimes[thread].get_or_init(start).as_ref()
    }

    fn start(self: Arc<Self>, thread: usize) -> io::Result<Handle> {
        // The thread creates its runtime, because a failure must not drop one within another.
        let (started, handle) = std::sync::mpsc::sync_channel(1);
        let serve = move || match single_runtime() {
            Ok(runtime) => {
                IS_SERVING.set(true);
                BALANCER.set(Some(Balancer::new(self, thread)));
                let _ = started.send(Ok(runtime.handle().clone()));
                runtime.block_on(pending::<()>());
            }
            Err(error) => _ = started.send(Err(error)),
        };
        std::thread::Builder::new()
            .name(format!("serving-{thread}"))
            .spawn(serve)?;
        handle.recv().map_err(io::Error::other)?
    }
}

impl MovableGroup {
    /// Runs a future on the thread of this group, wherever that is.
    async fn run<T: Send + 'static>(self: Arc<Self>, mut future: BoxedFuture<T>) -> T {
        // A background task stays where it is.
        if BALANCER.with_borrow(Option::is_none) {
            return future.await;
        }
        match poll_fn(|cx| self.poll_here(&mut future, cx)).await {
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
            let future = future.clone();
            let stay = poll_fn(move |cx| match &mut *future.lock() {
                Some(future) => group.poll_here(future, cx),
                None => Poll::Ready(None),
            });
            let runtime = self.threads.runtime(self.thread.load(Relaxed));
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
        cx: &mut Context<'_>,
    ) -> Poll<Option<T>> {
        let is_closed = self.threads.is_closed[self.thread.load(Relaxed)].read();
        if *is_closed {
            return Poll::Pending;
        }
        let stays = |balancer: &mut Balancer| balancer.keeps(self);
        if !BALANCER.with_borrow_mut(|balancer| balancer.as_mut().is_some_and(stays)) {
            return Poll::Ready(None);
        }
        let mut outer = GROUP.replace(Some(self.clone()));
        let _restore = OnDrop(|| GROUP.set(outer.take()));
        self.kind.account(|| future.as_mut().poll(cx)).map(Some)
    }
}
