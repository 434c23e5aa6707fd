//! The memory of one request and its responses.
//!
//! A request waits for its memory before it is received, and a read before it keeps its result. The response to a write fails
//! if it has reserved none, and finds none. A watch has to wait: its client would resume at the same event, together with all others that the event concerns.
//! Lists and watches also wait for the turn of an oversized response. Every wait has a deadline.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;

use super::{RequestState, UNCOUNTED_BYTES, http2::Http2Settings, unread::UnreadResponse};
use crate::{
    api::grpc::ResponseMemory,
    env::task::{OwnedSemaphorePermit, Semaphore, Tasks, oneshot, timeout},
    gateway::{
        GatewayError, GatewayResult,
        admission::{AdmittedRequest, UsedMemory, wait_within},
    },
};

/// The reason for the refusal of a request whose data find no memory.
pub const NO_REQUEST_MEMORY: &str =
    "no memory for the request: retry, or raise `limits.message_bytes_max`";

/// The longest wait of a watch for memory. It is long, because all watchers of a large revision take turns.
const WATCH_WAIT: Duration = Duration::from_secs(60);

/// The fraction of a response, as a divisor, whose reading counts as progress. A client that reads a few bytes at a time
/// must not keep the memory for hours.
const PROGRESS_SHARE: usize = 32;

/// The memory that a request holds.
pub(super) struct Reservations {
    /// The memory of the request's data.
    request: Mutex<Option<UsedMemory>>,
    /// The memory of the next large response, if it was reserved.
    response: Mutex<Option<Reserved<UsedMemory>>>,
    /// The right to wait for that memory. Of two waits, the earlier response might never get what a later one has taken.
    reserving: Semaphore,
    /// The turn of that response, if it is oversized.
    turn: Mutex<Option<Reserved<OwnedSemaphorePermit>>>,
}

/// A resource that a response keeps only while its client reads.
struct Reserved<T> {
    resource: T,
    unread: UnreadResponse,
}

/// The access of a request to the memory budget. The request is in progress as long as a clone exists.
#[derive(Clone)]
pub(crate) struct RequestMemory(pub(super) Arc<RequestState>);

/// The access of a service to the memory budget. It does not keep the request in progress.
struct ServiceMemory(Weak<RequestState>);

/// The memory of a large response, until its client has read it.
pub(crate) struct HeldResponse {
    _memory: Option<UsedMemory>,
    _turn: Option<OwnedSemaphorePermit>,
    unread: UnreadResponse,
    /// The number of bytes whose reading counts as progress.
    step_bytes: usize,
    /// The number of bytes that were read since the last progress.
    read_bytes: usize,
}

impl Default for Reservations {
    fn default() -> Self {
        Reservations {
            request: Mutex::default(),
            response: Mutex::default(),
            reserving: Semaphore::new(1),
            turn: Mutex::default(),
        }
    }
}

impl Reservations {
    /// Keeps the memory of the request's data, or returns it to the budget.
    pub fn set_request(&self, memory: Option<UsedMemory>) {
        *self.request.lock() = memory;
    }

    /// Applies `change` to the progress of the reserved response, if there is one.
    fn with_unread(&self, change: fn(&UnreadResponse)) {
        if let Some(reserved) = self.response.lock().as_ref() {
            change(&reserved.unread);
        }
        if let Some(turn) = self.turn.lock().as_ref() {
            change(&turn.unread);
        }
    }
}

impl RequestMemory {
    /// Returns its admission.
    pub fn admitted(&self) -> &Arc<AdmittedRequest> {
        &self.0.admitted
    }

    /// Charges a message of this length as far as it can arrive before it has other memory. Errors: the connection has its share.
    pub fn announce(&self, bytes: usize) -> GatewayResult {
        let window_bytes = Http2Settings::CLIENTS.stream_window_bytes();
        self.0.admitted.receive(bytes, window_bytes)
    }

