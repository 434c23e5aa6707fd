//! The keys that a request touches, and whether its caller may.
//!
//! | operation | permission |
//! |---|---|
//! | range, condition, watch | to read the keys |
//! | put, delete | to write the keys; to read them as well if their previous values are returned |
//! | attaching a key to a lease, ending or renewing the lease | to write all keys of the lease: they are deleted with it |
//!
//! Both branches of a transaction are checked, whichever is executed. Otherwise its result would tell whether a condition on
//! hidden keys holds.

use super::{Access, AuthStore, Caller, User};
use crate::{
    env::rare,
    lsm::Db,
    machine::{
        Command, Expiry, KeyRange, MachineError, Op, OpResult, Outcome, Refusal, Request, Txn,
        kv::{keyspace::Keyspace, txn::Stop},
        lease::attached_keys::AttachedKeys,
        read::reader::View,
        since,
    },
    state::State,
};

/// Checks commands with the users and the keys of a state.
pub(crate) struct Authoriser<'a> {
    /// The engine, which has the keys of leases.
    db: &'a Db,
    /// The state before the command.
    state: &'a State,
}

impl<'a> Authoriser<'a> {
    /// Returns the authoriser for the entry that follows a state.
    pub fn new(db: &'a Db, state: &'a State) -> Self {
        Authoriser { db, state }
    }

    /// Errors: the caller of a command may not do this, by the users and roles as of this place in the log.
    pub async fn authorise(&self, command: &Command) -> Result<(), Stop> {
        if !self.state.settings.auth.is_enabled() {
            return Ok(());
        }
        let authorised = self.authorise_user(command).await;
        if let Err(Stop::Refused(_)) = authorised {
            rare::probe("an entry was refused because of its user");
        }
        authorised
    }

    async fn authorise_user(&self, command: &Command) -> Result<(), Stop> {
        let (auth, caller) = (&self.state.settings.auth, &command.caller);
        match &command.request {
            Request::Txn(txn) | Request::Sequence(txn) => {
                check_txn(self.db.into(), &View::of(self.state), caller, txn).await?;
            }
            // The data shards have its keys, which the gateway has checked.
            Request::LeaseRevoke(_) if !self.state.role.has_keys() => {
                auth.check_user(caller)?;
            }
            Request::LeaseRevoke(id) => {
                let view = View::of(self.state);
                check_lease(self.db.into(), &view, caller, Access::Write, *id).await?;
            }
            Request::LeaseGrant { .. } => auth.check_user(caller)?,
            Request::Compact(_)
            | Request::Auth(_)
            | Request::Alarm { .. }
            | Request::CorruptionAlarm { .. } => {
                auth.check_root(caller)?;
            }
            // No client can send them.
            Request::Members(_)
            | Request::ClusterVersion(_)
            | Request::LeaseCheckpoint(_)
            | Request::Unseal(_)
            | Request::EnableDeadlines
            | Request::Test(_) => {}
        }
        Ok(())
    }

    /// Returns the outcome of a request that was applied before. A caller that may not do it any more, or never might, does
    /// not see the keys in it.
    pub async fn known_outcome(
        &self,
        outcome: Outcome,
        command: &Command,
    ) -> Result<Outcome, MachineError> {
        let authorised = self.authorise(command).await;
        let authorised = authorised.and_then(|()| self.check_reply(&command.caller, &outcome));
        match (authorised, command.id, outcome) {
            (Err(Stop::Failed(error)), ..) => Err(error),
            (Err(Stop::Refused(_)), Some(request), Ok(reply)) => {
                let revision = reply.revision;
                Ok(Err(Refusal::ReplyNotKept { request, revision }))
            }
            (.., outcome) => Ok(outcome),
        }
    }

