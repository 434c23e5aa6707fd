//! The state after one entry, and the result that a request has there.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use sisyphus::{
    env::rare,
    gateway::SHARD,
    machine::{
        Access, AuthError, Caller, Expiry, Footprint, KeyRange, KeyValue, Op, Outcome, Refusal,
        Reply, Request, SlotMap, Txn, copied_bytes_max, decision_bytes_max,
    },
    types::{Index, NodeId, Revision},
};

use super::{Changes, ExecutedCommand, ReferenceStore, ReferenceUsers};

/// The state of the store after one entry.
#[derive(Clone, Copy)]
pub struct StoreMoment<'a> {
    /// The whole history.
    pub store: &'a ReferenceStore,
    /// The index of the entry.
    pub index: Index,
    /// The revision of the keys: that of the state, or an earlier one of the same entry.
    pub(super) revision: Revision,
    pub(super) state: &'a StateAfter,
    /// The command that was executed in this state, if that is the one in question.
    pub(super) next: Option<&'a ExecutedCommand>,
}

/// The state beside the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StateAfter {
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    pub settings: Arc<ReferenceSettings>,
}

/// The part of the state that seldom changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReferenceSettings {
    leases: BTreeMap<i64, ReferenceLease>,
    users: ReferenceUsers,
    /// The members with an alarm for lack of space.
    alarms: BTreeSet<NodeId>,
    /// The members with an alarm for corruption.
    corrupt: BTreeSet<NodeId>,
    /// True if keys may have deadlines.
    pub has_deadlines: bool,
    /// The slots of the data shards, once the cluster is split.
    pub shards: Option<SlotMap>,
}

/// A lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReferenceLease {
    /// Its duration in seconds.
    pub ttl_s: u64,
    /// The entry that granted it.
    pub granted: Index,
}

/// The state after a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// The changes of keys.
    pub changes: Changes,
    pub(super) state: StateAfter,
}

impl StateAfter {
    /// Returns true if nothing has changed, without a comparison of the settings.
    pub fn is_same(&self, other: &StateAfter) -> bool {
        (self.revision, self.compacted) == (other.revision, other.compacted)
            && Arc::ptr_eq(&self.settings, &other.settings)
    }

    /// Continues at a revision. If it is a later one, the older ones are compacted.
    pub fn skip_to(&mut self, revision: Revision) {
        if revision > self.revision {
            (self.revision, self.compacted) = (revision, revision);
        }
    }
}

impl ReferenceSettings {
    /// Drops all references to the log and to earlier users.
    pub fn forget_ages(&mut self) {
        // The index identifies a lease, so each gets one that no log reaches.
        for (lease, granted) in self.leases.values_mut().zip(Index::MAX / 2..) {
            lease.granted = granted;
        }
        self.users
            .users
            .values_mut()
            .for_each(|user| user.since = 0);
    }

    /// Drops what belongs to the members of a lost cluster.
    pub fn forget_cluster(&mut self) {
        self.alarms.clear();
        self.corrupt.clear();
        self.shards = None;
        self.users.secret = Bytes::new();
    }
}

impl<'a> StoreMoment<'a> {
    /// The latest revision.
    pub fn revision(self) -> Revision {
        self.revision
    }

    /// Returns the states that a read may see from the entry before this one on, ending with this one. With shards, an entry gives
    /// out several revisions.
    pub fn with_inner_revisions(self) -> impl Iterator<Item = Self> + Clone {
        let first = match self.shards() {
            Some(_) => self.store.at(self.index.saturating_sub(1)).revision + 1,
            None => self.revision,
        };
        let revisions = first.clamp(self.compacted(), self.revision)..=self.revision;
        revisions.map(move |revision| StoreMoment { revision, ..self })
    }

    /// The oldest revision that can be read.
    pub fn compacted(self) -> Revision {
        self.state.compacted
    }

