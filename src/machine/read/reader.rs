//! Reading while entries are applied.

use std::{
    collections::BTreeSet,
    error::Error,
    sync::{Arc, atomic::AtomicUsize},
};

use super::{
    attempts::ReadAttempts, count_cache::CountCache, hot_ranges::HotRanges,
    range_summaries::RangeSummaries,
};
use crate::{
    Bounds, Caller, ClusterSettings, Page, Query, QueryError, Reply, Txn,
    auth::check_txn,
    env::{rare, task::watch},
    kv::{
        keyspace::Keyspace,
        scan_turns::{ScanTurn, ScanTurns, Slices},
        txn::{Stop, plan, readable},
        txn_reads::oldest_read,
    },
    lease::{deadlines::DeadlineBoard, leases::Leases},
    lsm::{self, Db, Finding, LsmError},
    mirror::MirrorState,
    sharding::{Footprint, GatheredShards, LocalShards, ShardPhase, SlotMap},
    state::{State, origin::Origin},
    types::{NodeId, Revision},
    watch::{catch_up::HistoryCache, events::RecentEvents},
};

/// Reads one shard's data, as of a revision that is wholly there, on behalf of a caller. Clones are cheap.
#[derive(Clone)]
pub struct Reader {
    pub(crate) db: Db,
    pub(crate) view: watch::Receiver<View>,
    pub(crate) bounds: Bounds,
    pub(crate) caches: Arc<ReadCaches>,
    pub(crate) turns: ScanTurns,
    pub(crate) recent: RecentEvents,
    pub(crate) caller: Caller,
    pub(crate) shards: Arc<LocalShards>,
    /// The oldest revision that a query of the present may show. `None` if it must show the latest one.
    floor: Option<Revision>,
}

/// The results of earlier reads, which all readers of a shard share.
pub(crate) struct ReadCaches {
    pub(super) counts: CountCache,
    pub summaries: RangeSummaries,
    pub(super) hot: HotRanges,
    pub history: HistoryCache,
    pub deadlines: DeadlineBoard,
    /// The number of leases.
    pub leases: AtomicUsize,
}

impl ReadCaches {
    /// Creates empty caches, with this much memory for the history, and as much for hot ranges.
    pub fn new(history_bytes: usize) -> Self {
        ReadCaches {
            counts: CountCache::default(),
            summaries: RangeSummaries::default(),
            hot: HotRanges::new(history_bytes),
            history: HistoryCache::new(history_bytes),
            deadlines: DeadlineBoard::default(),
            leases: 0.into(),
        }
    }

    /// Empties these two caches, and gives them another size.
    pub fn resize(&self, history_bytes: usize) {
        self.hot.resize(history_bytes);
        self.history.resize(history_bytes);
    }
}

/// The state that readers see.
#[derive(Clone, PartialEq)]
pub(crate) struct View {
    /// The latest revision all of whose changes are in the engine.
    pub revision: Revision,
    /// The oldest readable revision.
    pub compacted: Revision,
    /// Counts up when a snapshot begins to replace the engine's content, and again when it has:
    /// while it is odd, nothing can be said of what a read finds.
    pub installs: u64,
    /// The cluster version.
    pub version: u32,
    /// The settings of the cluster, with its users.
    pub settings: Arc<ClusterSettings>,
    /// The data with which the cluster began.
    pub origin: Origin,
    /// The members with an alarm for corruption.
    pub corrupt: BTreeSet<NodeId>,
    /// True if keys can have deadlines.
    pub has_deadlines: bool,
    /// The role of the machine.
    pub phase: ShardPhase,
    /// The slots of all shards; `None` before the first split.
    pub map: Option<SlotMap>,
    /// The role of the cluster towards others.
    pub mirror: MirrorState,
    /// The data shards that a read has [gathered](Reader::gather) for its copy of the view.
    pub gathered: Option<Arc<GatheredShards>>,
}

