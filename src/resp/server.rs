//! The state that all Redis connections of a node share.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;

use crate::{
    RedisDatabase, SharedBudget,
    connection::info::CommandStatistics,
    env::{Clock, task::Semaphore},
    executor::JobQueues,
    gateway::{Gateway, RequestContext},
    listing::{KeyCensus, ScanPositions},
    machine::{AuthenticatedUser, Caller},
    memory::RespMemory,
    node::RequestError,
    rng::Rng,
    script::ScriptCache,
    threads::WorkThreads,
};

/// The least memory that a unit may take, in bytes. It fits the values of the largest read.
const UNIT_BYTES_MIN: usize = 32 << 20;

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

    /// Starts work on a thread that no task needs. Work that `is_large` must leave no memory behind in the allocator.
    async fn run_apart(&self, work: Box<dyn FnOnce() + Send>, is_large: bool);

    /// Counts a command with the labels of its operation and its result, and its duration in microseconds.
    fn count(&self, operation: &'static str, result: &'static str, us: u64);

    /// Measures the memory of the process, in bytes. `None` if the system does not tell.
    fn resident_bytes(&self) -> Option<u64>;
}

/// The settings of the Redis front end.
#[derive(Clone, Debug, Default)]
pub struct RespSettings {
    /// True if FLUSHDB and FLUSHALL may delete the keys of etcd clients.
    pub allows_flush: bool,
    /// Database 0.
    pub database: RedisDatabase,
    /// The time that a command has. By default it is four fifths of the time of other requests: a client that gives up first, as
    /// redis-py does after 5 s, silently sends a write again.
    pub timeout: Option<Duration>,
}

/// The Redis front end of a node.
pub struct RespServer {
    pub(crate) gateway: Gateway,
    pub(crate) host: Box<dyn RespHost>,
    pub(crate) clock: Clock,
    pub(crate) settings: RespSettings,
    pub(crate) memory: Arc<RespMemory>,
    pub(crate) threads: WorkThreads,
    pub(crate) queues: Mutex<JobQueues>,
    pub(crate) scripts: Mutex<ScriptCache>,
    pub(crate) positions: Mutex<ScanPositions>,
    pub(crate) census: Mutex<KeyCensus>,
    /// The right to execute a long KEYS.
    pub(crate) listing_turn: Semaphore,
    pub(crate) statistics: CommandStatistics,
    rng: Mutex<Rng>,
}

impl RespServer {
    /// Creates the front end. `rng` must differ between two starts of a node.
    pub fn new(
        gateway: Gateway,
        host: Box<dyn RespHost>,
        pool: Box<dyn SharedBudget>,
        clock: Clock,
        rng: Rng,
        settings: RespSettings,
    ) -> Arc<RespServer> {
        Arc::new(RespServer {
            gateway,
            host,
            clock,
            settings,
            memory: RespMemory::new(pool),
            threads: WorkThreads::new(),
            queues: Mutex::default(),
            scripts: Mutex::default(),
            positions: Mutex::default(),
            census: Mutex::default(),
            listing_turn: Semaphore::new(1),
            statistics: CommandStatistics::new(),
            rng: Mutex::new(rng),
        })
    }

    /// Returns a random number.
    pub(crate) fn draw(&self) -> u64 {
        self.rng.lock().next_u64()
    }

    /// Returns the time that a command has.
    pub(crate) fn timeout(&self) -> Duration {
        let others_ms = self.gateway.limits().request_timeout_ms;
        let usual = Duration::from_millis(others_ms / 5 * 4);
        self.settings.timeout.unwrap_or(usual)
    }

    /// Returns the context of a command that begins now.
    pub(crate) fn context(&self, caller: &Caller) -> RequestContext {
        let context = self.gateway.context(self.timeout());
        context.for_caller(caller.clone())
    }

    /// Returns the most memory of one unit, in bytes: a quarter of the node's, unless the budget for messages is set. A unit that needs
    /// more than that budget takes all of it.
    pub(crate) fn unit_bytes_max(&self) -> usize {
        let budget = self.gateway.limits().message_bytes_max;
        budget.saturating_mul(2).max(UNIT_BYTES_MIN)
    }
}
