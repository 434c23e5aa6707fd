//! The account of a connection: the memory that it holds, and the work that it causes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use super::{
    ClientAdmission, ConnectionBudget, WorkClass,
    client_task::RecentWork,
    fair_queue::{FairShare, NO_USER},
    load::LoadCounts,
    overloaded,
};
use crate::{
    GatewayError, GatewayResult,
    env::{rare, task::Notify},
};

/// The memory of a connection without requests, in bytes.
const CONNECTION_BYTES: usize = 32 << 10;

/// The kinds of memory that a connection holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemoryKind {
    /// Requests that end by themselves, with their small messages.
    Requests,
    /// Responses that the client has not read.
    Output,
    /// Streams and their watches.
    Streams,
    /// The streams of strangers.
    StrangerStreams,
}

/// The open connections of a node.
#[derive(Default)]
pub(super) struct Accounts(Mutex<AccountTable>);

#[derive(Default)]
struct AccountTable {
    count: u64,
    open: BTreeMap<u64, Weak<ClientAccount>>,
    /// The names of their users.
    users: BTreeSet<Arc<str>>,
}

/// The account of a connection.
pub struct ClientAccount {
    pub(super) admission: ClientAdmission,
    /// Its place among all connections so far.
    pub(super) number: u64,
    pub(super) address: IpAddr,
    pub(crate) share: Arc<FairShare>,
    budget: ConnectionBudget,
    /// The bytes of each kind.
    held: [AtomicUsize; MemoryKind::StrangerStreams as usize + 1],
    /// The number of times that its client has taken output.
    progress: AtomicU64,
    /// The number of its responses that wait for memory.
    held_back: AtomicUsize,
    pub(super) work: RecentWork,
    pub(super) counts: LoadCounts,
    /// True once it was told to close. Its memory returns a little later.
    is_closing: AtomicBool,
    close: Notify,
}

/// Memory in an account. It leaves that when this is dropped.
pub struct Charge {
    account: Arc<ClientAccount>,
    kind: MemoryKind,
    bytes: AtomicUsize,
}

/// A response that waits for memory, until this is dropped.
pub struct HeldBack<'a>(&'a ClientAccount);

impl ClientAdmission {
    /// Opens the account of a connection from this address.
    pub fn connect(&self, address: IpAddr) -> Arc<ClientAccount> {
        let share = Arc::<FairShare>::default();
        share.set_user(NO_USER, || self.0.accounts.user(NO_USER));
        let mut table = self.0.accounts.0.lock();
        table.count += 1;
        let account = Arc::new(ClientAccount {
            admission: self.clone(),
            number: table.count,
            address,
            budget: self.0.budget.connection(share.clone()),
            share,
            held: Default::default(),
            progress: AtomicU64::new(0),
            held_back: AtomicUsize::new(0),
            work: RecentWork::default(),
            counts: LoadCounts::default(),
            is_closing: AtomicBool::new(false),
            close: Notify::new(),
        });
        table.open.insert(account.number, Arc::downgrade(&account));
        self.0.allowance.held.fetch_add(CONNECTION_BYTES, Relaxed);
        account
    }

    /// Returns a connection's part of the memory for large messages, for a protocol that takes one for each command. It waits in the
    /// place of this account, if there is one.
    pub fn further_budget(&self, account: Option<&ClientAccount>) -> ConnectionBudget {
        (self.0.budget).connection(account.map(|it| it.share.clone()).unwrap_or_default())
    }
}

impl Accounts {
    pub fn len(&self) -> usize {
        self.0.lock().open.len()
    }

    /// Returns all accounts, the oldest first. Forgets the users without one.
    pub fn all(&self) -> Vec<Arc<ClientAccount>> {
        let mut table = self.0.lock();
        table.users.retain(|name| Arc::strong_count(name) > 1);
        table.open.values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the one copy of a user's name.
    fn user(&self, name: &str) -> Arc<str> {
        let users = &mut self.0.lock().users;
        users.get(name).cloned().unwrap_or_else(|| {
            let name = Arc::<str>::from(name);
            users.insert(name.clone());
            name
        })
    }
}

impl ClientAccount {
    /// Returns its part of the memory for large messages.
    pub fn budget(&self) -> &ConnectionBudget {
        &self.budget
    }

    /// Records the user whom it serves. That user's connections together get as much as another user's.
    pub fn set_user(&self, name: &str) {
        (self.share).set_user(name, || self.admission.0.accounts.user(name));
    }

    /// Counts the result of a read, also if it is dropped.
    pub(crate) fn count_result(&self, bytes: usize) {
        self.work.count(bytes);
    }

    /// Counts a command or a page of events of this size, which is no [request](Self::begin) with an end of its own.
    pub fn count_step(&self, bytes: usize) {
        self.work.count(bytes);
        self.work.end();
    }

    /// Counts a request for the report of the load.
    pub fn count_request(&self) {
        self.counts.requests.fetch_add(1, Relaxed);
    }

