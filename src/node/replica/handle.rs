//! The handle by which a node reaches one of its replicas.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use super::{applied_log::AppliedEntries, inbox::Inbox, inputs::LocalRequest};
use crate::{
    cluster::Roster,
    env::{
        Clock, rare,
        task::{Sender, oneshot, watch},
    },
    machine::{Reader, ShardLeader, Snapshot},
    node::{
        Failure, RequestError, ShardStatus,
        error::{interrupted, stopping},
        status::StatusCell,
    },
    raft::RoleName,
    rpc::{LeaderRequest, LeaderResult},
    types::{LogPosition, NodeId, Revision, ShardId},
};

/// The connections from a node to the tasks of a replica.
pub(crate) struct Shard {
    pub id: ShardId,
    pub requests: Sender<LocalRequest>,
    pub peers: Inbox,
    pub board: StatusCell,
    pub reader: Reader,
    pub roster: watch::Receiver<Roster>,
    pub pending_roster: watch::Receiver<Roster>,
    pub low_on_space: watch::Receiver<BTreeSet<NodeId>>,
    pub damage: watch::Receiver<Option<String>>,
    pub failure: Failure,
    pub clock: Clock,
    /// True once the state has had every acknowledged write. Until then it may be of any age, or empty.
    pub has_caught_up: AtomicBool,
    /// The greatest revision in any reply. A client that has seen it expects to see it again on this node.
    pub replied: AtomicU64,
    /// The revision that the system group had reached on this node when a repair began; else 0.
    pub former_revision: Revision,
}

/// The way to a node's replica of the system group, which a repair replaces. Whatever is derived from its state belongs to one
/// [`Shard`], and must be derived again from the next one.
#[derive(Clone)]
pub(crate) struct SystemLink(pub watch::Sender<Option<Arc<Shard>>>);

impl SystemLink {
    /// Returns the present replica.
    pub fn get(&self) -> Arc<Shard> {
        let present = self.0.borrow().clone();
        present.expect("the replica of the system group is assembled first")
    }

    /// Lets its watches see what the replicas of this node have applied.
    pub fn resolve(&self) {
        let present = self.0.borrow().clone();
        if let Some(present) = present {
            present.reader.resolve();
        }
    }

    /// Returns true if `replica` is the present one.
    pub fn is(&self, replica: &Arc<Shard>) -> bool {
        (self.0.borrow().as_ref()).is_some_and(|present| Arc::ptr_eq(present, replica))
    }

    /// Returns a future that waits until another replica has taken the place of the present one.
    pub fn replaced(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.0.subscribe();
        async move { _ = changes.changed().await }
    }
}

impl Shard {
    /// Returns the revision of the state. Until that has caught up after a repair, it is at least the one before, so that
    /// the header of a response does not go back.
    pub fn reached(&self) -> Revision {
        match self.has_caught_up.load(Ordering::Acquire) {
            true => self.reader.revision(),
            false => self.reader.revision().max(self.former_revision),
        }
    }
    /// Has the leader execute a request. Waits for a leader until `expires_us` by this node's clock.
    pub async fn ask_leader(
        &self,
        request: LeaderRequest,
        expires_us: u64,
    ) -> Result<LeaderResult, RequestError> {
        let arrived_us = self.clock.now_us();
        let request = |waiter| LocalRequest::Leader {
            request,
            waiter,
            arrived_us,
            expires_us,
        };
        self.ask(request, interrupted).await
    }

    /// Waits until the replica has applied every write that was acknowledged before the call. An idle sole voter has, and the
    /// read then stays on the thread of its connection.
    pub async fn catch_up(&self) -> Result<(), RequestError> {
        if self.board.is_current() && !self.requests.is_closed() {
            rare::probe("a sole voter served a read without its replica loop");
            return self.failure.check();
        }
        let busy = || RequestError::Unavailable("too many reads".into());
        self.ask(|waiter| LocalRequest::Read { waiter }, busy).await
    }

    /// Returns a snapshot of the state machine.
    pub async fn snapshot(&self) -> Result<Snapshot, RequestError> {
        let busy = || RequestError::Unavailable("the state machine is busy".into());
        self.ask(|waiter| LocalRequest::Snapshot { waiter }, busy)
            .await
    }

    /// Returns the applied entries after a position; `None` if the log does not contain it.
    pub async fn applied_after(
        &self,
        after: LogPosition,
        bytes_max: usize,
    ) -> Result<Option<AppliedEntries>, RequestError> {
        let request = |waiter| LocalRequest::Log {
            after,
            bytes_max,
            waiter,
        };
        self.ask(request, stopping).await
    }

    /// Sends a request, and waits for its answer. Errors: the failure of the node, or else `unanswered`.
    pub async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> LocalRequest,
        unanswered: fn() -> RequestError,
    ) -> Result<T, RequestError> {
        let (waiter, answer) = oneshot::channel();
        self.send(request(waiter)).await?;
        answer
            .await
            .or_else(|_| self.failure.check().and(Err(unanswered())))
    }

    /// Sends a request. Errors: the node has failed, or the replica has ended.
    pub async fn send(&self, request: LocalRequest) -> Result<(), RequestError> {
        self.failure.check()?;
        let sent = self.requests.send(request).await;
        sent.or_else(|_| self.failure.check().and(Err(stopping())))
    }

    /// Returns this node's estimate of the group's log time, in milliseconds.
    pub fn log_time_ms(&self) -> u64 {
        (self.board.log_time_ms(self.clock.now_us())).max(self.reader.log_time_ms())
    }

    /// Returns the members beside `own`, as of the latest list in the state or the log.
    pub fn other_members(&self, own: NodeId) -> Vec<NodeId> {
        let (applied, pending) = (self.roster.borrow(), self.pending_roster.borrow());
        let latest = std::cmp::max_by_key(pending, applied, |roster| roster.since);
        let members = latest.membership.members().into_iter();
        members.filter(|member| *member != own).collect()
    }

    /// Returns the status of the replica.
    pub fn status(&self) -> ShardStatus {
        ShardStatus {
            shard: self.id,
            roster: self.roster.borrow().clone(),
            followers: match self.board.read().role {
                RoleName::Leader => self.board.followers().clone(),
                _ => Default::default(),
            },
            raft: self.board.read(),
            revision: self.reached(),
            compacted: self.reader.compacted(),
            low_on_space: self.low_on_space.borrow().clone(),
            alarms: self.reader.settings().alarms.clone(),
            damage: self.damage.borrow().clone(),
            lsm: self.reader.stats(),
        }
    }

    /// Returns the state of the replica if it leads.
    pub fn as_leader(&self) -> Option<ShardLeader> {
        let raft = self.board.read();
        (raft.role == RoleName::Leader).then(|| ShardLeader {
            term: raft.term,
            applied: raft.applied,
            revision: self.reader.revision(),
            bytes: self.reader.stats().bytes(),
        })
    }
}
