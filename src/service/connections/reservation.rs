//! Memory that a call reserves for a response before it exists.
//!
//! A unary response without memory fails, and its client retries. A watch has to wait instead: its client would resume at
//! the same event, together with all others that the event concerns. Both wait for the turn of an oversized response.

use std::sync::{Arc, Weak};

use super::{
    RequestState,
    budget::{UNCOUNTED_BYTES, UsedMemory},
    oversized::OversizedTurn,
    unread::UnreadResponse,
};
use crate::{
    env::task::{Tasks, oneshot},
    node::RequestError,
    service::grpc::ResponseMemory,
};

/// The memory of a large frame, until the client has read it.
pub(super) struct ReservedMemory {
    pub memory: UsedMemory,
    pub unread: UnreadResponse,
}

impl RequestState {
    /// Returns the reserved memory for a large frame, or other memory that is available now. The turn goes with it.
    pub(super) fn memory_for_frame(&self, bytes: usize) -> Option<ReservedMemory> {
        let (reserved, turn) = (self.reserved.lock().take(), self.turn.lock().take());
        let available = || Some(self.begin_frame(self.connection.budget.try_take(bytes)?));
        let mut reserved = reserved.or_else(available)?;
        if let Some(turn) = turn {
            reserved.memory.add(turn.permit);
        }
        Some(reserved)
    }

    fn begin_frame(&self, memory: UsedMemory) -> ReservedMemory {
        let unread = self.connection.unread.begin(&self.connection.activity);
        ReservedMemory { memory, unread }
    }

    /// Applies `change` to the progress of the reserved frame, if there is one.
    fn with_unread(&self, change: fn(&UnreadResponse)) {
        if let Some(reserved) = self.reserved.lock().as_ref() {
            change(&reserved.unread);
        }
    }

    async fn take_turn(self: Arc<Self>) {
        let connection = &self.connection;
        // The client is not to blame for this wait.
        self.with_unread(UnreadResponse::suspend);
        let permit = connection.oversized.clone().turn();
        let permit = connection.unread.clone().make_room_for(permit).await;
        let unread = connection.unread.begin(&connection.activity);
        *self.turn.lock() = Some(OversizedTurn { permit, unread });
        self.with_unread(UnreadResponse::progressed);
    }
}

/// Waits in a task: the body of a client that does not read is not polled, and would hold memory that nobody can reclaim.
async fn in_task(wait: impl Future<Output = ()> + Send + 'static) {
    let ((done, ended), mut task) = (oneshot::channel(), Tasks::default());
    task.spawn(async move {
        wait.await;
        let _ = done.send(());
    });
    let _ = ended.await;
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
        let request = request.clone();
        in_task(async move {
            let memory = memory.await;
            *request.reserved.lock() = Some(request.begin_frame(memory));
        })
        .await;
    }

    async fn grow(&self, bytes: usize) -> Result<(), RequestError> {
        let Some(request) = self.upgrade() else {
            return Ok(());
        };
        let needs_turn = request.connection.oversized.needs_turn(bytes);
        if needs_turn.is_err() {
            // No frame follows that would return them.
            drop((request.reserved.lock().take(), request.turn.lock().take()));
        }
        if !needs_turn? {
            return Ok(());
        }
        if let Some(turn) = request.turn.lock().as_ref() {
            turn.unread.progressed();
            return Ok(());
        }
        in_task(request.take_turn()).await;
        Ok(())
    }
}
