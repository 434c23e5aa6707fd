//! The state that all Redis connections of a node share.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize},
    },
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;

use crate::{
    env::{
        Clock,
        task::{Semaphore, oneshot, timeout},
    },
    executor::JobQueues,
    gateway::{Gateway, RequestContext},
    listing::ScanCursors,
    machine::{AuthenticatedUser, Caller},
    node::RequestError,
    rng::Rng,
    script::ScriptCache,
};

/// The most threads that run scripts at a time.
const SCRIPT_THREADS: usize = 4;

/// The services of the node's other front ends that this one uses.
#[async_trait]
pub trait RespHost: Send + Sync {
    /// Checks a password.
    async fn login(
        &self,
        name: &str,
        password: String,
        context: &RequestContext,
    ) -> Result<AuthenticatedUser, RequestError>;

    /// Executes work on a thread that no task needs.
    async fn run_apart(&self, work: Box<dyn FnOnce() + Send>);

    /// Counts a command with the labels of its operation and its result, and its duration in microseconds.
    fn count(&self, operation: &'static str, result: &'static str, us: u64);
}

/// The Redis front end of a node.
pub struct RespServer {
    pub(crate) gateway: Gateway,
    pub(crate) host: Box<dyn RespHost>,
    pub(crate) clock: Clock,
    /// True if FLUSHDB and FLUSHALL may delete all keys.
    pub(crate) allows_flush: bool,
    pub(crate) queues: Mutex<JobQueues>,
    pub(crate) scripts: Mutex<ScriptCache>,
    pub(crate) cursors: Mutex<ScanCursors>,
    /// The number of connections so far, and of those that are open.
    pub(crate) accepted: AtomicU64,
    pub(crate) open: AtomicUsize,
    rng: Mutex<Rng>,
    script_threads: Arc<Semaphore>,
}

impl RespServer {
    /// Creates the front end. `rng` must differ between two starts of a node.
    pub fn new(
        gateway: Gateway,
        host: Box<dyn RespHost>,
        clock: Clock,
        mut rng: Rng,
        allows_flush: bool,
    ) -> Arc<RespServer> {
        Arc::new(RespServer {
            gateway,
            host,
            clock,
            allows_flush,
            queues: Mutex::default(),
            scripts: Mutex::default(),
            cursors: Mutex::new(ScanCursors::new(rng.next_u64())),
            accepted: 0.into(),
            open: 0.into(),
            rng: Mutex::new(rng),
            script_threads: Arc::new(Semaphore::new(SCRIPT_THREADS)),
        })
    }

    /// Returns a random number.
    pub(crate) fn draw(&self) -> u64 {
        self.rng.lock().next_u64()
    }

    /// Returns the context of a command that begins now.
    pub(crate) fn context(&self, caller: &Caller) -> RequestContext {
        let timeout = Duration::from_millis(self.gateway.limits().request_timeout_ms);
        self.gateway.context(timeout).for_caller(caller.clone())
    }

    /// Executes Lua, which must have no effect but its result. Errors: it has not ended by the deadline.
    pub(crate) async fn run_lua<T: Send + 'static>(
        &self,
        context: &RequestContext,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let run = async {
            let thread = self.script_threads.clone().acquire_owned().await;
            let (done, result) = oneshot::channel();
            let work = move || drop((done.send(work()), thread));
            self.host.run_apart(Box::new(work)).await;
            result.await.ok()
        };
        let result = timeout(self.gateway.remaining(context), run).await;
        (result.ok().flatten())
            .ok_or_else(|| RequestError::Unavailable("scripts take too long".to_owned()))
    }
}
