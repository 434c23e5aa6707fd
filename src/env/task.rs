//! Tasks, channels and timers: the part of tokio that higher layers may use. All channels are bounded;
//! `select!` must be `biased`.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

#[doc(hidden)]
pub use tokio::task_local;
pub use tokio::{
    select,
    sync::{
        Notify, OwnedSemaphorePermit, Semaphore,
        mpsc::{Receiver, Sender, WeakSender, channel, error::TrySendError},
        oneshot,
    },
    task::yield_now,
};

use super::simulator::{self, SimulatedTask};
pub use super::{
    time::{Elapsed, Instant, Sleep, Timeout, now, sleep, timeout},
    watch,
};

/// Starts a detached task. It ends by itself or with the process.
#[allow(
    clippy::disallowed_methods,
    reason = "env is the access to the environment"
)]
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // As a `dyn`, the task's code is generated once for both runtimes, and tokio's once for all tasks.
    let future = super::threads::in_current_group(future);
    JoinHandle(match simulator::installed() {
        None => Spawned::Tokio(tokio::spawn(future)),
        Some(simulator) => {
            let (sender, output) = oneshot::channel();
            let task = (simulator.spawn)(Box::pin(async move { _ = sender.send(future.await) }));
            Spawned::Simulated { task, output }
        }
    })
}

/// Hides the type of a future. The code of an `async fn` is generated wherever it is awaited, with all that it awaits and
/// spawns; that of a plain function that returns this box is generated once. For entry points that are not hot.
pub fn boxed<'a, T>(
    future: impl Future<Output = T> + Send + 'a,
) -> Pin<Box<dyn Future<Output = T> + Send + 'a>> {
    Box::pin(future)
}

/// A running task, and the future of its output. Dropping it detaches the task.
#[derive(Debug)]
pub struct JoinHandle<T>(Spawned<T>);

#[derive(Debug)]
enum Spawned<T> {
    Tokio(tokio::task::JoinHandle<T>),
    Simulated {
        task: Box<dyn SimulatedTask>,
        output: oneshot::Receiver<T>,
    },
}

/// The end of a task without an output.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// It was aborted, or its runtime or node has stopped.
    #[error("the task was cancelled")]
    Cancelled,
    /// It panicked. In a simulation that ends the run instead.
    #[error("the task panicked")]
    Panicked,
}

impl<T> JoinHandle<T> {
    /// Ends the task at its next await.
    pub fn abort(&self) {
        match &self.0 {
            Spawned::Tokio(task) => task.abort(),
            Spawned::Simulated { task, .. } => task.abort(),
        }
    }

    /// Returns true if the task has ended.
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            Spawned::Tokio(task) => task.is_finished(),
            Spawned::Simulated { task, .. } => task.is_finished(),
        }
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Spawned::Tokio(task) => {
                Pin::new(task)
                    .poll(cx)
                    .map_err(|error| match error.is_panic() {
                        true => JoinError::Panicked,
                        false => JoinError::Cancelled,
                    })
            }
            Spawned::Simulated { output, .. } => {
                Pin::new(output).poll(cx).map_err(|_| JoinError::Cancelled)
            }
        }
    }
}

/// Runs a future to completion on this thread, for tests that are not async.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = super::single_runtime().expect("a runtime");
    runtime.block_on(future)
}

/// A group of tasks that lives as long as its owner. Dropping the group aborts its tasks at their next await.
#[derive(Debug, Default)]
pub struct Tasks {
    handles: Vec<JoinHandle<()>>,
}

impl Tasks {
    /// Starts a task of this group.
    pub fn spawn(&mut self, future: impl Future<Output = ()> + Send + 'static) {
        self.handles.retain(|handle| !handle.is_finished());
        self.handles.push(spawn(future));
    }

    /// Ends the tasks at their next await.
    #[doc(hidden)]
    pub fn abort(&self) {
        self.handles.iter().for_each(JoinHandle::abort);
    }

    /// Waits until all tasks have ended.
    #[doc(hidden)]
    pub async fn join(mut self) {
        for handle in &mut self.handles {
            // An aborted task has ended as well.
            let _ = handle.await;
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.abort();
    }
}
