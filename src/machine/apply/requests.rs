//! The execution of requests: one function for each kind, which passes it to the parts that it concerns.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;

use crate::{
    AuthChange, Bounds, ClusterSettings, LeaseChange, Machine, MachineError, Members, Outcome,
    Refusal, Reply, Request, Txn,
    kv::{
        deletions::PlannedWrites,
        txn::{Stop, TxnPlan},
    },
    permitted_version,
    raft::Membership,
    since,
    storage::engine_options::use_formats,
    types::{NodeId, Revision},
};

impl Machine {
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

    /// Applies a transaction.
    pub(crate) async fn txn(&mut self, txn: &Txn) -> Result<Outcome, MachineError> {
        if !self.state.settings.alarms.is_empty() && txn.may_put() {
            return Ok(Err(Refusal::NoSpace));
        }
        self.leave_partial_snapshot().await?;
        let txn = txn.at_time(self.deadline_time());
        match self.plan(self.rules.bounds(), &txn).await {
            Ok(plan) => {
                self.write(plan.writes, plan.reply.revision).await?;
                Ok(Ok(plan.reply))
            }
            Err(Stop::Refused(refusal)) => Ok(Err(refusal)),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Applies a sequence. The reply has no results.
    pub(crate) async fn sequence(&mut self, txn: &Txn) -> Result<Outcome, MachineError> {
        if !self.state.settings.alarms.is_empty() && txn.may_put() {
            return Ok(Err(Refusal::NoSpace));
        }
        self.leave_partial_snapshot().await?;
        let timed = txn.at_time(self.deadline_time());
        let planned = self
            .writer
            .plan_steps(self.db(), &self.state, self.rules.bounds(), &timed)
            .await;
        let mut steps = match planned {
            Ok(Some(steps)) => steps,
            Ok(None) => return Ok(Ok(self.conditions_failed())),
            Err(Stop::Refused(refusal)) => return Ok(Err(refusal)),
            Err(Stop::Failed(error)) => return Err(error),
        };
        let end = self.state.revision + steps.len() as Revision;
        let stored = end
            .min(self.last_stored)
            .saturating_sub(self.state.revision);
        steps.truncate(stored as usize);
        let db = self.storage.db();
        let count = txn.success.len();
        self.writer
            .write_steps(db, &mut self.state, &self.publisher, &steps, count)
            .await;
        // Steps that are left out keep their revisions, so the entry has the same outcome and hash.
        self.state.revision = end;
        Ok(Ok(self.nothing_done()))
    }

    /// Returns the reply to a sequence that has had no effect, and may be computed again.
    pub(crate) fn conditions_failed(&self) -> Reply {
        Reply {
            succeeded: false,
            ..self.nothing_done()
        }
    }

    /// Evaluates a transaction at the latest revision.
    pub(crate) async fn plan(&self, bounds: &Bounds, txn: &Txn) -> Result<TxnPlan, Stop> {
        let bounds = Bounds {
            deletion_bytes_max: self.deletion_bytes_max(),
            ..*bounds
        };
        self.writer.plan(self.db(), &self.state, &bounds, txn).await
    }

    /// Returns the memory for the keys that an entry deletes, in bytes. All machines of a node may apply such an entry at once.
    fn deletion_bytes_max(&self) -> usize {
        (self.rules.bounds().deletion_bytes_max).min(self.memory.events_bytes())
    }

    /// Plans the deletion of all keys of these leases.
    pub(crate) async fn plan_lease_ends(&self, ids: &[i64]) -> Result<PlannedWrites, MachineError> {
        let role = &self.state.role;
        let mut writes = PlannedWrites::new(role.first_place(), self.deletion_bytes_max());
        for id in ids.iter().filter(|_| role.has_keys()) {
            (writes.end_lease(self.db().into(), *id, self.state.revision)).await?;
        }
        Ok(writes)
    }

    /// Writes the changes of an entry at `revision`, and lets readers see them. An entry that has changed more of the state than its
    /// revision must set [`PlannedWrites::state_before`].
    pub(crate) async fn write(
        &mut self,
        mut writes: PlannedWrites,
        revision: Revision,
    ) -> Result<(), MachineError> {
        if !writes.sliced.is_empty() {
            self.storage.record_slow_entry();
            if writes.state_before.is_empty() {
                writes.state_before = self.encode_state_before();
            }
        }
        let db = self.storage.db();
        self.writer
            .write(db, &mut self.state, &self.publisher, writes, revision)
            .await
    }

    /// Encodes the state with the revision that readers see. A data shard skips the revisions of others before it applies an entry.
    pub(crate) fn encode_state_before(&mut self) -> Bytes {
        let revision = std::mem::replace(&mut self.state.revision, self.publisher.revision());
        let encoded = self.state.encode();
        self.state.revision = revision;
        encoded
    }

    /// Discards the history before `revision`. Readers are refused at once.
    pub(crate) fn compact(&mut self, revision: Revision) -> Outcome {
        self.state.compact(revision)?;
        self.publisher.update(|view| view.compacted = revision);
        Ok(self.nothing_done())
    }

    /// Takes the changes of leases since the last call. After the start and after a snapshot, these are all leases.
    pub fn take_lease_changes(&mut self) -> Vec<LeaseChange> {
        self.lessor.take_changes()
    }

    /// Creates a lease.
    fn grant_lease(&mut self, id: i64, ttl_s: u64) -> Outcome {
        (self.lessor).grant(&mut self.state.leases, id, ttl_s, self.state.version)?;
        self.publisher.show_leases(&self.state);
        Ok(self.nothing_done())
    }

    /// Lets keys have deadlines. Errors: a lease has one of their ids.
    fn enable_deadlines(&mut self) -> Outcome {
        self.state.leases.enable_deadlines()?;
        self.publisher.update(|view| view.has_deadlines = true);
        Ok(self.nothing_done())
    }

    /// Ends a lease and deletes its keys, all at one revision.
    async fn revoke_lease(&mut self, id: i64) -> Result<Outcome, MachineError> {
        if !self.state.leases.contains(id) {
            return Ok(Err(Refusal::LeaseNotFound(id)));
        }
        self.leave_partial_snapshot().await?;
        let writes = self.plan_lease_ends(&[id]).await?;
        let mut reply = self.nothing_done();
        reply.revision += u64::from(writes.count() > 0);
        self.write(writes, reply.revision).await?;
        self.lessor.end(&mut self.state.leases, id);
        self.publisher.show_leases(&self.state);
        Ok(Ok(reply))
    }

    /// Records the remaining times of leases, in seconds; 0 for all of it. Leases that have ended are left out.
    fn checkpoint_leases(&mut self, remaining: &[(i64, u64)]) -> Outcome {
        self.lessor.checkpoint(&mut self.state.leases, remaining);
        Ok(self.nothing_done())
    }

    /// Replaces the list of members, without those that take no part. The list before it is not in the
    /// hash: a node that joins was not told the founders' own.
    pub(super) fn replace_members(&mut self, mut members: Members) -> Reply {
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
    pub(crate) fn raise_version(&mut self, version: u32) -> Result<Reply, MachineError> {
        let members = &self.state.members;
        // Entries about earlier versions keep the outcome that they had.
        let is_supported = version <= members.supported_version()
            || version == since::MAJORITY_SUFFICES && version <= permitted_version(members)
            || self.state.role.phase().is_ordered();
        if version > self.state.version && is_supported {
            self.rules.check_version(version)?;
            self.state.version = version;
            self.rules.switch_to(version);
            use_formats(self.db(), version);
            self.publisher.update(|view| view.version = version);
        }
        Ok(self.nothing_done())
    }

    /// Changes users and roles.
    fn change_users(&mut self, change: &AuthChange) -> Outcome {
        let changed = self.change_settings(|settings| settings.auth.apply(change));
        changed.map_err(Refusal::Auth)?;
        Ok(self.nothing_done())
    }

    /// Ends the alarms of members that have been removed.
    fn forget_alarms(&mut self, members: &Members) {
        let keeps_unnamed = self.state.version >= since::LASTING_ALARMS;
        let is_gone = |id: &NodeId| members.was_removed(*id) || id.0 == 0 && !keeps_unnamed;
        let gone: Vec<NodeId> = (self.state.settings.alarms.iter().copied())
            .filter(is_gone)
            .collect();
        for member in gone {
            self.change_settings(|settings| settings.alarms.remove(&member));
            let is_active = false;
            self.direct(Request::Alarm { member, is_active });
        }
        self.change_corruption_alarms(|corrupt| corrupt.retain(|id| !is_gone(id)));
    }

    /// Raises or ends the alarm that the state of a member was wrong. The reply tells whether the alarm has changed.
    pub(crate) fn set_corruption_alarm(&mut self, member: NodeId, is_active: bool) -> Reply {
        let succeeded = self.change_corruption_alarms(|corrupt| match is_active {
            true => corrupt.insert(member),
            false => corrupt.remove(&member),
        });
        Reply {
            succeeded,
            ..self.nothing_done()
        }
    }

    fn change_corruption_alarms<T>(
        &mut self,
        change: impl FnOnce(&mut BTreeSet<NodeId>) -> T,
    ) -> T {
        let corrupt = &mut self.state.corrupt;
        let changed = change(corrupt);
        self.publisher.update(|view| view.corrupt = corrupt.clone());
        changed
    }

    /// Raises or ends the alarm of a member. The reply tells whether the alarm has changed.
    fn set_alarm(&mut self, member: NodeId, is_active: bool) -> Outcome {
        let changed = self.change_settings(|settings| match is_active {
            true => settings.alarms.insert(member),
            false => settings.alarms.remove(&member),
        });
        Ok(Reply {
            succeeded: changed,
            ..self.nothing_done()
        })
    }

    /// Changes the settings, and shows them to readers.
    pub(crate) fn change_settings<T>(
        &mut self,
        change: impl FnOnce(&mut ClusterSettings) -> T,
    ) -> T {
        let settings = Arc::make_mut(&mut self.state.settings);
        let changed = change(settings);
        self.publisher.show_settings(&self.state);
        changed
    }

    /// Removes the seal, and continues at `revision`. Without a seal nothing happens.
    async fn unseal(&mut self, revision: Revision) -> Result<Reply, MachineError> {
        if self.state.origin.is_sealed {
            self.leave_partial_snapshot().await?;
            self.state.unseal(revision);
            let state = &self.state;
            self.publisher.recent().reset(state.revision);
            self.publisher.update(|view| {
                (view.revision, view.compacted) = (state.revision, state.compacted);
                view.origin = state.origin;
            });
            self.skip_shards();
        }
        Ok(self.nothing_done())
    }
}
