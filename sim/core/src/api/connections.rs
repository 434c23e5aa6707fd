//! The connections of a node's callers, with their accounts in its admission.
//!
//! Some runs give their nodes a memory budget that a few calls exhaust. The measured memory of such a node is now and then above it.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use sisyphus::{
    env::{task::Tasks, watch},
    gateway::{
        Gateway,
        admission::{ClientAccount, ClientAdmission, ProcessMemory},
    },
    rng::Rng,
};

use super::{CallId, small_memory_budget};

/// The number of connections that the callers of a node share.
const CONNECTIONS: usize = 3;

/// The share of the measurements that find the process anywhere up to twice its budget.
const ERRATIC: f64 = 0.1;

/// The time between two decisions of the simulated process about its size.
const SIZE_INTERVAL: Duration = Duration::from_millis(50);

/// The connections of a node.
pub(crate) struct CallerConnections {
    admission: ClientAdmission,
    shared: Vec<watch::Sender<Arc<CallerConnection>>>,
    _tasks: Tasks,
}

/// A connection, which its calls share.
pub(crate) struct CallerConnection {
    pub account: Arc<ClientAccount>,
    /// The number of calls that have begun on it.
    calls: Mutex<u64>,
}

/// The memory of a simulated process, in bytes.
#[derive(Clone, Default)]
struct SimulatedProcess(Arc<Mutex<u64>>);

impl ProcessMemory for SimulatedProcess {
    fn measure(&self) -> Option<u64> {
        Some(*self.0.lock())
    }

    fn release(&self) {}

    fn close_stalled(&self) {}
}

impl CallerConnection {
    fn open(admission: &ClientAdmission) -> Arc<CallerConnection> {
        Arc::new(CallerConnection {
            account: admission.connect(IpAddr::V4(Ipv4Addr::LOCALHOST)),
            calls: Mutex::new(0),
        })
    }

    /// Returns true if it has had only one call.
    pub fn is_calm(&self) -> bool {
        *self.calls.lock() == 1
    }
}

impl CallerConnections {
    /// Opens the connections of a node. Its memory behaves once `is_healed`.
    pub fn new(
        gateway: &Gateway,
        mut rng: Rng,
        is_healed: impl Fn() -> bool + Send + 'static,
    ) -> CallerConnections {
        let admission = gateway.admission().clone();
        let open = |_| watch::channel(CallerConnection::open(&admission)).0;
        let shared: Vec<_> = (0..CONNECTIONS).map(open).collect();
        let mut tasks = Tasks::default();
        if let Some(budget_bytes) = small_memory_budget() {
            let process = SimulatedProcess::default();
            tasks.spawn(gateway.clone().guard_memory(budget_bytes, process.clone()));
            for connection in &shared {
                tasks.spawn(reconnect(admission.clone(), connection.clone()));
            }
            tasks.spawn(async move {
                while !is_healed() {
                    let is_erratic = rng.chance(ERRATIC);
                    *process.0.lock() = rng.below(2 * budget_bytes) * u64::from(is_erratic);
                    tokio::time::sleep(SIZE_INTERVAL).await;
                }
                *process.0.lock() = 0;
            });
        }
        CallerConnections {
            admission,
            shared,
            _tasks: tasks,
        }
    }

    /// Returns the connection of a call, and the wait for its end. A call that `is_apart` has one of its own, which stays open.
    pub fn of_call(
        &self,
        call: CallId,
        is_apart: bool,
    ) -> (Arc<CallerConnection>, impl Future<Output = ()> + use<>) {
        let mut shared = self.shared[call.0 as usize % CONNECTIONS].subscribe();
        let connection = match is_apart {
            true => CallerConnection::open(&self.admission),
            false => shared.borrow_and_update().clone(),
        };
        *connection.calls.lock() += 1;
        let closed = async move {
            if is_apart || shared.changed().await.is_err() {
                std::future::pending().await
            }
        };
        (connection, closed)
    }
}

/// Replaces a connection whenever the node closes it.
async fn reconnect(admission: ClientAdmission, connection: watch::Sender<Arc<CallerConnection>>) {
    loop {
        let account = connection.borrow().account.clone();
        account.closed().await;
        connection.send_replace(CallerConnection::open(&admission));
    }
}
