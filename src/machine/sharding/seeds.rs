//! The first states of data shards: copies of the keys of their parent, or of a backup, divided by slot.
//!
//! They are filled from snapshots, in rounds. The first round copies all versions, and each later one the changes since the round
//! before. So the last round, which the cluster waits for, is short.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{DataShard, ShardRole, SlotMap, session_index};
use crate::{
    Bounds, MachineError, MachineResources, Members, Snapshot,
    config::Limits,
    env::{Disk, task::yield_now},
    kv::{mvcc, write_batch::put_received},
    lsm::{self, Db},
    raft::{Base, Membership, Raft},
    since,
    snapshot::stream::{Item, StreamReader},
    state::{State, metadata::bad_metadata},
    storage::{
        engine_options::{options, use_formats},
        history_hold::HistoryHold,
    },
    types::{LogPosition, Revision, ShardId},
};

/// The size of the versions that are copied between two yields, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// The position of a shard's first state. No log contains it, so a replica without it asks for a snapshot.
pub(crate) const FIRST_POSITION: LogPosition = LogPosition { term: 1, index: 1 };

/// The engines of data shards while they are being filled. Their files are no state machine before [`Self::finish`].
pub struct ShardSeeds {
    /// The slots of the shards.
    map: SlotMap,
    /// The engines of those that this node lacks.
    engines: BTreeMap<ShardId, Db>,
    /// The revision up to which they have all versions; 0 before the first round is complete.
    copied: Revision,
    /// Has the parent keep its history, so that the next round is no whole copy.
    _history: HistoryHold,
}

/// A round of copying.
#[derive(Default)]
pub(crate) struct SeedRound {
    stream: StreamReader,
    /// The new contents of the engines, if the round has all versions.
    restores: BTreeMap<ShardId, lsm::Restore>,
}

impl SeedRound {
    /// Ends the round after its last piece.
    pub async fn finish(self) -> Result<(), MachineError> {
        for restore in self.restores.into_values() {
            restore.finish(Bytes::new()).await?;
        }
        Ok(())
    }
}

impl ShardSeeds {
    /// Creates the seeds of a first split into so many shards, without an engine.
    pub fn new(shards: u32) -> ShardSeeds {
        ShardSeeds::of_map(SlotMap::new(shards))
    }

    /// Does the same for any split.
    pub fn of_map(map: SlotMap) -> ShardSeeds {
        ShardSeeds {
            map,
            engines: BTreeMap::new(),
            copied: 0,
            _history: HistoryHold::default(),
        }
    }

    /// Returns the number of shards in the cluster.
    pub fn shards(&self) -> u32 {
        self.map.shards()
    }

    /// Returns the shards that have an engine.
    pub fn opened(&self) -> impl Iterator<Item = ShardId> {
        self.engines.keys().copied()
    }

    /// Adds the engine of a shard in an empty directory. To be called before the first round.
    pub async fn open(
        &mut self,
        shard: ShardId,
        (disk, dir): (Arc<dyn Disk>, &str),
        limits: &Limits,
        resources: &MachineResources,
    ) -> Result<(), MachineError> {
        let db = Db::open_sharing(disk, dir, options(limits), resources.engine.clone()).await?;
        self.engines.insert(shard, db);
        Ok(())
    }

    /// Copies what a snapshot of the parent has beyond the last round. Tells `on_progress` the size of each piece in bytes.
    /// After an error the seeds must be closed.
    pub async fn copy(
        &mut self,
        mut snapshot: Snapshot,
        on_progress: impl Fn(usize),
    ) -> Result<(), MachineError> {
        let (revision, version) = (snapshot.revision(), snapshot.version());
        self._history = snapshot.history.hold();
        let is_whole = self.copied == 0 || !snapshot.skip_known(self.copied);
        self.use_formats(version);
        let mut round = self.begin_round(is_whole).await;
        while let Some(piece) = snapshot.next_piece(PIECE_BYTES).await? {
            self.add_piece(&mut round, &piece).await?;
            on_progress(piece.len());
            yield_now().await;
        }
        round.finish().await?;
        self.copied = revision;
        Ok(())
    }

    /// Lets the engines write the formats of a cluster version.
    pub(crate) fn use_formats(&self, version: u32) {
        self.engines
            .values()
            .for_each(|db| use_formats(db, version));
    }

