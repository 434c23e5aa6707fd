//! Greedy clients. Each repeats its operation without a pause, and connects again when its connection is closed.

use std::{
    cell::{Cell, RefCell},
    iter,
    rc::Rc,
    time::Duration,
};

use futures_util::future::join_all;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    mix::{Group, Operation},
    setup::{GET_KEYS, folder_of, key_in},
    wire::{Connection, Outcome, Protocol, Request, SHORT_TTL_S, Target, Value},
};

/// The longest wait for the connections of new clients. Those that are late start by themselves.
const CONNECT_TIME: Duration = Duration::from_millis(300);

/// The pause after a refusal, for each call that the group has in flight. A group thus repeats at most 5,000 calls a second.
/// Without it, cheap refusals would give the nodes' cores to the generator.
const PAUSE_PER_CALL: Duration = Duration::from_micros(200);

/// The number of different keys that a group puts.
const PUT_KEYS: usize = 10_000;

/// The lifetime of a lease that is to be revoked, in seconds. A short one would expire while its client waits.
const LONG_TTL_S: i64 = 60;

/// The keys of each small deletion.
const DELETED_KEYS: usize = 4;

/// The counts of a group's calls.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// The calls that were executed.
    pub done: u64,
    /// The calls that were refused, or whose connection was closed.
    pub refused: u64,
    /// The calls that lacked a login.
    pub denied: u64,
    /// The calls with any other error.
    pub errors: u64,
    /// The text of the first of those errors.
    pub first_error: Option<String>,
    /// The bytes of the responses that were read.
    pub received: u64,
}

/// The running clients of a group. They end when this is dropped.
pub struct Clients {
    shared: Rc<Shared>,
    /// The settings of a connection to each of the group's nodes.
    targets: Vec<Target>,
    tasks: JoinSet<()>,
}

/// The state that the clients of a group share.
struct Shared {
    group: Group,
    /// The position of the group in its mix.
    index: usize,
    /// The number of operations that have begun.
    begun: Cell<usize>,
    /// The bytes of the responses so far.
    received: Cell<u64>,
    tally: RefCell<Tally>,
}

impl Clients {
    /// Creates a group without clients.
    pub fn new(index: usize, group: Group, targets: Vec<Target>) -> Clients {
        let shared = Shared {
            group,
            index,
            begun: Cell::new(0),
            received: Cell::new(0),
            tally: RefCell::default(),
        };
        Clients {
            shared: Rc::new(shared),
            targets,
            tasks: JoinSet::new(),
        }
    }

    /// Connects the clients that are missing to have `count`. They wait for [`Clients::start`], so that all begin at once.
    pub async fn connect(&self, count: usize) -> Vec<Option<Connection>> {
        let open = async |client: usize| {
            let opening = Connection::open(&self.targets[client % self.targets.len()]);
            timeout(CONNECT_TIME, opening).await.ok()?.ok()
        };
        join_all((self.tasks.len()..count).map(open)).await
    }

    /// Starts a client for each of these connections.
    pub fn start(&mut self, connections: Vec<Option<Connection>>) {
        for connection in connections {
            let target = self.targets[self.tasks.len() % self.targets.len()].clone();
            self.tasks
                .spawn_local(self.shared.clone().run_client(target, connection));
        }
    }

    /// Returns the counts so far.
    pub fn tally(&self) -> Tally {
        Tally {
            received: self.shared.received.get(),
            ..self.shared.tally.borrow().clone()
        }
    }

    /// Returns the work done so far. That of reads is in bytes, because large ones are incomplete at the end of a phase.
    pub fn work(&self) -> u64 {
        match self.shared.group.operation {
            Operation::Get { .. } | Operation::List { .. } => self.shared.received.get(),
            _ => self.shared.tally.borrow().done,
        }
    }
}

impl Shared {
    async fn run_client(self: Rc<Self>, target: Target, mut first: Option<Connection>) {
        loop {
            let opened = match first.take() {
                Some(connection) => Ok(connection),
                None => Connection::open(&target).await,
            };
            match opened {
                Ok(connection) => {
                    let others = iter::from_fn(|| connection.share()).take(self.group.depth - 1);
                    let mut streams = Vec::from_iter(others);
                    streams.push(connection);
                    join_all(streams.into_iter().map(|stream| self.repeat(stream))).await;
                }
                Err(outcome) => self.count(vec![outcome]).await,
            }
        }
    }

    /// Repeats the operation until the connection is closed.
    async fn repeat(&self, mut connection: Connection) {
        let pipelined = if self.group.protocol == Protocol::Redis {
            self.group.depth
        } else {
            1
        };
        loop {
            let requests = Vec::from_iter((0..pipelined).flat_map(|_| self.next_operation()));
            self.count(connection.call(&requests, &self.received).await)
                .await;
            if connection.is_closed() {
                return;
            }
        }
    }

    /// Counts outcomes, and pauses if one is no success. The end of a watch is none.
    async fn count(&self, outcomes: Vec<Outcome>) {
        let is_watch = matches!(self.group.operation, Operation::Watch { .. });
        let pauses = is_watch || outcomes.iter().any(|it| *it != Outcome::Done);
        for outcome in outcomes {
            let mut tally = self.tally.borrow_mut();
            match outcome {
                Outcome::Done => tally.done += 1,
                Outcome::Refused => tally.refused += 1,
                Outcome::Denied => tally.denied += 1,
                Outcome::Error(text) => {
                    tally.errors += 1;
                    tally.first_error.get_or_insert(text);
                }
            }
        }
        if pauses {
            sleep(PAUSE_PER_CALL * (self.group.clients * self.group.depth) as u32).await;
        }
    }

    /// Returns the requests of the next operation.
    fn next_operation(&self) -> Vec<Request> {
        let number = self.begun.replace(self.begun.get() + 1);
        let folder = folder_of(self.index);
        let is_etcds = self.group.protocol.is_etcds();
        let put = |key, bytes, lease| Request::Put {
            key,
            value: Value { number, bytes },
            lease,
        };
        match self.group.operation {
            Operation::Get { .. } => vec![Request::Get {
                key: key_in(&folder, number % GET_KEYS),
            }],
            Operation::Put { bytes } => vec![put(key_in(&folder, number % PUT_KEYS), bytes, 0)],
            Operation::List { limit, .. } => vec![Request::List { folder, limit }],
            Operation::Watch { prev_kv, replays } => vec![Request::Watch {
                prev_kv,
                start_revision: replays.into(),
            }],
            // The other protocols delete the keys one by one.
            Operation::Delete { bytes } => {
                let folder = key_in(&folder, number);
                let keys = (0..DELETED_KEYS).map(|key| key_in(&folder, key));
                let mut requests = Vec::from_iter(keys.clone().map(|key| put(key, bytes, 0)));
                if is_etcds {
                    requests.push(Request::DeleteRange { folder });
                } else {
                    requests.extend(keys.map(|key| Request::Delete { key }));
                }
                requests
            }
            // Redis has keys with a lifetime instead of leases.
            Operation::Lease { revokes } => {
                let lease = ((self.index + 1) << 40 | number) as i64;
                let key = key_in(&folder, number);
                let ttl = if revokes { LONG_TTL_S } else { SHORT_TTL_S };
                let grant = is_etcds.then_some(Request::Grant { lease, ttl });
                let end = if is_etcds {
                    Request::Revoke { lease }
                } else {
                    Request::Delete { key: key.clone() }
                };
                let requests = [grant, Some(put(key, 100, lease)), revokes.then_some(end)];
                requests.into_iter().flatten().collect()
            }
        }
    }
}
