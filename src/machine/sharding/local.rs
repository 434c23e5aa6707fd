//! The data shards as one node sees them: their order, its own replicas, and its way to the others.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU32, AtomicU64, AtomicUsize},
    },
};

use parking_lot::Mutex;

use super::{
    RemoteReplicas, ReservedBatch, SentQuery, ShardAnswer, ShardOrder, ShardPhase, ShardQuery,
    ShardRole, SlotMap, archive::RevisionMarks, feed::EventFeeds, resolve::MergeStall,
};
use crate::{
    KeyRange, Reader,
    env::task::watch,
    lsm::Db,
    types::{Index, NodeId, Revision, ShardId},
};

/// What the machine of the system group shares with the other tasks of its node.
pub struct LocalShards {
    /// The id of the node. Without one, it has all shards.
    node: OnceLock<NodeId>,
    /// A copy of the applied order. It changes before the view does.
    order: Mutex<Option<ShardOrder>>,
    /// Changes with each directive.
    directives: watch::Sender<()>,
    /// The readers of this node's replicas. It also changes with the placement.
    pub(super) replicas: watch::Sender<BTreeMap<ShardId, Arc<Reader>>>,
    /// The replicas on other nodes, while this one runs.
    remote: OnceLock<Weak<dyn RemoteReplicas>>,
    /// The highest compacted revision in their answers.
    pub(super) remote_compacted: AtomicU64,
    /// The highest number of shards in their maps, after a further split.
    pub(super) remote_shards: AtomicU32,
    /// The revision up to which the events of all shards are merged.
    pub(super) resolved: watch::Sender<Revision>,
    /// The events from other nodes, and the right to merge.
    pub(super) feeds: Mutex<EventFeeds>,
    pub(super) stall: Mutex<MergeStall>,
    /// The number of ticks for which the feeds still carry previous values.
    pub(super) previous_ticks: AtomicUsize,
    /// The revisions of the last entries, for the archive.
    pub(super) marks: Mutex<RevisionMarks>,
    /// The state before the last batch of reservations, until the leader takes it.
    reserved: Mutex<Option<ReservedBatch>>,
}

impl Default for LocalShards {
    fn default() -> Self {
        LocalShards {
            node: OnceLock::new(),
            order: Mutex::default(),
            directives: watch::Sender::new(()),
            replicas: watch::Sender::new(BTreeMap::new()),
            remote: OnceLock::new(),
            remote_compacted: 0.into(),
            remote_shards: 0.into(),
            resolved: watch::Sender::new(0),
            feeds: Mutex::default(),
            stall: Mutex::default(),
            previous_ticks: 0.into(),
            marks: Mutex::default(),
            reserved: Mutex::default(),
        }
    }
}

impl LocalShards {
    /// Takes the order of a role as of an entry. If there was none before, the watches have all events up to `whole_until`.
    pub fn replace(&self, role: &ShardRole, index: Index, whole_until: Revision) {
        let Some(order) = role.order() else {
            return;
        };
        if self.order.lock().is_none() {
            self.resolved.send_replace(whole_until);
        }
        self.marks.lock().reset(index, order.revision());
        *self.order.lock() = Some(order.clone());
        self.announce_directives();
        self.announce_placement();
    }

    pub(super) fn change_order(&self, change: impl FnOnce(&mut ShardOrder)) {
        change(self.order.lock().as_mut().expect("the state has an order"));
    }

    pub(super) fn announce_directives(&self) {
        self.directives.send_replace(());
    }

    pub(super) fn announce_placement(&self) {
        self.replicas.send_modify(|_| {});
    }

    pub(super) fn offer_reserved(&self, batch: ReservedBatch) {
        *self.reserved.lock() = Some(batch);
    }

    /// Returns true if this node's own replica serves a shard of this order, even if it has not started yet.
    pub(super) fn serves(&self, order: &ShardOrder, shard: ShardId) -> bool {
        (self.node.get()).is_none_or(|node| order.placement().shard(shard).is_served_by(*node))
    }

    /// Sends a query about a shard to the other nodes that have it.
    pub(super) fn ask(&self, shard: ShardId, query: ShardQuery) -> SentQuery {
        (self.remote()).map_or_else(SentQuery::unanswered, |remote| remote.ask(shard, query))
    }

    /// Returns the replicas on other nodes; `None` once this one has stopped.
    pub(super) fn remote(&self) -> Option<Arc<dyn RemoteReplicas>> {
        self.remote.get()?.upgrade()
    }
}

#[doc(hidden)]
impl Reader {
    /// Returns the role of the machine.
    pub fn phase(&self) -> ShardPhase {
        self.view.borrow().phase
    }

    /// Returns the number of data shards; `None` if the machine has the keys itself.
    pub fn data_shards(&self) -> Option<u32> {
        match self.phase() {
            ShardPhase::Sharded(shards) => Some(shards),
            _ => None,
        }
    }

