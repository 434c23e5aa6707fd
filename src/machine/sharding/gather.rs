//! The shards of one read.
//!
//! A reader *gathers* the shards that it needs: each must have applied all that was assigned to it up to the revision of the read.
//! It waits for that on its own node, and names the revision to the others (`remote`). It then reads their engines as one
//! (`keyspace`).

use std::{
    future::pending,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::Bytes;

use super::{RemoteShard, SHARDS_MAX, ShardPhase, ShardSet, SlotMap};
use crate::{
    KeyRange, MachineError, RangeEnd, Reader, Snapshot, Txn,
    env::task::select,
    kv::{
        batch_keys::{BatchKeys, StoredRangeRead},
        keyspace::{PinnedKeys, ShardEngine},
        mvcc,
        txn::readable,
        txn_reads::visit_reads,
    },
    lsm::ValuePart,
    read::{range_summaries::PartialSummary, reader::View},
    types::{Revision, ShardId},
};

/// The most first pages of ranges that one read asks for ahead: as many as one range has with the most shards.
const RANGES_AHEAD: usize = SHARDS_MAX as usize;

/// Some of the shards, with the number of all, which tells their map.
pub type SomeShards = (u32, ShardSet);

/// Replicas that have applied everything up to the revision of a read.
pub struct GatheredShards {
    /// The slots that the read expects them to have.
    map: SlotMap,
    /// The shards by id, each with the revision that it has reached.
    replicas: Vec<(ShardId, Revision, GatheredReplica)>,
    /// The keys in memory, if the read is that of a batch of transactions.
    pub(crate) batch: BatchKeys,
}

/// Each read gathers its own replicas, so a value equals only itself.
impl PartialEq for GatheredShards {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

enum GatheredReplica {
    /// One on this node, with its number of installs.
    Local(Arc<Reader>, u64),
    /// Any on the other nodes.
    Remote(RemoteShard),
}

impl GatheredShards {
    /// Waits until each of these shards that this node serves has reached its revision.
    pub(super) async fn at(system: &Reader, map: SlotMap, needs: Vec<(ShardId, Revision)>) -> Self {
        let mut replicas = Vec::with_capacity(needs.len());
        for (shard, need) in needs {
            let replica = GatheredReplica::at(system, shard, map.shards(), need).await;
            replicas.push((shard, need, replica));
        }
        GatheredShards {
            map,
            replicas,
            batch: BatchKeys::default(),
        }
    }

    /// Returns true if no replica was replaced, removed or split, and none has compacted a revision.
    pub fn is_valid(&self, revision: Revision) -> bool {
        self.replicas.iter().all(|(.., replica)| match replica {
            GatheredReplica::Local(reader, installs) => {
                reader.is_same(*installs)
                    && reader.compacted() <= revision
                    && reader.view.borrow().shards() <= self.map.shards()
            }
            GatheredReplica::Remote(shard) => shard.is_valid(revision),
        })
    }

    /// Returns the revision that a shard must have reached; `None` if it was not gathered.
    pub(super) fn need(&self, shard: ShardId) -> Option<Revision> {
        self.find(shard).map(|(_, need, _)| *need)
    }

    /// Returns the shards; `None` if they are all of the cluster.
    pub(crate) fn partial(&self) -> Option<SomeShards> {
        let shards: ShardSet = self.replicas.iter().map(|(shard, ..)| *shard).collect();
        (shards != self.map.all()).then_some((self.map.shards(), shards))
    }

    /// Returns true if the shard of a key was gathered.
    pub(crate) fn has_shard_of(&self, key: &[u8]) -> bool {
        self.find(self.map.shard_of(key)).is_some()
    }

    /// Returns the engine that has a key. Panics if its shard was not gathered.
    pub(crate) fn engine_of(&self, key: &[u8]) -> ShardEngine<'_> {
        let found = self.find(self.map.shard_of(key));
        found.expect("the shard was gathered").2.engine()
    }

    /// Returns all engines.
    pub(crate) fn engines(&self) -> impl Iterator<Item = ShardEngine<'_>> {
        self.replicas.iter().map(|(.., replica)| replica.engine())
    }

    /// Announces lookups of users' keys in their order, so that other nodes are asked for many at a time.
    pub(crate) fn expect<'a>(&self, keys: impl Iterator<Item = (&'a Bytes, Revision, ValuePart)>) {
        if !self.has_remote() {
            return;
        }
        for (key, at, part) in keys {
            if let ShardEngine::Remote(shard) = self.engine_of(key) {
                shard.expect(mvcc::stored_key(key).into(), at, part);
            }
        }
    }

    /// Announces the reads of both branches of a transaction on a view, except those of the latest keys that are `shared`.
    pub(crate) fn expect_txn(&self, txn: &Txn, view: &View, shared: &[StoredRangeRead]) {
        if !self.has_remote() {
            return;
        }
        visit_reads(txn, &mut |keys, revision, part| {
            let Ok(at) = readable(revision, view.compacted, view.revision) else {
                return;
            };
            if keys.end == RangeEnd::Single {
                self.expect([(&keys.start, at, part)].into_iter());
            } else if let Some(read) = range_read(keys, part)
                && !(revision == 0 && shared.contains(&read))
            {
                self.expect_range(&read, at);
            }
        });
    }

    /// Announces the read of a range.
    pub(super) fn expect_range(&self, (bounds, is_whole): &StoredRangeRead, at: Revision) {
        let part = mvcc::part(*is_whole);
        (self.remote()).for_each(|shard| shard.expect_range(bounds.clone(), at, part));
    }

    /// Asks all shards on other nodes for what was announced, at the same time.
    pub(crate) async fn fetch_expected(&self) {
        let ranges_ahead = RANGES_AHEAD / self.remote().count().max(1);
        let fetches = self.remote().map(|it| it.fetch_expected(ranges_ahead));
        for fetch in Vec::from_iter(fetches) {
            fetch.await;
        }
    }

    /// Returns true if some of the shards are on other nodes.
    pub(crate) fn has_remote(&self) -> bool {
        self.remote().next().is_some()
    }

    /// Adds up the summaries of a range that the replicas make, all at the same time.
    pub(crate) async fn summarise(
        &self,
        keys: &KeyRange,
        at: Revision,
        is_kept: bool,
    ) -> Result<PartialSummary, MachineError> {
        let asked = Vec::from_iter(self.remote().map(|it| it.summarise(keys, at, is_kept)));
        let mut all = PartialSummary::default();
        for (_, need, replica) in &self.replicas {
            if let GatheredReplica::Local(reader, _) = replica {
                all.add(reader.summarise(keys, at.min(*need), is_kept).await?);
            }
        }
        for summary in asked {
            all.add(summary.await);
        }
        Ok(all)
    }

    fn find(&self, shard: ShardId) -> Option<&(ShardId, Revision, GatheredReplica)> {
        let place = self.replicas.binary_search_by_key(&shard, |it| it.0);
        self.replicas.get(place.ok()?)
    }

    fn remote(&self) -> impl Iterator<Item = &RemoteShard> {
        self.engines().filter_map(|engine| match engine {
            ShardEngine::Local(_) => None,
            ShardEngine::Remote(shard) => Some(shard),
        })
    }

    /// Returns true if the view of the system group has the compactions and the splits that these shards are known to have applied.
    fn are_explained_by(&self, system: &Reader) -> impl Fn(&View) -> bool + use<> {
        let mut compacted = 0;
        let mut shards = 0;
        for (.., replica) in &self.replicas {
            let known = match replica {
                GatheredReplica::Local(reader, _) => {
                    let view = reader.view.borrow();
                    (view.compacted, view.shards())
                }
                GatheredReplica::Remote(shard) => {
                    (shard.compacted(), system.shards.remote_shards.load(Relaxed))
                }
            };
            (compacted, shards) = (compacted.max(known.0), shards.max(known.1));
        }
        move |view| view.compacted >= compacted && view.shards() >= shards
    }
}

