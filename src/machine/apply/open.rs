//! Opening a state machine.

use std::sync::Arc;

use crate::{
    Bounds, Machine, MachineError, MachineResources, VERSION,
    config::Limits,
    env::{Disk, task::watch},
    kv::latest_keys::LatestKeys,
    lsm::Db,
    read::reader::{ReadCaches, View},
    sharding::LocalShards,
    state::{FIRST_REVISION, State, metadata},
    storage::engine_options::{options, use_formats},
    watch::events::RecentEvents,
};

/// The memory for watches is this part of that for messages: for recent changes, and as much for those that catch up.
const MESSAGES_PER_EVENTS: usize = 16;

impl Machine {
    /// Opens the machine whose data is in `dir`, as the last durable flush left it; an empty
    /// directory is a machine that has applied nothing. The log is to be applied again from
    /// [`applied`](Machine::applied) on.
    pub async fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        limits: &Limits,
    ) -> Result<Machine, MachineError> {
        Machine::open_sharing(disk, dir, limits, MachineResources::default()).await
    }

    /// Does the same for one of several machines, which have these limits together.
    #[doc(hidden)]
    pub async fn open_sharing(
        disk: Arc<dyn Disk>,
        dir: &str,
        limits: &Limits,
        resources: MachineResources,
    ) -> Result<Machine, MachineError> {
        Machine::open_bounded(disk, dir, limits, resources, Bounds::new()).await
    }

    pub(crate) async fn open_bounded(
        disk: Arc<dyn Disk>,
        dir: &str,
        limits: &Limits,
        resources: MachineResources,
        bounds: Bounds,
    ) -> Result<Machine, MachineError> {
        let db = Db::open_sharing(disk, dir, options(limits), resources.engine.clone()).await?;
        let state = State::decode(db.metadata()).map_err(metadata::bad_metadata)?;
        db.compact_history(state.compacted);
        let (view, _) = watch::channel(View::of(&state));
        use_formats(&db, state.version);
        let (all_events_bytes, machines) = (
            limits.message_bytes_max / MESSAGES_PER_EVENTS,
            resources.machines(),
        );
        let events_bytes = all_events_bytes / machines;
        let recent = RecentEvents::new(events_bytes);
        let shards = Arc::<LocalShards>::default();
        // The events of data shards are merged from the beginning, which skips to where they are.
        let whole_until = state
            .role
            .order()
            .map_or(state.revision, |_| FIRST_REVISION);
        shards.replace(&state.role, state.applied.index, whole_until);
        recent.reset(whole_until);
        let caches = Arc::new(ReadCaches::new(events_bytes));
        caches.deadlines.reset(state.log_time_ms);
        Ok(Machine {
            durable: db.durable_metadata(),
            supported: VERSION,
            frozen: state.applied,
            frozen_compacted: state.compacted,
            awaits_flush: 0,
            collected: state.compacted,
            bounds: bounds.at(state.version),
            first_bounds: bounds,
            recent,
            latest: LatestKeys::new(),
            received: 0,
            restarts: 0,
            lease_changes: state.leases.all().collect(),
            unyielded: 0,
            caches,
            resources,
            machines,
            all_events_bytes,
            shards,
            may_have_keys: true,
            db,
            state,
            view,
        })
    }
}
