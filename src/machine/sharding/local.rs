//! The data shards on one node, as the readers of its system group see them.
//!
//! A reader *gathers* the shards that it needs: it waits until each has applied all that was assigned to it up to the revision
//! of the read. It then reads their engines as one (`keyspace`).

use std::{collections::BTreeMap, future::pending, sync::Arc};

use parking_lot::Mutex;

use super::{ReservedBatch, ShardOrder, ShardPhase, ShardRole, ShardSet, owner_of, slot_of};
use crate::{
    KeyRange, Reader, Snapshot,
    env::task::watch,
    lsm::Db,
    reader::View,
    types::{Revision, ShardId},
};

/// What the machine of the system group shares with the other tasks of its node.
pub struct LocalShards {
    /// A copy of the applied order. It changes before the view does.
    order: Mutex<Option<ShardOrder>>,
    /// Changes with each directive.
    directives: watch::Sender<()>,
    /// The readers of the data shards.
    replicas: watch::Sender<BTreeMap<ShardId, Arc<Reader>>>,
    /// The revision up to which the events of all shards are merged.
    resolved: watch::Sender<Revision>,
    /// The right to merge further events.
    merging: Mutex<()>,
    /// The state before the last batch of reservations, until the leader takes it.
    reserved: Mutex<Option<ReservedBatch>>,
}

/// Replicas that have applied everything up to the revision of a read.
pub struct GatheredShards {
    /// The number of shards in the cluster.
    shards: u32,
    /// The replicas by id, each with its number of installs.
    replicas: Vec<(ShardId, Arc<Reader>, u64)>,
}

impl Default for LocalShards {
    fn default() -> Self {
        LocalShards {
            order: Mutex::default(),
            directives: watch::Sender::new(()),
            replicas: watch::Sender::new(BTreeMap::new()),
            resolved: watch::Sender::new(0),
            merging: Mutex::default(),
            reserved: Mutex::default(),
        }
    }
}

impl LocalShards {
    /// Takes the order of a role. If there was none before, the watches have all events up to `whole_until`.
    pub fn replace(&self, role: &ShardRole, whole_until: Revision) {
        let Some(order) = role.order() else {
            return;
        };
        if self.order.lock().is_none() {
            self.resolved.send_replace(whole_until);
        }
        *self.order.lock() = Some(order.clone());
        self.announce_directives();
    }

    pub(super) fn change_order(&self, change: impl FnOnce(&mut ShardOrder)) {
        change(self.order.lock().as_mut().expect("the state has an order"));
    }

    pub(super) fn announce_directives(&self) {
        self.directives.send_replace(());
    }

    pub(super) fn offer_reserved(&self, batch: ReservedBatch) {
        *self.reserved.lock() = Some(batch);
    }
}

impl GatheredShards {
    /// Waits until each of these replicas exists and has reached its revision; for ever if one has ended.
    pub(super) async fn at(system: &Reader, shards: u32, needs: Vec<(ShardId, Revision)>) -> Self {
        let mut replicas = Vec::with_capacity(needs.len());
        for (shard, need) in needs {
            let mut all = system.shards.replicas.subscribe();
            let all = all.wait_for(|all| all.contains_key(&shard)).await;
            let reader = all.map(|all| all[&shard].clone());
            let reader = reader.expect("the system's reader has the sender");
            let mut view = reader.view.clone();
            let reached = view.wait_for(|view| view.is_steady() && view.revision >= need);
            let installs = reached.await.map(|view| view.installs);
            match installs {
                Ok(installs) => replicas.push((shard, reader, installs)),
                Err(_) => pending().await,
            }
        }
        GatheredShards { shards, replicas }
    }

    /// Returns true if no snapshot has replaced a replica, and none has compacted a revision.
    pub fn is_valid(&self, revision: Revision) -> bool {
        self.replicas.iter().all(|(_, reader, installs)| {
            let now = reader.view.borrow();
            now.installs == *installs && now.compacted <= revision
        })
    }

    /// Returns the engine that has a key. Panics if its shard was not gathered.
    pub fn db_of(&self, key: &[u8]) -> &Db {
        let shard = owner_of(slot_of(key), self.shards);
        let place = self.replicas.binary_search_by_key(&shard, |it| it.0);
        &self.replicas[place.expect("the shard was gathered")].1.db
    }

    /// Returns all engines.
    pub fn dbs(&self) -> impl Iterator<Item = &Db> {
        self.replicas.iter().map(|(_, reader, _)| &reader.db)
    }
}

impl Reader {
    /// Adds the replicas that have a range at a revision to a view. Without shards it stays as it is.
    pub(crate) async fn gather(&self, view: View, keys: &KeyRange, at: Revision) -> View {
        match view.phase {
            ShardPhase::Sharded(shards) => {
                Box::pin(self.gather_shards(view, ShardSet::of_keys(keys, shards), at)).await
            }
            _ => view,
        }
    }

