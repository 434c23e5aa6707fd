//! The load of a node: what waits, what was refused, and the busiest users and addresses.
//!
//! Connections count for themselves. Their counts are collected into a window when it ends, when they close, and for a report.
//! A report covers the present window and the one before.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;
use serde::Serialize;

use super::{ClientAccount, ClientAdmission};
use crate::env::rare;

/// The length of a window in microseconds.
const WINDOW_US: u64 = 30_000_000;

/// The most users, and the most addresses, in a window. When there are more, the quieter half is forgotten.
const NAMES_MAX: usize = 1_024;

/// The number of users, and of addresses, in a report.
const NAMES_REPORTED: usize = 20;

/// The state of the admission in numbers.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct LoadFacts {
    /// The open connections.
    pub connections: u64,
    /// The requests and connections that wait for their turn, or for memory.
    pub waiting: u64,
    /// The memory of connections, streams, watches and small messages, in bytes.
    pub held_bytes: u64,
    /// The size of that from which on connections above their share are refused.
    pub held_bytes_max: u64,
    /// The requests that were refused since the start.
    pub refused: u64,
    /// The connections that were closed for their memory since the start.
    pub closed: u64,
    /// The requests that were refused in the last 30 to 60 seconds.
    pub recently_refused: u64,
    /// The connections that were closed in that time.
    pub recently_closed: u64,
}

/// The clients that have caused most work in the last 30 to 60 seconds.
#[derive(Clone, Debug, Serialize)]
pub struct LoadReport {
    /// The state of the node.
    pub load: LoadFacts,
    /// The time that the counts cover, in seconds.
    pub seconds: f64,
    /// The users, the busiest first.
    pub users: Vec<ClientLoad>,
    /// The addresses, the busiest first.
    pub addresses: Vec<ClientLoad>,
}

/// The load that a user or an address has caused.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ClientLoad {
    /// The user or the address.
    pub name: String,
    /// Its requests.
    pub requests: u64,
    /// Those of them that were refused.
    pub refused: u64,
    /// The time for which it has kept the node's threads busy, in nanoseconds.
    pub busy_ns: u64,
    /// Its open connections.
    pub connections: u64,
    /// The memory that they hold beside large messages, in bytes.
    pub held_bytes: u64,
}

/// The counts of a connection since they were last collected.
#[derive(Default)]
pub(super) struct LoadCounts {
    pub requests: AtomicU64,
    pub refusals: AtomicU64,
    pub busy_ns: AtomicU64,
}

/// The counts of a node.
pub(super) struct LoadWindows {
    refused: AtomicU64,
    closed: AtomicU64,
    /// The window before the present one, and the present one.
    windows: Mutex<[LoadWindow; 2]>,
}

#[derive(Clone, Default)]
struct LoadWindow {
    began_us: u64,
    /// The counts of the node at its beginning.
    refused: u64,
    closed: u64,
    users: LoadTable,
    addresses: LoadTable,
}

/// Loads by name.
#[derive(Clone, Default)]
struct LoadTable(BTreeMap<String, ClientLoad>);

impl LoadTable {
    fn add(&mut self, name: String, load: &ClientLoad) {
        let names_max = rare::bound("names in a window of load", NAMES_MAX, 2);
        if self.0.len() >= names_max && !self.0.contains_key(&name) {
            let kept = std::mem::take(self).busiest(names_max / 2).into_iter();
            self.0 = kept.map(|it| (it.name.clone(), it)).collect();
        }
        let sum = self.0.entry(name).or_insert_with_key(|name| ClientLoad {
            name: name.clone(),
            ..ClientLoad::default()
        });
        sum.requests += load.requests;
        sum.refused += load.refused;
        sum.busy_ns += load.busy_ns;
        sum.connections += load.connections;
        sum.held_bytes += load.held_bytes;
    }