    /// The users and roles.
    pub fn users(self) -> &'a ReferenceUsers {
        &self.state.settings.users
    }

    /// The leases that exist.
    pub fn leases(self) -> &'a BTreeMap<i64, ReferenceLease> {
        &self.state.settings.leases
    }

    /// The members with an alarm for lack of space.
    pub fn alarms(self) -> &'a BTreeSet<NodeId> {
        &self.state.settings.alarms
    }

    /// The members that have had an alarm for corruption, which no operator has ended.
    pub fn corrupt(self) -> &'a BTreeSet<NodeId> {
        &self.state.settings.corrupt
    }

    /// The slots of the data shards; `None` before the split.
    pub fn shards(self) -> Option<&'a SlotMap> {
        self.state.settings.shards.as_ref()
    }

    /// Returns true if keys can be attached to this id, which may stand for none or for a deadline.
    pub(super) fn can_have_keys(self, id: i64) -> bool {
        let is_deadline = self.state.settings.has_deadlines && Expiry::of(id).is_some();
        id == 0 || is_deadline || self.leases().contains_key(&id)
    }

    /// Returns the id that a key gets for this one. A lifetime counts from the log time of its command.
    pub(super) fn timed(self, id: i64) -> i64 {
        match (Expiry::of(id), self.next) {
            (Some(Expiry::After(ms)), Some(next)) if self.state.settings.has_deadlines => {
                Expiry::At(next.log_time_ms + ms).lease()
            }
            _ => id,
        }
    }

    /// Errors: the caller may not write all keys of a lease. No data shard knows them all, so there the gateway has checked that
    /// before, and a shard may find it once more.
    fn check_lease(self, caller: &Caller, id: i64) -> Result<(), AuthError> {
        let is_denied = |next: &ExecutedCommand| matches!(next.refusal, Some(Refusal::Auth(_)));
        match self.shards().is_none() || self.next.is_none_or(is_denied) {
            true => self.lease_keys(caller, id, Access::Write).map(drop),
            false => self.users().check_login(caller),
        }
    }

    /// Errors: a request ends a lease or attaches a key to it, and its caller may not write all keys of that lease.
    pub fn check_leases(self, caller: &Caller, request: &Request) -> Result<(), AuthError> {
        let check = |id: &i64| self.lease_keys(caller, *id, Access::Write).map(drop);
        match request {
            Request::Txn(txn) => Footprint::of(txn).leases().iter().try_for_each(check),
            Request::LeaseRevoke(id) => check(id),
            _ => Ok(()),
        }
    }

    /// Puts the deletions of one operation in the order in which watches see them: by shard, and then by key.
    pub(super) fn sort_deletions(self, deletions: &mut [(Bytes, Option<KeyValue>)]) {
        if let Some(shards) = self.shards() {
            deletions.sort_by_key(|(key, _)| shards.shard_of(key));
        }
    }

    /// Returns true if an effect changes this state.
    pub fn is_changed_by(self, effect: &Effect) -> bool {
        effect.state != *self.state
    }

    /// Returns the revision of a read that asks for this one; 0 stands for the latest. Errors: it is not readable.
    pub fn readable(self, asked: Revision) -> Result<Revision, Refusal> {
        match asked {
            0 => Ok(self.revision()),
            _ if (self.compacted()..=self.revision()).contains(&asked) => Ok(asked),
            _ => Err(self.bad_revision(asked)),
        }
    }

    fn bad_revision(self, asked: Revision) -> Refusal {
        Refusal::BadRevision {
            asked,
            compacted: self.compacted(),
            latest: self.revision(),
        }
    }

    /// Returns the keys of a lease, ascending. Errors: the caller does not have this access to all of them.
    pub fn lease_keys(
        self,
        caller: &Caller,
        id: i64,
        access: Access,
    ) -> Result<Vec<Bytes>, AuthError> {
        self.users().check_login(caller)?;
        let all = self.store.range(&KeyRange::all(), self.revision());
        let keys: Vec<Bytes> = all
            .filter(|kv| kv.lease == id)
            .map(|kv| kv.key.clone())
            .collect();
        let check = |key: &Bytes| {
            self.users()
                .check(caller, access, &KeyRange::single(key.clone()))
        };
        keys.iter().try_for_each(check)?;
        Ok(keys)
    }

    /// Errors: the caller lacks a permission for a part of a transaction, whichever branch is executed.
    pub fn authorise(self, caller: &Caller, txn: &Txn) -> Result<(), AuthError> {
        let users = self.users();
        if users.check_root(caller).is_ok() {
            return Ok(());
        }
        users.check_login(caller)?;
        for compare in &txn.compares {
            let (start, end) = (compare.key.clone(), compare.end.clone());
            users.check(caller, Access::Read, &KeyRange { start, end })?;
        }
        let write = |keys: &KeyRange, want_previous: bool| {
            users.check(caller, Access::Write, keys)?;
            match want_previous {
                true => users.check(caller, Access::Read, keys),
                false => Ok(()),
            }
        };
        txn.success
            .iter()
            .chain(&txn.failure)
            .try_for_each(|op| match op {
                Op::Txn(nested) => self.authorise(caller, nested),
                Op::Range(query) | Op::Select(query, _) => {
                    users.check(caller, Access::Read, &query.keys)
                }
                Op::Delete {
                    keys,
                    want_previous,
                } => write(keys, *want_previous),
                Op::Put {
                    key, want_previous, ..
                } => write(&KeyRange::single(key.clone()), *want_previous),
                Op::PutLeased {
                    key,
                    lease,
                    want_previous,
                    ..
                } => {
                    write(&KeyRange::single(key.clone()), *want_previous)?;
                    let lease = lease.filter(|id| *id != 0);
                    lease.map_or(Ok(()), |id| self.check_lease(caller, id))
                }
            })
    }

    /// Returns the outcome and the effect of a request in the next entry. A refused one has no effect.
    pub fn execute(self, caller: &Caller, request: &Request) -> (Outcome, Effect) {
        let unchanged = || Effect {
            changes: Changes::new(),
            state: self.state.clone(),
        };
        let mut effect = unchanged();
        match self.try_execute(caller, request, &mut effect) {
            Ok(reply) => (Ok(reply), effect),
            Err(refusal) => (Err(refusal), unchanged()),
        }
    }

    fn try_execute(self, caller: &Caller, request: &Request, effect: &mut Effect) -> Outcome {
        let (users, state) = (self.users(), &mut effect.state);
        let (mut succeeded, mut results) = (true, Vec::new());
        match request {
            Request::Txn(txn) => {
                self.admit(caller, txn)?;
                let reads_max = rare::bound("the reads of a transaction", 1 << 20, 4);
                (
                    effect.changes,
                    Reply {
                        succeeded,
                        results,
                        ..
                    },
                ) = self.evaluate(txn, reads_max as u64)?;
                self.check_decision()?;
            }
            Request::Compact(revision) => {
                users.check_root(caller)?;
                if !(self.compacted() + 1..=self.revision()).contains(revision) {
                    return Err(self.bad_revision(*revision));
                }
                state.compacted = *revision;
            }
            Request::LeaseGrant { id, ttl_s } => {
                users.check_login(caller)?;
                self.check_new_lease(*id)?;
                let lease = ReferenceLease {
                    ttl_s: *ttl_s,
                    granted: self.index + 1,
                };
                Arc::make_mut(&mut state.settings).leases.insert(*id, lease);
            }
            Request::LeaseRevoke(id) => {
                self.check_lease(caller, *id)?;
                let keys = self.lease_keys(&Caller::Cluster, *id, Access::Write)?;
                let lease = Arc::make_mut(&mut state.settings).leases.remove(id);
                lease.ok_or(Refusal::LeaseNotFound(*id))?;
                effect.changes = keys.into_iter().map(|key| (key, None)).collect();
                self.sort_deletions(&mut effect.changes);
            }
            Request::Auth(change) => {
                users.check_root(caller)?;
                Arc::make_mut(&mut state.settings).users.apply(change)?;
            }
            Request::Alarm { member, is_active }
            | Request::CorruptionAlarm { member, is_active } => {
                users.check_root(caller)?;
                let settings = Arc::make_mut(&mut state.settings);
                let alarms = match request {
                    Request::Alarm { .. } => &mut settings.alarms,
                    _ => &mut settings.corrupt,
                };
                succeeded = if *is_active {
                    alarms.insert(*member)
                } else {
                    alarms.remove(member)
                };
            }
            Request::Members(_)
            | Request::ClusterVersion(_)
            | Request::LeaseCheckpoint(_)
            | Request::Unseal(_)
            | Request::Test(_) => {}
            Request::EnableDeadlines => Arc::make_mut(&mut state.settings).has_deadlines = true,
            Request::Sequence(_) => unreachable!("the store executes it, step by step"),
        }
        state.revision += u64::from(!effect.changes.is_empty());
        // With shards, whatever they have to apply takes a revision.
        let takes_revision =
            self.shards().is_some() && !matches!(request, Request::CorruptionAlarm { .. });
        Ok(Reply {
            revision: state
                .revision
                .max(self.revision() + u64::from(takes_revision)),
            succeeded,
            results,
        })
    }

    /// Errors: the caller may not send a transaction, or there is no space for it.
    pub(super) fn admit(self, caller: &Caller, txn: &Txn) -> Result<(), Refusal> {
        self.authorise(caller, txn)?;
        match !self.alarms().is_empty() && txn.may_put() {
            true => Err(Refusal::NoSpace),
            false => Ok(()),
        }
    }

    /// Errors: the system group has found the decision of the transaction too large. Its encoding is not modelled.
    fn check_decision(self) -> Result<(), Refusal> {
        let too_large = [decision_bytes_max(), copied_bytes_max()].map(|bytes| {
            let bytes_max = bytes as u64;
            Refusal::ReplyTooLarge { bytes_max }
        });
        let decided = self
            .next
            .filter(|next| next.group == SHARD && self.shards().is_some());
        let refusal = decided.and_then(|next| next.refusal.clone());
        refusal
            .filter(|it| too_large.contains(it))
            .map_or(Ok(()), Err)
    }

    /// Errors: no lease with this id can be granted.
    fn check_new_lease(self, id: i64) -> Result<(), Refusal> {
        let leases_max = rare::bound("leases", 1 << 18, 2);
        match self.leases() {
            leases if leases.contains_key(&id) => Err(Refusal::LeaseExists(id)),
            leases if leases.len() >= leases_max => Err(Refusal::TooManyLeases {
                leases_max: leases_max as u64,
            }),
            _ => Ok(()),
        }
    }
}