impl View {
    /// All that `state` lets be seen.
    pub fn of(state: &State) -> Self {
        View {
            revision: state.revision,
            compacted: state.compacted,
            installs: 0,
            version: state.version,
            settings: state.settings.clone(),
            origin: state.origin,
            corrupt: state.corrupt.clone(),
            has_deadlines: state.leases.has_deadlines(),
            phase: state.role.phase(),
            map: state.role.slot_map().cloned(),
            mirror: state.mirror.clone(),
            gathered: None,
        }
    }

    /// Returns the engines that have the keys, where `own` is that of the machine.
    pub fn keyspace<'a>(&'a self, own: &'a Db) -> Keyspace<'a> {
        (self.gathered.as_deref()).map_or(Keyspace::Own(own), Keyspace::Shards)
    }

    /// Returns the number of data shards in its map; 0 before the first split.
    pub fn shards(&self) -> u32 {
        self.map.as_ref().map_or(0, SlotMap::shards)
    }

    /// Returns true unless a snapshot is replacing the engine's content.
    pub fn is_steady(&self) -> bool {
        self.installs.is_multiple_of(2)
    }
}

impl Reader {
    pub(super) fn new(
        db: Db,
        view: watch::Receiver<View>,
        bounds: Bounds,
        recent: RecentEvents,
        caches: Arc<ReadCaches>,
        turns: ScanTurns,
        shards: Arc<LocalShards>,
    ) -> Self {
        let bounds = Bounds {
            // Nobody waits for a reader.
            reads_max: u64::MAX,
            // No other replica has to agree.
            has_whole_ranges: true,
            page_bytes_max: rare::bound("the size of a page", bounds.page_bytes_max, 64),
            page_keys_max: rare::bound("the keys of a page", bounds.page_keys_max as usize, 1)
                as u64,
            ..bounds
        };
        Reader {
            db,
            view,
            bounds,
            caches,
            turns,
            recent,
            caller: Caller::Cluster,
            shards,
            floor: None,
        }
    }

    /// Returns a reader that reads what this caller may read.
    pub fn for_caller(self, caller: Caller) -> Reader {
        Reader { caller, ..self }
    }

    /// Returns a reader whose queries wait for no data shard beyond this revision, which the machine must have reached.
    #[doc(hidden)]
    pub fn stale_from(self, floor: Revision) -> Reader {
        let floor = Some(floor);
        Reader { floor, ..self }
    }

    /// Returns true if the reader may show an older state than the latest.
    #[doc(hidden)]
    pub fn is_stale(&self) -> bool {
        self.floor.is_some()
    }

    /// Returns the cluster version.
    pub fn cluster_version(&self) -> u32 {
        self.view.borrow().version
    }

    /// Returns the settings of the cluster.
    pub fn settings(&self) -> Arc<ClusterSettings> {
        self.view.borrow().settings.clone()
    }

    /// The latest revision that can be read.
    pub fn revision(&self) -> Revision {
        self.view.borrow().revision
    }

    /// Returns true if no key has ever been written.
    #[doc(hidden)]
    pub fn is_unwritten(&self) -> bool {
        self.revision() == crate::state::FIRST_REVISION
    }

    /// The oldest revision that can be read.
    pub fn compacted(&self) -> Revision {
        self.view.borrow().compacted
    }

    /// Waits until [`Self::revision`] is at least this, for ever if it never is; false if the machine
    /// is gone and did not come to it.
    pub async fn reached(&self, revision: Revision) -> bool {
        let mut view = self.view.clone();
        view.wait_for(|view| view.revision >= revision)
            .await
            .is_ok()
    }

    /// Returns true if the storage engine has removed the versions before a compacted revision.
    pub fn is_reclaimed(&self, revision: Revision) -> bool {
        self.all_engines(|db| db.is_reclaimed(revision))
    }

    /// Returns the statistics of the storage engine.
    pub fn stats(&self) -> lsm::Stats {
        self.db.stats()
    }

