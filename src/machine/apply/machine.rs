//! The state machine proper: applies entries to the store.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    Bounds, Command, MachineError, MachineResources, Members, Outcome, Reader, Refusal, Reply,
    Request, Txn,
    codec::DecodeError,
    command::{is_carried_over, version_of_command},
    encode_outcome,
    env::{rare, task::watch},
    kv::{
        latest_keys::LatestKeys,
        scan_turns::Slices,
        txn::{Stop, plan},
    },
    lease::leases::LeaseChange,
    lsm::Db,
    permitted_version,
    raft::{Entry, Membership, NewMembership, Payload},
    read::reader::{ReadCaches, View},
    sharding::{EntryOutcome, LocalShards, ShardCommand, ShardPhase},
    since,
    state::{State, metadata, session::Admission},
    storage::engine_options::use_formats,
    types::{LogPosition, RequestId, Revision},
    watch::events::RecentEvents,
};

/// Applies the log of one shard. There is one for a shard, and it has one owner; any number of
/// [`Reader`]s read what it has applied.
pub struct Machine {
    pub(crate) db: Db,
    pub(crate) state: State,
    /// The bounds of the present cluster version.
    pub(crate) bounds: Bounds,
    /// The bounds of the first one, from which those of all others follow.
    pub(crate) first_bounds: Bounds,
    /// The state that readers see; it changes only when all of it is in the engine.
    pub(crate) view: watch::Sender<View>,
    /// The metadata of the newest durable flush.
    pub(crate) durable: watch::Receiver<Bytes>,
    /// The newest cluster version that this software supports.
    pub(crate) supported: u32,
    /// The last entry of the last flush that was begun.
    pub(crate) frozen: LogPosition,
    /// The compacted revision in that flush.
    pub(crate) frozen_compacted: Revision,
    /// The number of calls of [`Self::reclaim_space`] since a compaction of the history that is not on disk.
    pub(crate) awaits_flush: u32,
    /// The revision up to which the engine may remove versions.
    pub(crate) collected: Revision,
    /// The last changes, for watches.
    pub(crate) recent: RecentEvents,
    /// The keys that were written last, for the next writes.
    pub(crate) latest: LatestKeys,
    /// The revision up to which the changes of an unfinished snapshot have arrived; 0 if there is none.
    pub(crate) received: Revision,
    /// The number of times that the log continued before the end of such a snapshot.
    pub(crate) restarts: u64,
    /// The changes of leases that were not taken yet.
    pub(crate) lease_changes: Vec<LeaseChange>,
    /// The number of changes that were written since the applier has yielded for them.
    pub(crate) unyielded: usize,
    /// The caches that all readers share.
    pub(crate) caches: Arc<ReadCaches>,
    /// The resources that it shares with the other machines of its node.
    pub(crate) resources: MachineResources,
    /// The number of machines for which the caches have their size.
    pub(crate) machines: usize,
    /// The memory for recent changes of all those machines, in bytes.
    pub(crate) all_events_bytes: usize,
    /// The data shards on this node, if this is the machine of the system group.
    pub(crate) shards: Arc<LocalShards>,
    /// False once the engine is known to hold no keys from before a split.
    pub(crate) may_have_keys: bool,
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.recent.dispatcher.close();
    }
}

impl Machine {
    /// The last entry that was applied.
    pub fn applied(&self) -> LogPosition {
        self.state.applied
    }

    /// Returns the last entry whose effect is on disk. The log is not needed up to there.
    pub fn durable(&self) -> LogPosition {
        metadata::position(&self.durable.borrow()).expect("every note is written by a machine")
    }

    /// Makes the machine behave like software that supports no later cluster version than this one.
    pub fn set_supported(&mut self, version: u32) {
        self.supported = version;
    }

    /// Returns the cluster version.
    pub fn version(&self) -> u32 {
        self.state.version
    }

    /// Returns the log time of the last entry, in milliseconds since the cluster was founded.
    pub fn log_time_ms(&self) -> u64 {
        self.state.log_time_ms
    }

    /// The revision of the last transaction that changed something.
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// Returns the hash of all applied entries and their outcomes. Replicas at the same position have
    /// the same hash, or one of them is broken.
    pub fn hash(&self) -> u64 {
        self.state.hash
    }

    /// Returns the shard's voters and learners as of the last entry.
    pub fn membership(&self) -> &Membership {
        &self.state.membership
    }

    /// Returns the members' names and addresses.
    pub fn members(&self) -> &Members {
        &self.state.members
    }

    /// Sets the founding members, unless the machine has members already. To be called before the first
    /// entry is applied.
    pub fn found(&mut self, membership: &Membership, members: &Members) {
        if self.state.membership.is_empty() {
            self.state.membership = membership.clone();
        }
        if self.state.members.is_empty() {
            self.state.members = members.clone();
        }
    }

    /// Has the first list in the log determine the founders, because those of [`Self::found`] may be later members. To be
    /// called only while no list and no membership was applied.
    #[doc(hidden)]
    pub fn doubt_founders(&mut self) {
        self.state.are_founders_assumed = true;
    }