    /// Returns so many loads, by their time and their memory together: a byte takes about a nanosecond to send.
    fn busiest(self, count: usize) -> Vec<ClientLoad> {
        let mut loads = Vec::from_iter(self.0.into_values());
        loads.sort_by_key(|it| std::cmp::Reverse((it.busy_ns + it.held_bytes, it.requests)));
        loads.truncate(count);
        loads
    }
}

impl LoadWindow {
    fn add(&mut self, account: &ClientAccount, load: &ClientLoad) {
        if let Some(user) = account.share.user() {
            self.users.add(user, load);
        }
        self.addresses.add(account.address.to_string(), load);
    }
}

impl LoadWindows {
    pub fn new(now_us: u64) -> LoadWindows {
        let window = LoadWindow {
            began_us: now_us,
            ..LoadWindow::default()
        };
        LoadWindows {
            refused: AtomicU64::new(0),
            closed: AtomicU64::new(0),
            windows: Mutex::new([window.clone(), window]),
        }
    }

    /// Moves the counts of a connection into the present window.
    pub fn collect(&self, account: &ClientAccount) {
        let load = ClientLoad {
            requests: account.counts.requests.swap(0, Relaxed),
            refused: account.counts.refusals.swap(0, Relaxed),
            busy_ns: account.counts.busy_ns.swap(0, Relaxed),
            ..ClientLoad::default()
        };
        if load.requests + load.busy_ns + load.refused > 0 {
            self.windows.lock()[1].add(account, &load);
        }
    }
}

impl ClientAdmission {
    /// Returns the state in numbers.
    pub fn load(&self) -> LoadFacts {
        let node = &self.0;
        let waiting = node.turns.waiting() + node.budget.waiting() + node.throttle.waiting();
        let (refused, closed) = (
            node.load.refused.load(Relaxed),
            node.load.closed.load(Relaxed),
        );
        let connections = node.accounts.len() as u64;
        let [earlier, _] = &*node.load.windows.lock();
        LoadFacts {
            connections,
            waiting: waiting as u64,
            held_bytes: node.allowance.held() as u64,
            held_bytes_max: node.allowance.limit() as u64,
            refused,
            closed,
            recently_refused: refused.saturating_sub(earlier.refused),
            recently_closed: closed.saturating_sub(earlier.closed),
        }
    }

    /// Returns the busiest clients.
    pub fn busiest(&self) -> LoadReport {
        let accounts = self.0.accounts.all();
        accounts.iter().for_each(|it| self.0.load.collect(it));
        let [mut all, present] = self.0.load.windows.lock().clone();
        (present.users.0.into_iter()).for_each(|(name, load)| all.users.add(name, &load));
        (present.addresses.0.into_iter()).for_each(|(name, load)| all.addresses.add(name, &load));
        for account in &accounts {
            let open = ClientLoad {
                connections: 1,
                held_bytes: account.all_bytes() as u64,
                ..ClientLoad::default()
            };
            all.add(account, &open);
        }
        LoadReport {
            load: self.load(),
            seconds: self.0.clock.now_us().saturating_sub(all.began_us) as f64 / 1e6,
            users: all.users.busiest(NAMES_REPORTED),
            addresses: all.addresses.busiest(NAMES_REPORTED),
        }
    }

    /// Counts a connection that was closed for its memory.
    pub fn count_closed(&self) {
        self.0.load.closed.fetch_add(1, Relaxed);
    }

    pub(super) fn count_refusal(&self) {
        self.0.load.refused.fetch_add(1, Relaxed);
    }

    /// Begins the next window if it is due.
    pub(super) fn roll_load(&self, now_us: u64) {
        let load = &self.0.load;
        if now_us < load.windows.lock()[1].began_us + WINDOW_US {
            return;
        }
        self.0.accounts.all().iter().for_each(|it| load.collect(it));
        let next = LoadWindow {
            began_us: now_us,
            refused: load.refused.load(Relaxed),
            closed: load.closed.load(Relaxed),
            ..LoadWindow::default()
        };
        let [earlier, present] = &mut *load.windows.lock();
        *earlier = std::mem::replace(present, next);
    }
}