/// Returns the stored keys of a range; `None` if it is a single key, or has none.
pub(super) fn range_read(keys: &KeyRange, part: ValuePart) -> Option<StoredRangeRead> {
    let range = mvcc::stored_range(keys).filter(|_| keys.end != RangeEnd::Single)?;
    let bounds = [range.start, range.end].map(Bytes::from);
    Some((bounds, part == ValuePart::Whole))
}

impl GatheredReplica {
    async fn at(system: &Reader, shard: ShardId, shards: u32, need: Revision) -> Self {
        loop {
            let changed = system.placement_changed();
            if system.is_remote(shard) {
                return GatheredReplica::Remote(RemoteShard::new(system, shard, shards, need));
            }
            let reader = system.shards.replicas.borrow().get(&shard).cloned();
            let reached = async {
                let reader = reader?;
                let installs = reader.steady_at(need).await?.installs;
                (reader.is_same(installs)).then_some(GatheredReplica::Local(reader, installs))
            };
            select! {
                biased;
                Some(replica) = reached => return replica,
                () = changed => {}
            }
        }
    }

    fn engine(&self) -> ShardEngine<'_> {
        match self {
            GatheredReplica::Local(reader, _) => ShardEngine::Local(&reader.db),
            GatheredReplica::Remote(shard) => ShardEngine::Remote(shard),
        }
    }
}