    /// Counts a request that is refused because of the load.
    pub fn count_refusal(&self) {
        self.counts.refusals.fetch_add(1, Relaxed);
        self.admission.count_refusal();
    }

    /// Counts such a request, and returns its error.
    pub fn refuse(&self, reason: &str) -> GatewayError {
        self.count_refusal();
        overloaded(reason)
    }

    /// Charges output that its client has not read yet.
    pub fn charge_output(self: &Arc<Self>, bytes: usize) -> Charge {
        self.charge(MemoryKind::Output, bytes)
    }

    /// Records that a response waits for memory. Its client is not to blame for taking no output meanwhile.
    pub fn hold_back(&self) -> HeldBack<'_> {
        self.held_back.fetch_add(1, Relaxed);
        HeldBack(self)
    }

    /// Waits until the connection has to close.
    pub async fn closed(&self) {
        self.close.notified().await;
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }

    /// Tells the connection to close. False if it was told before.
    pub(super) fn close(&self) -> bool {
        self.close.notify_one();
        !self.is_closing.swap(true, Relaxed)
    }

    pub(super) fn charge(self: &Arc<Self>, kind: MemoryKind, bytes: usize) -> Charge {
        let charge = Charge {
            account: self.clone(),
            kind,
            bytes: AtomicUsize::new(0),
        };
        charge.add(bytes);
        charge
    }

    /// Errors: memory is short, and the connection has more than its share of this kind, apart from `own_bytes`.
    pub(super) fn check_share(
        &self,
        kind: MemoryKind,
        own_bytes: usize,
        class: impl FnOnce() -> WorkClass,
    ) -> GatewayResult {
        let node = &self.admission.0;
        let bytes = match kind {
            MemoryKind::Requests => self.request_bytes(),
            MemoryKind::Output => self.held(MemoryKind::Output),
            MemoryKind::Streams | MemoryKind::StrangerStreams => self.stream_bytes(),
        };
        let bytes = bytes.saturating_sub(own_bytes);
        if node.allowance.admits(bytes, || node.accounts.len(), class) {
            return Ok(());
        }
        rare::probe("a connection above its share was refused");
        Err(self.refuse(
            "this connection has more than its share of the node's memory: open fewer streams and send fewer requests at a time, \
             read their responses, or raise `--memory`",
        ))
    }

    pub(super) fn held(&self, kind: MemoryKind) -> usize {
        self.held[kind as usize].load(Relaxed)
    }

    /// Returns the most that it holds of one kind, in bytes.
    pub(super) fn largest_bytes(&self) -> usize {
        self.request_bytes().max(self.stream_bytes())
    }

    /// Returns all that it holds beside large messages, in bytes.
    pub(super) fn all_bytes(&self) -> usize {
        CONNECTION_BYTES + self.held.iter().map(|it| it.load(Relaxed)).sum::<usize>()
    }

    /// Returns a number that changes whenever its client takes output; `None` while that is held back.
    pub(super) fn progress(&self) -> Option<u64> {
        (self.held_back.load(Relaxed) == 0).then(|| self.progress.load(Relaxed))
    }

    fn request_bytes(&self) -> usize {
        self.held(MemoryKind::Requests) + self.held(MemoryKind::Output)
    }

    fn stream_bytes(&self) -> usize {
        self.held(MemoryKind::Streams) + self.held(MemoryKind::StrangerStreams)
    }
}

impl Drop for ClientAccount {
    fn drop(&mut self) {
        let node = &self.admission.0;
        node.accounts.0.lock().open.remove(&self.number);
        node.allowance.held.fetch_sub(CONNECTION_BYTES, Relaxed);
        node.load.collect(self);
    }
}

impl Drop for HeldBack<'_> {
    fn drop(&mut self) {
        self.0.progress.fetch_add(1, Relaxed);
        self.0.held_back.fetch_sub(1, Relaxed);
    }
}

impl Charge {
    /// Returns its size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Grows by so many bytes.
    pub fn add(&self, bytes: usize) {
        if bytes > 0 {
            self.totals()
                .for_each(|it| _ = it.fetch_add(bytes, Relaxed));
            self.bytes.fetch_add(bytes, Relaxed);
        }
    }

    /// Returns all of it.
    pub fn clear(&self) {
        if self.bytes() == 0 {
            return;
        }
        let bytes = self.bytes.swap(0, Relaxed);
        self.totals()
            .for_each(|it| _ = it.fetch_sub(bytes, Relaxed));
        if self.kind == MemoryKind::Output {
            self.account.progress.fetch_add(1, Relaxed);
        }
    }

    /// Returns the sums of which it is a part.
    fn totals(&self) -> impl Iterator<Item = &AtomicUsize> {
        let allowance = &self.account.admission.0.allowance;
        let strangers = (self.kind == MemoryKind::StrangerStreams).then_some(&allowance.strangers);
        let own = &self.account.held[self.kind as usize];
        [own, &allowance.held].into_iter().chain(strangers)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.clear();
    }
}