    /// Returns a reader of this machine's data. It works while entries are applied.
    pub fn reader(&self) -> Reader {
        Reader::new(
            self.db.clone(),
            self.view.subscribe(),
            self.bounds,
            self.recent.clone(),
            self.caches.clone(),
            self.resources.turns.clone(),
            self.shards.clone(),
        )
    }

    /// Applies an entry of the log, whatever its payload.
    #[doc(hidden)]
    pub async fn apply_entry(&mut self, entry: &Entry) -> Result<EntryOutcome, MachineError> {
        let at = entry.at;
        let outcome = match &entry.payload {
            Payload::Command { log_time_ms, data } if ShardCommand::is_one(data) => {
                return self.apply_shard_command(at, *log_time_ms, data).await;
            }
            Payload::Command { data, .. } if is_carried_over(data) => {
                self.apply_carried_over(at, data).await
            }
            Payload::Command { log_time_ms, data } => {
                if let Some(reason) = self.declines(data) {
                    self.state.advance(at, *log_time_ms, data, &[]);
                    return Ok(Err(reason));
                }
                self.apply(at, *log_time_ms, data).await
            }
            Payload::Noop => self.apply(at, 0, &Bytes::new()).await,
            Payload::Membership(new) => self.reconfigure(at, new).map(Ok),
        };
        outcome.map(Ok)
    }

    /// Applies the entry at `at`, which must follow the last one (panics otherwise). An entry without
    /// data changes only the position. After an error, or if the future is dropped, nothing was applied:
    /// nothing is visible before the last await. An entry with over a thousand changes may have written a part of
    /// them by then, so no other entry may take its place.
    pub async fn apply(
        &mut self,
        at: LogPosition,
        log_time_ms: u64,
        data: &Bytes,
    ) -> Result<Outcome, MachineError> {
        self.state.assert_next(at);
        self.check_version(self.state.version)?;
        if data.is_empty() {
            self.state.advance(at, log_time_ms, data, &[]);
            return Ok(Ok(self.nothing_done()));
        }
        self.begin_entry(log_time_ms);
        let undecodable = |error| MachineError::Command { at, error };
        let needed = version_of_command(data).filter(|needed| *needed <= self.supported);
        let needed = needed.ok_or_else(|| {
            undecodable(DecodeError {
                what: "a command of an unknown kind",
                offset: 0,
            })
        })?;
        let command = Command::decode(data.clone()).map_err(undecodable)?;
        let id = command.id;
        let sessions = &self.state.sessions;
        let admission = id.map(|id| sessions.admit(id, command.session_start, at.index));
        if let Some(Admission::Answered(outcome)) = admission {
            let outcome = self.known_outcome(outcome, &command).await?;
            rare::probe(match &outcome {
                Err(Refusal::SessionExpired(_)) => "a request of an expired session was rejected",
                _ => "a repeated request was answered from its session",
            });
            self.state
                .advance(at, log_time_ms, data, &encode_outcome(&outcome));
            if let Some(id) = id {
                self.state.sessions.touch(id.client, at.index);
            }
            return Ok(outcome);
        }
        let version = self.state.version;
        let outcome = match self.authorise(&command).await {
            _ if needed > version => Err(Refusal::VersionTooLow { needed, version }),
            Ok(()) => self.execute(command.request).await?,
            Err(Stop::Refused(refusal)) => Err(refusal),
            Err(Stop::Failed(error)) => return Err(error),
        };
        self.record(at, log_time_ms, data, id, &outcome);
        Ok(outcome)
    }

    pub(crate) async fn execute(&mut self, request: Request) -> Result<Outcome, MachineError> {
        let directive = self.directive_of(&request);
        let mut outcome = match request {
            Request::Txn(txn) => self.txn(&txn).await?,
            Request::Sequence(txn) => Box::pin(self.sequence(&txn)).await?,
            Request::EnableDeadlines => self.enable_deadlines(),
            Request::Members(members) => Ok(self.replace_members(members)),
            Request::Compact(revision) => self.compact(revision),
            Request::LeaseGrant { id, ttl_s } => self.grant_lease(id, ttl_s),
            Request::LeaseRevoke(id) => self.revoke_lease(id).await?,
            Request::LeaseCheckpoint(remaining) => self.checkpoint_leases(&remaining),
            Request::ClusterVersion(version) => Ok(self.raise_version(version)?),
            Request::Auth(change) => self.change_users(&change),
            Request::Alarm { member, is_active } => self.set_alarm(member, is_active),
            Request::CorruptionAlarm { member, is_active } => {
                Ok(self.set_corruption_alarm(member, is_active))
            }
            Request::Unseal(revision) => Ok(self.unseal(revision).await?),
            Request::Test(_) => Ok(self.nothing_done()),
        };
        if let (Some(directive), Ok(reply)) = (directive, &mut outcome) {
            reply.revision = self.direct(directive);
        }
        Ok(outcome)
    }