    /// Returns the slots of the data shards; `None` if the machine has the keys itself.
    pub fn slot_map(&self) -> Option<SlotMap> {
        self.with_map(SlotMap::clone)
    }

    /// Reads them without a copy.
    pub fn with_map<T>(&self, read: impl FnOnce(&SlotMap) -> T) -> Option<T> {
        let view = self.view.borrow();
        let is_part = view.phase == ShardPhase::Part;
        view.map.as_ref().filter(|_| !is_part).map(read)
    }

    /// Returns true if a data shard can have keys of a range.
    pub fn may_have(&self, shard: ShardId, keys: &KeyRange) -> bool {
        self.with_map(|map| map.shards_of(keys).contains(shard)) == Some(true)
    }

    /// Returns true once the machine has ended.
    pub fn is_gone(&self) -> bool {
        self.view.is_closed()
    }

    /// Waits until the machine has another role; for ever if it is gone.
    pub async fn leaves(&self, phase: ShardPhase) {
        let mut view = self.view.clone();
        if view.wait_for(|view| view.phase != phase).await.is_err() {
            pending().await
        }
    }

    /// Reads the applied order of the data shards; `None` if there are none.
    pub fn with_order<T>(&self, read: impl FnOnce(&ShardOrder) -> T) -> Option<T> {
        self.shards.order.lock().as_ref().map(read)
    }

    /// Does the same if the order has a shard. After a restart, the replica of a shard may run before its split is applied again.
    pub fn with_order_of<T>(
        &self,
        shard: ShardId,
        read: impl FnOnce(&ShardOrder) -> T,
    ) -> Option<T> {
        self.with_order(|order| order.map().all().contains(shard).then(|| read(order)))?
    }

    /// Returns a channel that changes with each directive and each decision.
    pub fn directives(&self) -> watch::Receiver<()> {
        self.shards.directives.subscribe()
    }

    /// Returns a future that waits until the placement or the replicas of this node may have changed since this call.
    pub fn placement_changed(&self) -> impl Future<Output = ()> + use<> {
        let mut replicas = self.shards.replicas.subscribe();
        async move { _ = replicas.changed().await }
    }

    /// Tells the system group's machine its node, and the way to the others.
    pub fn connect_shards(&self, node: NodeId, remote: Weak<dyn RemoteReplicas>) {
        let _ = self.shards.remote.set(remote);
        let _ = self.shards.node.set(node);
    }

    /// Takes over the node and the data shards of the machine that this one replaces.
    pub fn inherit_shards(&self, former: &Reader) {
        if let Some((node, remote)) = former.shards.node.get().zip(former.shards.remote.get()) {
            self.connect_shards(*node, remote.clone());
        }
        (self.shards.replicas).send_replace(former.shards.replicas.send_replace(BTreeMap::new()));
    }

    /// Adds the reader of this node's replica of a data shard.
    pub fn attach_shard(&self, shard: ShardId, reader: Reader) {
        (self.shards.replicas).send_modify(|all| drop(all.insert(shard, Arc::new(reader))));
        self.resolve();
    }

    /// Removes it.
    pub fn detach_shard(&self, shard: ShardId) {
        (self.shards.replicas).send_modify(|all| drop(all.remove(&shard)));
    }

    /// Returns true if the requests of this node for a data shard go to other nodes. A stale reader also reads a replica that is
    /// moving away: in a dispute it must show the data of each voter.
    pub fn is_remote(&self, shard: ShardId) -> bool {
        self.with_order(|order| {
            let local = &self.shards;
            let votes = |node: &NodeId| order.placement().shard(shard).has_voter(*node);
            order.map().all().contains(shard)
                && !local.serves(order, shard)
                && !(self.is_stale() && local.node.get().is_some_and(votes))
        }) == Some(true)
    }

    /// Sends a query about a shard that exists to the other nodes, until one answers. `None` if none does, and this node has got a
    /// replica meanwhile.
    pub async fn ask_shard(
        &self,
        shard: ShardId,
        query: ShardQuery,
    ) -> Option<(NodeId, ShardAnswer)> {
        self.shards.ask(shard, query).answer().await
    }

    /// Returns the revision of this node's replica of a data shard; 0 if there is none.
    pub fn shard_revision(&self, shard: ShardId) -> Revision {
        let replicas = self.shards.replicas.borrow();
        replicas.get(&shard).map_or(0, |reader| reader.revision())
    }

    /// Takes the state before the reservations that follow a revision; `None` if later ones have aborted them.
    pub fn take_reserved(&self, base: Revision) -> Option<ReservedBatch> {
        (self.shards.reserved.lock()).take_if(|batch| batch.base() == base)
    }

    /// Returns true if this holds for the engine of this machine, and for those of the data shards on this node.
    pub(crate) fn all_engines(&self, holds: impl Fn(&Db) -> bool) -> bool {
        let replicas = self.shards.replicas.borrow();
        holds(&self.db) && replicas.values().all(|reader| holds(&reader.db))
    }
}
