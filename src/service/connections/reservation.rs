//! Memory that a stream reserves for a response before it exists.
//!
//! A unary response without memory fails, and its client retries. A watch has to wait instead: its client would resume at
//! the same event, together with all others that the event concerns.

use std::sync::Weak;

use super::{
    RequestState,
    budget::{UNCOUNTED_BYTES, UsedMemory},
    unread::UnreadResponse,
};
use crate::{
    env::task::{Tasks, oneshot},
    service::grpc::ResponseMemory,
};

/// The memory of a large frame, until the client has read it.
pub(super) struct ReservedMemory {
    pub memory: UsedMemory,
    pub unread: UnreadResponse,
}

impl RequestState {
    /// Returns the reserved memory for a large frame, or other memory that is available now.
    pub(super) fn memory_for_frame(&self, bytes: usize) -> Option<ReservedMemory> {
        let reserved = self.reserved.lock().take();
        reserved.or_else(|| Some(self.begin_frame(self.connection.budget.try_take(bytes)?)))
    }

    fn begin_frame(&self, memory: UsedMemory) -> ReservedMemory {
        let unread = self.connection.unread.begin(&self.connection.activity);
        ReservedMemory { memory, unread }
    }
}

#[tonic::async_trait]
impl ResponseMemory for Weak<RequestState> {
    async fn reserve(&self, bytes: usize) {
        let Some(request) = self.upgrade().filter(|_| bytes > UNCOUNTED_BYTES) else {
            return;
        };
        let _turn = request.reserving.acquire().await;
        if let Some(reserved) = request.reserved.lock().as_mut() {
            reserved.memory.shrink(bytes);
            return reserved.unread.progressed();
        }
        let memory = request.connection.budget.clone().take_for_watch(bytes);
        let memory = request.connection.unread.clone().make_room_for(memory);
        // In a task: the body of a client that does not read is not polled, and would hold memory that nobody can reclaim.
        let ((done, reserved), mut task) = (oneshot::channel(), Tasks::default());
        let request = request.clone();
        task.spawn(async move {
            let memory = memory.await;
            *request.reserved.lock() = Some(request.begin_frame(memory));
            let _ = done.send(());
        });
        let _ = reserved.await;
    }
}
