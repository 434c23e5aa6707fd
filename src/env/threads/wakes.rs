//! The waking of a task from another serving thread.
//!
//! Tokio makes a system call for each such task, and a replica loop answers dozens at a time. Here only the first of them makes one.

use std::{
    mem,
    sync::Arc,
    task::{Wake, Waker},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{MovableGroup, THREAD};

/// The tasks of one thread that other threads have woken.
#[derive(Default)]
pub(super) struct RemoteWakes {
    wakers: Mutex<Vec<Waker>>,
    arrived: Notify,
}

/// The waker of a task in a group.
struct GroupWaker {
    /// It leads to the threads. Their own counter of references would be written by all of them.
    group: Arc<MovableGroup>,
    /// The thread of the task, which its group may have left.
    thread: usize,
    task: Waker,
}

/// The [`GroupWaker`] of a task from one poll to the next, with its form as a [`Waker`].
#[derive(Default)]
pub(super) struct CachedWaker(Option<(Arc<GroupWaker>, Waker)>);

impl RemoteWakes {
    /// Wakes the tasks as they arrive. It runs on their thread, and never ends.
    pub async fn deliver(&self) {
        let mut wakers = Vec::new();
        loop {
            self.arrived.notified().await;
            mem::swap(&mut *self.wakers.lock(), &mut wakers);
            wakers.drain(..).for_each(Waker::wake);
        }
    }

    fn push(&self, task: Waker) {
        let mut wakers = self.wakers.lock();
        wakers.push(task);
        let is_first = wakers.len() == 1;
        drop(wakers);
        if is_first {
            self.arrived.notify_one();
        }
    }
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        match THREAD.get().is_some_and(|thread| thread != self.thread) {
            true => (self.group.threads[self.thread].wakes).push(self.task.clone()),
            false => self.task.wake_by_ref(),
        }
    }
}

impl CachedWaker {
    /// Returns the waker for a task of this group, on the calling thread.
    pub fn of(&mut self, group: &Arc<MovableGroup>, task: &Waker) -> &Waker {
        self.0.take_if(|(known, _)| !known.task.will_wake(task));
        let create = || {
            let waker = Arc::new(GroupWaker {
                group: group.clone(),
                thread: THREAD.get().expect("a group is polled on a serving thread"),
                task: task.clone(),
            });
            (waker.clone(), waker.into())
        };
        &self.0.get_or_insert_with(create).1
    }
}
