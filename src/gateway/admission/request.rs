//! A request in progress, with the memory that it holds.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use parking_lot::Mutex;

use super::{
    Charge, ClientAccount, UNCOUNTED_BYTES, UsedMemory, WorkClass, account::MemoryKind,
    spawn_for_client,
};
use crate::{GatewayResult, env::task::task_local};

/// The memory of a request beside its messages, in bytes.
const REQUEST_BYTES: usize = 8 << 10;

/// The memory of a stream, in bytes.
const STREAM_BYTES: usize = 24 << 10;

/// The memory of a watch beside its keys, in bytes.
const WATCH_BYTES: usize = 768;

task_local! {
    /// The request for which the present task works.
    static CURRENT: Option<Arc<AdmittedRequest>>;
}

/// A request or a stream in progress.
pub struct AdmittedRequest {
    account: Arc<ClientAccount>,
    /// Its own memory, with that of a small message.
    own: Charge,
    /// The memory of a stream, which replaces that.
    stream: OnceLock<Charge>,
    /// The memory of its small responses that the connection has not taken.
    output: Charge,
    /// The memory that a read has reserved for the next response.
    pub(super) reserved: Mutex<Option<UsedMemory>>,
    /// False if its reads reserve nothing.
    pub(super) reserves: AtomicBool,
}

impl ClientAccount {
    /// Begins a request. Errors: memory is short, and the connection has its share of it.
    pub fn begin(
        self: &Arc<Self>,
        class: impl Fn() -> WorkClass,
    ) -> GatewayResult<Arc<AdmittedRequest>> {
        self.count_request();
        self.work.begin(&class);
        self.check_share(MemoryKind::Requests, 0, class)?;
        Ok(Arc::new(self.request(REQUEST_BYTES)))
    }

    /// Returns one request that stands for all of a connection that executes them one by one, and reserves their memory by itself.
    pub fn begin_all(self: &Arc<Self>) -> Arc<AdmittedRequest> {
        self.work.begin(|| WorkClass::Usual);
        let request = self.request(0);
        request.forgo_reservations();
        Arc::new(request)
    }

    fn request(self: &Arc<Self>, bytes: usize) -> AdmittedRequest {
        AdmittedRequest {
            account: self.clone(),
            own: self.charge(MemoryKind::Requests, bytes),
            stream: OnceLock::new(),
            output: self.charge_output(0),
            reserved: Mutex::default(),
            reserves: AtomicBool::new(true),
        }
    }
}

impl AdmittedRequest {
    /// Returns the request for which the present task works; `None` if it works for the node itself.
    pub fn current() -> Option<Arc<AdmittedRequest>> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Does work for this request.
    pub fn scope<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(Some(self), work)
    }

    /// Continues the present request, if there is one, in a new task.
    pub fn spawn(work: impl Future<Output: Send> + Send + 'static) {
        spawn_for_client(CURRENT.scope(AdmittedRequest::current(), work));
    }

    /// Returns the account of its connection.
    pub fn account(&self) -> &Arc<ClientAccount> {
        &self.account
    }

    /// Turns it into a stream, which lasts as long as its client wants. Errors: as for a request.
    pub fn begin_stream(&self, class: WorkClass) -> GatewayResult {
        let kind = match class {
            WorkClass::Stranger => MemoryKind::StrangerStreams,
            WorkClass::Urgent | WorkClass::Usual => MemoryKind::Streams,
        };
        self.account.check_share(kind, 0, || class)?;
        self.stream
            .get_or_init(|| self.account.charge(kind, STREAM_BYTES));
        self.own.clear();
        self.forgo_reservations();
        Ok(())
    }

    /// Charges a watch with keys of this size. Errors: as for a request.
    pub fn begin_watch(&self, key_bytes: usize) -> GatewayResult<Charge> {
        self.account.count_request();
        let own_bytes = self.stream.get().map_or(0, Charge::bytes);
        (self.account).check_share(MemoryKind::Streams, own_bytes, || WorkClass::Usual)?;
        Ok(self
            .account
            .charge(MemoryKind::Streams, WATCH_BYTES + key_bytes))
    }

    /// Charges a message of this length that is about to arrive, of which `window_bytes` may come before it has memory in the
    /// budget. Errors: as for a request; or memory is short, and the message is large.
    pub fn receive(&self, length: usize, window_bytes: usize) -> GatewayResult {
        self.account.work.count(length);
        // A small one is also decoded, and copied into the log.
        let bytes = (3 * length).min(window_bytes);
        if length > UNCOUNTED_BYTES && self.account.admission.0.allowance.is_short() {
            let reason =
                "too many large requests are arriving: send fewer at a time, or raise `--memory`";
            return Err(self.account.refuse(reason));
        }
        if bytes > REQUEST_BYTES {
            (self.account)
                .check_share(MemoryKind::Requests, self.own.bytes(), || WorkClass::Usual)?;
        }
        self.own.add(bytes);
        Ok(())
    }

    /// Returns the memory of the responses that its connection has not taken yet.
    pub fn output(&self) -> &Charge {
        &self.output
    }

    /// Has its reads reserve no memory. One that holds some must not wait for more, and one that lasts must not keep it.
    pub fn forgo_reservations(&self) {
        self.reserves.store(false, Relaxed);
    }

    /// Takes the memory that a read has reserved for a response, which has turned out to take `bytes`.
    pub fn take_reserved(&self, bytes: usize) -> Option<UsedMemory> {
        let mut reserved = self.reserved.lock().take()?;
        self.account.budget().overdraw(&mut reserved, bytes);
        reserved.shrink(bytes);
        Some(reserved)
    }
}

impl Drop for AdmittedRequest {
    fn drop(&mut self) {
        self.account.work.end();
    }
}