    /// Does the same for these shards of a sharded cluster.
    pub(crate) async fn gather_shards(&self, mut view: View, set: ShardSet, at: Revision) -> View {
        let needs = self.with_order(|order| {
            let needs = set.iter().map(|shard| (shard, order.last(shard).min(at)));
            (order.shards(), needs.collect())
        });
        let (shards, needs) = needs.expect("a view with shards has an order");
        let gathered = GatheredShards::at(self, shards, needs).await;
        if set == ShardSet::all(shards) {
            // The caches of ranges rely on the recent events up to the revision of a read.
            self.resolve_through(at);
        }
        // The next view must explain why a shard refuses this one.
        let replicas = gathered.replicas.iter();
        let compacted = replicas.map(|it| it.1.compacted()).max().unwrap_or(0);
        if compacted > view.compacted {
            let mut own = self.view.clone();
            if own.wait_for(|it| it.compacted >= compacted).await.is_err() {
                pending::<()>().await;
            }
        }
        view.gathered = Some(Arc::new(gathered));
        view
    }

    /// Merges the events up to where all shards are complete. That is known to be the case up to `known`.
    fn resolve_through(&self, known: Revision) {
        let local = &self.shards;
        let _merging = local.merging.lock();
        let replicas = local.replicas.borrow();
        let complete = self.with_order(|order| {
            let behind = ShardSet::all(order.shards()).iter().filter_map(|shard| {
                let reached = replicas.get(&shard).map_or(0, |reader| reader.revision());
                Some(reached).filter(|reached| *reached < order.last(shard))
            });
            behind.min().unwrap_or(order.revision())
        });
        let (before, through) = (*local.resolved.borrow(), complete.unwrap_or(0).max(known));
        if through > before {
            let sources = replicas.values().map(|reader| &reader.recent);
            self.recent.merge(sources, before, through);
            local.resolved.send_replace(through);
        }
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

    /// Returns a channel that changes with each directive and each decision.
    pub fn directives(&self) -> watch::Receiver<()> {
        self.shards.directives.subscribe()
    }

    /// Adds the reader of this node's replica of a data shard.
    pub fn attach_shard(&self, shard: ShardId, reader: Reader) {
        (self.shards.replicas).send_modify(|all| drop(all.insert(shard, Arc::new(reader))));
        self.resolve();
    }

    /// Returns the revision of this node's replica of a data shard; 0 if there is none.
    pub fn shard_revision(&self, shard: ShardId) -> Revision {
        let replicas = self.shards.replicas.borrow();
        replicas.get(&shard).map_or(0, |reader| reader.revision())
    }

    /// Returns the shard of a range that is furthest behind on this node; `None` if none is.
    pub fn lagging_shard(&self, keys: &KeyRange) -> Option<ShardId> {
        let shards = ShardSet::of_keys(keys, self.data_shards()?).iter();
        let reached = shards.map(|shard| (self.shard_revision(shard), shard));
        let is_behind = |(reached, shard): &(Revision, ShardId)| {
            self.with_order(|order| *reached < order.last(*shard)) == Some(true)
        };
        reached.filter(is_behind).min().map(|(_, shard)| shard)
    }

    /// Shows the watches what all shards have applied. To be called after entries of any group.
    pub fn resolve(&self) {
        if self.data_shards().is_some() {
            self.resolve_through(0);
        }
    }

    /// Returns the latest revision up to which watches can have all events.
    pub fn resolved(&self) -> Revision {
        let view = self.view.borrow();
        match view.phase {
            ShardPhase::Sharded(_) => *self.shards.resolved.borrow(),
            _ => view.revision,
        }
    }

    /// Waits until a revision of a sharded cluster is [resolved](Self::resolved).
    pub async fn resolves(&self, revision: Revision) {
        let mut resolved = self.shards.resolved.subscribe();
        let _ = resolved.wait_for(|resolved| *resolved >= revision).await;
    }

    /// Takes the state before the reservations that follow a revision; `None` if later ones have aborted them.
    pub fn take_reserved(&self, base: Revision) -> Option<ReservedBatch> {
        (self.shards.reserved.lock()).take_if(|batch| batch.base() == base)
    }

    /// Returns a snapshot of the system group with the keys of all shards, in the format of one. `None` if a shard has been
    /// compacted or replaced since it was taken.
    pub async fn with_all_keys(&self, snapshot: Snapshot) -> Option<Snapshot> {
        let Some(state) = snapshot.state_of_system() else {
            return Some(snapshot);
        };
        let view = View::of(&state);
        let view = self.gather(view, &KeyRange::all(), state.revision).await;
        let gathered = view.gathered?;
        let pinned = gathered.dbs().map(Db::pin).collect();
        (gathered.is_valid(state.compacted)).then(|| Snapshot::merged(state, pinned))
    }

    /// Returns true if this holds for the engine of this machine, and for those of the data shards.
    pub(crate) fn all_engines(&self, holds: impl Fn(&Db) -> bool) -> bool {
        let replicas = self.shards.replicas.borrow();
        holds(&self.db) && replicas.values().all(|reader| holds(&reader.db))
    }
}