    /// Errors: the caller may not read the keys in an outcome, which may be that of another user with the same client id.
    fn check_reply(&self, caller: &Caller, outcome: &Outcome) -> Result<(), Stop> {
        if self.state.version >= since::PRIVATE_REPLIES
            && let (Ok(reply), Some(user)) = (outcome, self.state.settings.auth.user_of(caller)?)
        {
            check_results(user, &reply.results)?;
        }
        Ok(())
    }
}

fn check_results(user: &User, results: &[OpResult]) -> Result<(), Stop> {
    for result in results {
        let kvs = match result {
            OpResult::Put(previous) => previous.as_slice(),
            OpResult::Delete { previous, .. } => previous,
            OpResult::Range(page) => &page.kvs,
            OpResult::Txn { results, .. } => {
                check_results(user, results)?;
                continue;
            }
        };
        for kv in kvs {
            user.check(Access::Read, &KeyRange::single(kv.key.clone()))?;
        }
    }
    Ok(())
}

/// Checks the keys of a transaction, and those of the leases that it uses.
pub(crate) async fn check_txn(
    db: Keyspace<'_>,
    view: &View,
    caller: &Caller,
    txn: &Txn,
) -> Result<(), Stop> {
    let Some(user) = view.settings.auth.user_of(caller)? else {
        return Ok(());
    };
    let mut leases = Vec::new();
    check_branches(user, txn, &mut leases)?;
    // The keys of a deadline have nothing in common, and nobody can end it for them.
    leases.retain(|id| !view.has_deadlines || Expiry::of(*id).is_none());
    for lease in leases {
        check_attached(db, view, user, Access::Write, lease).await?;
    }
    Ok(())
}

/// Checks that the caller has access to all keys of a lease.
pub(crate) async fn check_lease(
    db: Keyspace<'_>,
    view: &View,
    caller: &Caller,
    access: Access,
    lease: i64,
) -> Result<(), Stop> {
    match view.settings.auth.user_of(caller)? {
        Some(user) => check_attached(db, view, user, access, lease).await,
        None => Ok(()),
    }
}

async fn check_attached(
    db: Keyspace<'_>,
    view: &View,
    user: &User,
    access: Access,
    lease: i64,
) -> Result<(), Stop> {
    let mut keys = AttachedKeys::new(db, lease, view.revision);
    while let Some(key) = keys.next().await? {
        user.check(access, &KeyRange::single(key))?;
    }
    Ok(())
}

/// Checks a transaction, and collects the leases that it attaches keys to.
fn check_branches(user: &User, txn: &Txn, leases: &mut Vec<i64>) -> Result<(), Stop> {
    for compare in &txn.compares {
        let keys = KeyRange {
            start: compare.key.clone(),
            end: compare.end.clone(),
        };
        user.check(Access::Read, &keys)?;
    }
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.try_for_each(|op| check_op(user, op, leases))
}

fn check_op(user: &User, op: &Op, leases: &mut Vec<i64>) -> Result<(), Stop> {
    let write = |want_previous: &bool| match want_previous {
        true => Access::ReadWrite,
        false => Access::Write,
    };
    match op {
        Op::Txn(txn) => return check_branches(user, txn, leases),
        Op::Put {
            key, want_previous, ..
        } => user.check(write(want_previous), &KeyRange::single(key.clone()))?,
        Op::PutLeased {
            key,
            lease,
            want_previous,
            ..
        } => {
            leases.extend(lease.filter(|id| *id != 0));
            user.check(write(want_previous), &KeyRange::single(key.clone()))?;
        }
        Op::Delete {
            keys,
            want_previous,
        } => user.check(write(want_previous), keys)?,
        Op::Range(query) | Op::Select(query, _) => user.check(Access::Read, &query.keys)?,
    }
    Ok(())
}

impl AuthStore {
    /// Returns true if the caller may read and write all keys, because there are no users, or as an administrator.
    pub fn is_unrestricted(&self, caller: &Caller) -> bool {
        matches!(self.user_of(caller), Ok(None))
    }
}