    /// Waits for the memory of the request's data. Errors: it is not available within `patience`.
    pub async fn take(&self, bytes: usize, patience: Duration) -> GatewayResult {
        let memory = self.0.connection.take_memory(bytes);
        let taken = wait_within(patience, NO_REQUEST_MEMORY, memory);
        // The body of a request is read by the task of its connection.
        let memory = self.0.admitted.clone().scope(taken).await?;
        self.0.keep_request(memory);
        Ok(())
    }

    /// Raises the memory of the request's data to `bytes`. False if they are not available now; `None` if it has none yet.
    pub fn try_grow(&self, bytes: usize) -> Option<bool> {
        let mut memory = self.0.reserved.request.lock();
        Some(
            self.0
                .connection
                .account
                .budget()
                .try_grow(memory.as_mut()?, bytes),
        )
    }

    /// Returns the memory of the request's data beyond `bytes` to the budget.
    pub fn shrink(&self, bytes: usize) {
        if let Some(memory) = self.0.reserved.request.lock().as_mut() {
            memory.shrink(bytes);
        }
    }

    /// Returns all memory of the request's data to the budget.
    pub fn release(&self) {
        self.0.reserved.set_request(None);
    }

    /// Returns the access for services that build responses of unknown size.
    pub fn for_services(&self) -> Arc<dyn ResponseMemory> {
        Arc::new(ServiceMemory(Arc::downgrade(&self.0)))
    }

    /// Waits until the next response of a watch has `bytes`. Errors: they are not available in time.
    pub async fn reserve_events(&self, bytes: usize) -> GatewayResult {
        let reserved = timeout(WATCH_WAIT, self.await_reservation(bytes)).await;
        reserved.map_err(|_| self.give_up(no_memory_for_events()))
    }

    /// Reserves the memory of a response that takes `bytes`, before its status is sent. False if it is not available now.
    pub fn try_reserve(&self, bytes: usize) -> bool {
        if bytes <= UNCOUNTED_BYTES {
            return true;
        }
        let Some(resource) = self.take_available(bytes) else {
            return false;
        };
        let connection = &self.0.connection;
        let unread = connection.unread.begin(&connection.activity);
        *self.0.reserved.response.lock() = Some(Reserved { resource, unread });
        true
    }

    /// Takes the memory that a read has reserved, or else what is available now. Otherwise it makes room for the next attempt.
    fn take_available(&self, bytes: usize) -> Option<UsedMemory> {
        let connection = &self.0.connection;
        let reserved = self.0.admitted.take_reserved(bytes);
        let available = reserved.or_else(|| connection.account.budget().try_take(bytes));
        if available.is_none() {
            connection.account.count_refusal();
            connection.unread.abort_stalled();
        }
        available
    }

    /// Returns the memory of a response that takes `bytes`: what was reserved for it, or else what is available now.
    pub fn hold(&self, bytes: usize) -> Option<HeldResponse> {
        let RequestState {
            connection,
            reserved,
            admitted,
        } = &*self.0;
        let turn = reserved.turn.lock().take().map(|turn| turn.resource);
        let mut memory = reserved.response.lock().take().map(|it| it.resource);
        if turn.is_none() && memory.is_none() && bytes > UNCOUNTED_BYTES {
            memory = Some(self.take_available(bytes)?);
        }
        drop(admitted.take_reserved(0));
        Some(HeldResponse {
            _memory: memory,
            _turn: turn,
            unread: connection.unread.begin(&connection.activity),
            step_bytes: bytes / PROGRESS_SHARE,
            read_bytes: 0,
        })
    }

    /// Returns what was reserved for a response that will not be large, or not be sent.
    pub fn cancel_response(&self) {
        *self.0.reserved.response.lock() = None;
        *self.0.reserved.turn.lock() = None;
    }

    fn give_up(&self, error: GatewayError) -> GatewayError {
        self.cancel_response();
        error
    }