    /// Returns the part of the engine's files that awaits the garbage collection of large values, in bytes.
    #[doc(hidden)]
    pub fn unused_value_bytes(&self) -> u64 {
        self.db.unused_value_bytes()
    }

    /// Returns the most live tables that the engine has had in this process.
    #[doc(hidden)]
    pub fn peak_tables(&self) -> u64 {
        self.db.peak_tables()
    }

    /// Returns the damage that the storage engine has found by itself, or `None`.
    pub fn damage(&self) -> Option<String> {
        self.damage_error().map(|error| error.to_string())
    }

    /// Returns it as the error that has stopped the engine, or as a [`Finding`] of its scrub.
    #[doc(hidden)]
    pub fn damage_error(&self) -> Option<Arc<dyn Error + Send + Sync>> {
        if let Some(error) = self.db.error().filter(LsmError::is_damage) {
            return Some(Arc::new(error));
        }
        let finding: Finding = self.db.damage().into_iter().find(|it| it.is_corrupt)?;
        Some(Arc::new(finding))
    }

    /// Answers `query`, and says at which revision the store stood. A page ends at the server's own
    /// bound, even if the query has none.
    pub async fn query(&self, query: &Query) -> Result<(Revision, Page), QueryError> {
        let floor = self.floor.map(|floor| floor.max(query.revision));
        let mut attempts = ReadAttempts::from_floor(self, floor);
        loop {
            let view = attempts.view().await;
            let auth = &view.settings.auth;
            auth.check_read(&self.caller, &query.keys)
                .map_err(Stop::from)?;
            let at = readable(query.revision, view.compacted, view.revision)
                .map_err(QueryError::Refused)?;
            let view = self.gather(view, &query.keys, at).await;
            let page = self.page(view.keyspace(&self.db), query, at).await;
            if attempts.end(&view, at) {
                return Ok((view.revision, self.remember(query, at, page?)));
            }
        }
    }

    /// Executes a transaction that writes nothing, at the latest revision.
    pub async fn transaction(&self, txn: &Txn) -> Result<Reply, QueryError> {
        assert!(!txn.writes(), "readers do not write");
        let mut attempts = ReadAttempts::new(self);
        loop {
            let view = attempts.view().await;
            let touched = |map: &_| Footprint::of(txn).touched(map);
            let at = view.revision;
            let view = self.gather_shards(view, touched, at).await;
            if let Some(gathered) = &view.gathered {
                gathered.expect_txn(txn, &view, &[]);
                Box::pin(gathered.fetch_expected()).await;
            }
            let db = view.keyspace(&self.db);
            check_txn(db, &view, &self.caller, txn).await?;
            let (none, slices) = (Leases::default(), Slices::taking(&self.turns));
            let planned = plan(db, None, view.clone(), &self.bounds, &none, txn, slices).await;
            if attempts.end(&view, oldest_read(txn, &view)) {
                return Ok(planned?.reply);
            }
        }
    }

    /// The view, as soon as no snapshot is just taking its place.
    pub(crate) async fn steady(&self) -> View {
        let mut view = self.view.clone();
        match view.wait_for(View::is_steady).await {
            Ok(view) => view.clone(),
            // The machine is gone, and with it whoever would change the view.
            Err(_) => self.view.borrow().clone(),
        }
    }

    /// Returns true if what was read under a view is right: no snapshot has taken its place, and the revision is not
    /// compacted.
    pub(crate) fn is_valid(&self, view: &View, revision: Revision) -> bool {
        let now = self.view.borrow();
        let is_own_valid = now.installs == view.installs && now.compacted <= revision;
        drop(now);
        is_own_valid && (view.gathered.iter()).all(|shards| shards.is_valid(revision))
    }

    /// Waits until work on the result of a scan, such as its encoding, does not delay others. Must not be called during
    /// another turn.
    #[doc(hidden)]
    pub async fn scan_turn(&self) -> ScanTurn {
        self.turns.next().await
    }
}