    /// Applies the entry at `at`, which must follow the last one (panics otherwise): it replaces the
    /// membership. Its context is the new list of members, or empty, and then the list stays. Nodes that
    /// take no part leave the list in any case. After an error nothing was applied.
    pub fn reconfigure(
        &mut self,
        at: LogPosition,
        new: &NewMembership,
    ) -> Result<Reply, MachineError> {
        self.state.assert_next(at);
        self.check_version(self.state.version)?;
        let members = match new.context.is_empty() {
            true => self.state.members.clone(),
            false => Members::decode(new.context.clone())
                .map_err(|error| MachineError::Command { at, error })?,
        };
        self.state.membership = new.membership.clone();
        self.state.are_founders_assumed = false;
        self.state.advance(at, 0, &new.context, &[]);
        self.follow_members();
        Ok(self.replace_members(members))
    }

    /// Replaces the list of members, without those that take no part. The list before it is not in the
    /// hash: a node that joins was not told the founders' own.
    fn replace_members(&mut self, mut members: Members) -> Reply {
        if std::mem::take(&mut self.state.are_founders_assumed) {
            self.state.membership = Membership::of_voters(members.iter().map(|member| member.id));
        }
        let membership = &self.state.membership;
        // Unknown to a node that joins, until the entry that adds it.
        if !membership.is_empty() {
            members.retain(|id| membership.contains(id));
        }
        self.forget_alarms(&members);
        self.state.members = members;
        self.nothing_done()
    }

    /// Raises the cluster version, if every member supports it; otherwise nothing happens. Errors: this
    /// software does not support it, and cannot apply what follows.
    fn raise_version(&mut self, version: u32) -> Result<Reply, MachineError> {
        let members = &self.state.members;
        // Entries about earlier versions keep the outcome that they had.
        let is_supported = version <= members.supported_version()
            || version == since::MAJORITY_SUFFICES && version <= permitted_version(members)
            || self.state.role.phase() == ShardPhase::Part;
        if version > self.state.version && is_supported {
            self.check_version(version)?;
            self.state.version = version;
            self.bounds = self.first_bounds.at(version);
            use_formats(&self.db, version);
            self.view.send_modify(|view| view.version = version);
        }
        Ok(self.nothing_done())
    }

    pub(crate) fn check_version(&self, cluster: u32) -> Result<(), MachineError> {
        let supported = self.supported;
        match cluster <= supported {
            true => Ok(()),
            false => Err(MachineError::VersionTooOld { cluster, supported }),
        }
    }

    /// Begins a flush if the memtable is full. To be called between entries. Waits while too many flushes
    /// are under way, and briefly while flushes and compactions fall behind.
    pub async fn settle(&mut self) -> Result<(), MachineError> {
        self.db.delay_writes().await;
        self.collect_garbage();
        if self.db.wants_freeze() {
            Box::pin(self.freeze()).await?;
        }
        Ok(())
    }

    /// The time that the state machine has waited for flushes and compactions so far, in microseconds.
    pub fn stalled_us(&self) -> u64 {
        self.db.stalled_us()
    }

    /// Begins a flush now, so that the log can be cut. Waits while too many are under way.
    pub async fn checkpoint(&mut self) -> Result<(), MachineError> {
        if self.frozen != self.state.applied {
            Box::pin(self.freeze()).await?;
        }
        Ok(())
    }

    pub(crate) async fn freeze(&mut self) -> Result<(), MachineError> {
        self.db.freeze(self.state.encode()).await?;
        self.frozen = self.state.applied;
        self.frozen_compacted = self.state.compacted;
        Ok(())
    }

    pub(crate) async fn txn(&mut self, txn: &Txn) -> Result<Outcome, MachineError> {
        if !self.state.settings.alarms.is_empty() && txn.may_put() {
            return Ok(Err(Refusal::NoSpace));
        }
        self.leave_partial_snapshot().await?;
        let (view, leases) = (View::of(&self.state), &self.state.leases);
        let (latest, slices) = (Some(&self.latest), Slices::default());
        let (db, txn) = ((&self.db).into(), txn.at_time(self.deadline_time()));
        match plan(db, latest, view, &self.bounds, leases, &txn, slices).await {
            Ok(plan) => {
                self.write(plan.changes, plan.reply.revision).await;
                Ok(Ok(plan.reply))
            }
            Err(Stop::Refused(refusal)) => Ok(Err(refusal)),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Advances the state past an entry that was applied for the first time, and keeps its outcome for a
    /// retry.
    fn record(
        &mut self,
        at: LogPosition,
        log_time_ms: u64,
        data: &[u8],
        id: Option<RequestId>,
        outcome: &Outcome,
    ) {
        let encoded = encode_outcome(outcome);
        self.state.advance(at, log_time_ms, data, &encoded);
        let (time_ms, revision) = (self.state.log_time_ms, self.state.revision);
        self.state.revision_times.record(time_ms, revision);
        if let Some(id) = id {
            // A refusal is kept as well: the client was told that nothing was done, so the same
            // request must not be done later, when the reason may be gone.
            let sessions = &mut self.state.sessions;
            sessions.record(&self.bounds, id, at.index, &encoded, revision);
        }
    }

    pub(crate) fn nothing_done(&self) -> Reply {
        Reply {
            revision: self.state.revision,
            succeeded: true,
            results: Vec::new(),
        }
    }
}