impl Reader {
    /// Adds the replicas that have a range at a revision to a view. Without shards it stays as it is.
    pub(crate) fn gather(
        &self,
        view: View,
        keys: &KeyRange,
        at: Revision,
    ) -> impl Future<Output = View> {
        self.gather_shards(view, |map| map.shards_of(keys), at)
    }

    /// Does the same for the shards that a read `needs`.
    pub(crate) async fn gather_shards(
        &self,
        view: View,
        needs: impl Fn(&SlotMap) -> ShardSet,
        at: Revision,
    ) -> View {
        match view.phase {
            ShardPhase::Sharded(_) => Box::pin(self.gather_replicas(view, needs, at)).await,
            _ => view,
        }
    }

    async fn gather_replicas(
        &self,
        mut view: View,
        needs: impl Fn(&SlotMap) -> ShardSet,
        at: Revision,
    ) -> View {
        let expected = "a view with shards has an order";
        let map = view.map.clone().expect(expected);
        let set = needs(&map).iter();
        let needs = self.with_order(|order| set.map(|it| (it, order.need(it, at))).collect());
        let needs = needs.expect(expected);
        let gathered = GatheredShards::at(self, map, needs).await;
        if gathered.partial().is_none() {
            // The caches of ranges rely on the recent events up to the revision of a read.
            self.resolve_with(Some((&gathered, at)));
        }
        // The next view must explain why a shard refuses this one.
        let explains = gathered.are_explained_by(self);
        if !explains(&view) {
            let mut own = self.view.clone();
            if own.wait_for(explains).await.is_err() {
                pending::<()>().await;
            }
        }
        view.gathered = Some(Arc::new(gathered));
        view
    }

    /// Returns the view as soon as it is steady and has reached a revision; `None` if the machine is gone before that.
    pub(super) async fn steady_at(&self, need: Revision) -> Option<View> {
        let mut view = self.view.clone();
        let reached = view.wait_for(|view| view.is_steady() && view.revision >= need);
        reached.await.ok().map(|view| view.clone())
    }

    /// Returns true if the replica has been neither replaced by a snapshot nor removed since it had so many installs.
    pub(super) fn is_same(&self, installs: u64) -> bool {
        self.view.borrow().installs == installs && !self.db.is_closed()
    }
}

#[doc(hidden)]
impl Reader {
    /// Returns a shard of these for which a read waits: one that is furthest behind on this node, or does not answer.
    pub fn lagging_shard(&self, shards: ShardSet) -> Option<ShardId> {
        let lag = |shard: ShardId| match self.is_remote(shard) {
            true => (self.shards.remote()?.is_overdue(shard)).then_some((0, shard)),
            false => {
                let reached = self.shard_revision(shard);
                (reached < self.with_order(|order| order.last(shard))?).then_some((reached, shard))
            }
        };
        shards.iter().filter_map(lag).min().map(|(_, shard)| shard)
    }

    /// Waits until this node can read one of so many shards at a revision that was assigned to it.
    pub async fn await_shard(&self, shard: ShardId, shards: u32, need: Revision) {
        if let GatheredReplica::Remote(it) = GatheredReplica::at(self, shard, shards, need).await {
            it.reach().await;
        }
    }

    /// Returns a snapshot of the system group with the keys of all shards. `None` if a shard has been
    /// compacted or replaced since it was taken.
    pub async fn with_all_keys(&self, snapshot: Snapshot) -> Option<Snapshot> {
        let Some(state) = snapshot.state_of_system() else {
            return Some(snapshot);
        };
        let mut view = View::of(&state);
        let compacted = state.compacted;
        view.map = self.slot_map();
        let view = self.gather(view, &KeyRange::all(), state.revision).await;
        let gathered = view.gathered?;
        let pinned = gathered
            .replicas
            .iter()
            .filter_map(|(shard, _, replica)| match replica {
                GatheredReplica::Local(reader, _) => Some(PinnedKeys {
                    snapshot: reader.db.pin(),
                    slots: gathered.map.remaining(*shard),
                }),
                GatheredReplica::Remote(_) => None,
            });
        // Its first queries have the other nodes pin their engines.
        let whole = Snapshot::merged(
            state,
            pinned.collect(),
            gathered.remote().cloned().collect(),
        );
        for shard in Vec::from_iter(gathered.remote()) {
            shard.reach().await;
        }
        gathered.is_valid(compacted).then_some(whole)
    }
}
