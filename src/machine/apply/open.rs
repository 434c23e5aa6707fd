//! Opening a state machine.

use std::sync::Arc;

use super::rules::VersionRules;
use crate::{
    Bounds, Machine, MachineError, MachineResources,
    config::Limits,
    env::Disk,
    kv::write_batch::KeyWriter,
    lease::leases::Lessor,
    lsm::{self, Db, LsmError},
    read::publisher::ViewPublisher,
    sharding::LocalShards,
    snapshot::install::SnapshotReceiver,
    state::{FIRST_REVISION, State, metadata},
    storage::{
        engine::MachineStorage,
        engine_options::{options, use_formats},
        resources::MemoryShare,
    },
    types::{Index, Revision, ShardId},
};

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

    /// Takes the files in `dir` back to their last complete state, if the newest one lacks tables and a log that begins after the
    /// entry `base` can continue it. Returns true then. A copy of a running node needs that.
    #[doc(hidden)]
    pub async fn rewind(disk: Arc<dyn Disk>, dir: &str, base: Index) -> Result<bool, MachineError> {
        let reaches_log = |metadata: &bytes::Bytes| {
            State::decode(metadata.clone()).is_ok_and(|state| state.applied.index >= base)
        };
        Ok(lsm::rewind(disk, dir, reaches_log).await?)
    }

    /// Returns the machine that was opened in `dir`, unless it has the state of another shard. A misdirected write can put one
    /// manifest in the place of another under a valid checksum. Errors: the manifest is corrupt; the machine is closed then.
    #[doc(hidden)]
    pub async fn unless_foreign(self, shard: ShardId, dir: &str) -> Result<Machine, MachineError> {
        let owner = self.state.role.group().unwrap_or(shard);
        if owner == shard {
            return Ok(self);
        }
        self.reader().close_machine().await;
        Err(MachineError::Storage(LsmError::Corrupt {
            file: format!("{dir}/manifest"),
            offset: 0,
            what: "the state of this shard",
        }))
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
        use_formats(&db, state.version);
        let memory = MemoryShare::new(resources, limits);
        let publisher = ViewPublisher::new(&state, memory.events_bytes());
        let shards = Arc::<LocalShards>::default();
        // The events of data shards are merged from the beginning, which skips to where they are.
        let whole_until = state
            .role
            .order()
            .map_or(state.revision, |_| FIRST_REVISION);
        shards.replace(&state.role, state.applied.index, whole_until);
        publisher.recent().reset(whole_until);
        publisher.deadlines().reset(state.log_time_ms);
        let machine = Machine {
            storage: MachineStorage::new(db, &state),
            rules: VersionRules::new(bounds, state.version),
            writer: KeyWriter::new(memory.resources().changes.clone()),
            receiver: SnapshotReceiver::default(),
            lessor: Lessor::new(state.timed_leases()),
            publisher,
            memory,
            shards,
            state,
            last_stored: Revision::MAX,
        };
        machine.hide_foreign_keys();
        Ok(machine)
    }
}