    /// Waits for the memory of a watch's response. Reduces an earlier reservation to `bytes`.
    async fn await_reservation(&self, bytes: usize) {
        let connection = &self.0.connection;
        let reserved = &self.0.reserved;
        let _turn = reserved.reserving.acquire().await;
        if let Some(response) = reserved.response.lock().as_mut() {
            response.resource.shrink(bytes);
            return response.unread.progressed();
        }
        let memory = connection.account.budget().clone().take_for_watch(bytes);
        self.keep(memory, |reserved| &reserved.response).await;
    }

    /// Waits until a response may take `bytes`. Errors: it never may, and keeps what it has.
    async fn await_turn(&self, bytes: usize) -> GatewayResult {
        let oversized = &self.0.connection.oversized;
        let reserved = &self.0.reserved;
        if oversized.needs_turn(bytes)? && reserved.turn.lock().is_none() {
            // The client is not to blame for this wait.
            reserved.with_unread(UnreadResponse::suspend);
            let turn = oversized.clone().turn();
            self.keep(turn, |reserved| &reserved.turn).await;
        }
        Ok(())
    }

    /// Waits for a resource, and keeps it in a slot. It waits in a task: the body of a client that does not read is not polled,
    /// and would hold memory that nobody can reclaim.
    async fn keep<T: Send + 'static>(
        &self,
        resource: impl Future<Output = T> + Send + 'static,
        slot: fn(&Reservations) -> &Mutex<Option<Reserved<T>>>,
    ) {
        let request = self.0.clone();
        let (done, ended) = oneshot::channel();
        let mut task = Tasks::default();
        task.spawn(async move {
            let connection = &request.connection;
            let _waiting = connection.account.hold_back();
            let resource = connection.unread.clone().make_room_for(resource).await;
            let unread = connection.unread.begin(&connection.activity);
            *slot(&request.reserved).lock() = Some(Reserved { resource, unread });
            let _ = done.send(());
        });
        let _ = ended.await;
    }
}

impl HeldResponse {
    /// Records that the connection has taken further bytes of the response.
    pub fn sent(&mut self, bytes: usize) {
        self.read_bytes += bytes;
        if self.read_bytes >= self.step_bytes {
            self.read_bytes = 0;
            self.unread.progressed();
        }
    }
}

#[tonic::async_trait]
impl ResponseMemory for ServiceMemory {
    async fn grow_list(&self, bytes: usize) -> GatewayResult {
        let Some(memory) = self.0.upgrade().map(RequestMemory) else {
            return Ok(());
        };
        memory.await_turn(bytes).await?;
        memory.0.connection.oversized.check_process(bytes)?;
        // The client cannot read before the list is complete.
        memory.0.reserved.with_unread(UnreadResponse::suspend);
        Ok(())
    }

    async fn grow_events(&self, bytes: usize) -> GatewayResult {
        let Some(memory) = self.0.upgrade().map(RequestMemory) else {
            return Ok(());
        };
        // Always before the turn, whose holder must not wait for streams that wait for the turn.
        let usual_bytes = memory.0.connection.oversized.usual_bytes;
        memory.reserve_events(usual_bytes).await?;
        let turn = timeout(WATCH_WAIT, memory.await_turn(bytes)).await;
        let turn = turn.unwrap_or_else(|_| Err(no_memory_for_events()));
        turn.map_err(|error| memory.give_up(error))?;
        memory.0.reserved.with_unread(UnreadResponse::progressed);
        Ok(())
    }

    fn fit_events(&self, bytes: usize) {
        if let Some(request) = self.0.upgrade()
            && let Some(response) = request.reserved.response.lock().as_mut()
        {
            response.resource.shrink(bytes);
        }
    }
}

fn no_memory_for_events() -> GatewayError {
    GatewayError::Unavailable(format!(
        "no memory for the events within {WATCH_WAIT:?}: watch again, with `fragment`, or raise `--memory`"
    ).into())
}