    /// Begins a round, whose stream has all versions or the changes since the round before.
    pub(crate) async fn begin_round(&self, is_whole: bool) -> SeedRound {
        let mut round = SeedRound::default();
        for (shard, db) in self.engines.iter().filter(|_| is_whole) {
            round.restores.insert(*shard, db.restore().await);
        }
        round
    }

    /// Copies the next piece of a round's stream.
    pub(crate) async fn add_piece(
        &self,
        round: &mut SeedRound,
        piece: &[u8],
    ) -> Result<(), MachineError> {
        round.stream.push(piece);
        while let Some(item) = round.stream.next().map_err(bad_metadata)? {
            let Item::Version(key, seq, value) = item else {
                continue;
            };
            let shard = self
                .map
                .shard_of(mvcc::concerned_key(&key, value.as_deref()));
            match (round.restores.get_mut(&shard), self.engines.get(&shard)) {
                (Some(restore), _) => restore.add(&key, seq, value.as_deref()).await?,
                (None, Some(db)) => put_received(db, &key, seq, value.as_ref()),
                (None, None) => {}
            }
        }
        self.settle().await
    }

    /// Begins to flush the memtables that are full.
    pub(crate) async fn settle(&self) -> Result<(), MachineError> {
        for db in self.engines.values().filter(|db| db.wants_freeze()) {
            db.freeze(Bytes::new()).await?;
        }
        Ok(())
    }

    /// Returns the engine of a user's key; `None` if this node lacks its shard.
    pub(crate) fn engine_of(&self, key: &[u8]) -> Option<&Db> {
        self.engines.get(&self.map.shard_of(key))
    }

    /// Makes each engine the state machine of its shard at the split, durably. The last round must have copied a snapshot with
    /// this [`seed`](Snapshot::seed). Returns the base of their logs.
    pub async fn finish(&self, seed: Bytes) -> Result<Base, MachineError> {
        let whole = State::decode(seed).map_err(bad_metadata)?;
        let membership = Membership::of_voters(whole.membership.voters.clone());
        let at = whole.position_of_split();
        self.finish_as(&whole, at, |_| membership.clone()).await?;
        Ok(Base { at, membership })
    }

    /// Makes each engine the state machine of its part of a state, at this position and with these members, durably. Returns the
    /// bases of their logs.
    pub(crate) async fn finish_as(
        &self,
        whole: &State,
        at: LogPosition,
        members: impl Fn(ShardId) -> Membership,
    ) -> Result<Vec<(ShardId, Base)>, MachineError> {
        let mut bases = Vec::new();
        for (shard, db) in &self.engines {
            let mut state = whole.of_shard(*shard, &self.map, members(*shard));
            state.applied = at;
            db.freeze(state.encode()).await?;
            let membership = state.membership;
            bases.push((*shard, Base { at, membership }));
        }
        for db in self.engines.values() {
            db.flush().await?;
        }
        Ok(bases)
    }

    /// Closes the engines. Their files may be opened or removed afterwards.
    pub async fn close(self) {
        for db in self.engines.values() {
            db.close().await;
        }
    }
}

impl State {
    /// Returns the position at which the shards begin that this state is split into. A majority that has lost the split makes it
    /// again, with other keys and in another term. That term keeps the new shards from continuing the logs of the lost ones.
    fn position_of_split(&self) -> LogPosition {
        if self.version < since::SPLIT_TERMS {
            return FIRST_POSITION;
        }
        LogPosition {
            term: Raft::within_epoch(self.applied.term).max(FIRST_POSITION.term),
            ..FIRST_POSITION
        }
    }

    /// Returns the first state of a shard that this state is split into, still without its position.
    pub(super) fn of_shard(&self, shard: ShardId, map: &SlotMap, membership: Membership) -> State {
        let sessions_max = Bounds::new().of_shard(map.shards()).sessions_max;
        let parent = self.role.data();
        let index_of = |used| parent.map_or_else(|| session_index(used, 0), |_| used);
        State {
            revision: self.revision,
            compacted: self.compacted,
            version: self.version,
            log_time_ms: self.log_time_ms,
            hash: self.hash ^ u64::from(shard.0),
            membership,
            members: Members::default(),
            sessions: (self.sessions).renumbered(sessions_max, index_of),
            leases: self.leases.clone(),
            settings: self.settings.clone(),
            role: ShardRole::Data(DataShard {
                shard,
                map: map.clone(),
                directive: parent.map_or(0, |it| it.directive),
                map_since: parent.map_or(0, |it| it.map_since),
                seed: Bytes::new(),
            }),
            ..State::default()
        }
    }
}
