//! States and log entries that were carried over from release 0.1 (`migration/format1`).
//!
//! Each member converts its own tables and its own log, and members have flushed at different entries. So the state after
//! such an entry must be the same, whether it was converted or reached by applying the entry. It must also be the state
//! that 0.1 has acknowledged to its clients. Therefore:
//!
//! * The entry is applied with the bounds and the rule for new sessions of 0.1.
//! * The changes of its revision are in the order of their keys, because the tables have no other.
//! * The parts of the state that 0.1 did not have are derived from the rest ([`State::derive_carried_over`]).
//!
//! Like every rule that affects an outcome, these may never change.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    Bounds, Command, Machine, MachineError, Members, Outcome, Request, Txn,
    codec::DecodeError,
    command::carried_command,
    encode_outcome,
    kv::txn::Stop,
    raft::{Membership, NewMembership},
    state::{FIRST_REVISION, State, carried_hash, revision_times::RevisionTimes},
    types::{Index, LogPosition, RequestId, Revision},
};

/// The bounds of release 0.1.
const BOUNDS: Bounds = Bounds {
    sessions_max: 4_096,
    session_outcome_bytes_max: 4 << 10,
    reply_bytes_max: 16 << 20,
    changes_max: 1 << 20,
    reads_max: u64::MAX,
    page_bytes_max: 2 << 20,
    page_keys_max: 10_000,
    has_whole_ranges: false,
    has_unlimited_deletions: false,
    // The changes of a transaction get their places by key.
    deletion_bytes_max: usize::MAX,
    kept_bytes_max: usize::MAX,
};

/// The state of release 0.1 that is not in keys.
#[derive(Clone, Debug)]
pub struct CarriedState {
    /// The last applied entry.
    pub applied: LogPosition,
    /// The last revision.
    pub revision: Revision,
    /// The oldest readable revision.
    pub compacted: Revision,
    /// The voters and learners.
    pub membership: Membership,
    /// Their names and addresses.
    pub members: Members,
    /// The sessions.
    pub sessions: Vec<CarriedSession>,
}

/// A session of release 0.1.
#[derive(Clone, Debug)]
pub struct CarriedSession {
    /// The client and its last request.
    pub request: RequestId,
    /// The last entry that carried a request of the client.
    pub used: Index,
    /// The outcome of the last request.
    pub outcome: Outcome,
}

impl CarriedState {
    /// Checks that release 0.1 can have had this state.
    pub fn check(&self) -> Result<(), DecodeError> {
        let uses: BTreeSet<Index> = self.sessions.iter().map(|session| session.used).collect();
        let is_possible = (FIRST_REVISION..=self.revision).contains(&self.compacted)
            && uses.len() == self.sessions.len()
            && uses.len() <= BOUNDS.sessions_max
            && uses.last().is_none_or(|used| *used <= self.applied.index);
        let (what, offset) = ("impossible revisions or sessions", 0);
        is_possible
            .then_some(())
            .ok_or(DecodeError { what, offset })
    }

    /// Returns the state of a machine. It must have been [checked](Self::check).
    pub(crate) fn to_state(&self) -> State {
        let mut state = State {
            applied: self.applied,
            revision: self.revision,
            compacted: self.compacted,
            membership: self.membership.clone(),
            members: self.members.clone(),
            ..State::default()
        };
        for session in &self.sessions {
            // Only replies have grown, so no refusal is too large now and needs the revision.
            let revision = session.outcome.as_ref().map_or(0, |reply| reply.revision);
            let (sessions, outcome) = (&mut state.sessions, encode_outcome(&session.outcome));
            sessions.record(&BOUNDS, session.request, session.used, &outcome, revision);
        }
        state.derive_carried_over();
        state
    }
}

impl State {
    /// Sets the parts that release 0.1 did not have, as a function of those that it had.
    fn derive_carried_over(&mut self) {
        self.hash = carried_hash(self.applied);
        // The whole history counts as written at log time 0.
        self.revision_times = RevisionTimes::default();
        self.revision_times.record(0, self.revision);
        // Sessions ended only by eviction from a full table. Theirs had no start, which counts as 0.
        let is_full = self.sessions.iter().len() >= BOUNDS.sessions_max;
        self.sessions.evicted = is_full.into();
    }
}

impl Machine {
    /// Applies an entry that [was carried over](crate::is_carried_over), with the guarantees of [`Self::apply`].
    #[doc(hidden)]
    pub async fn apply_carried_over(
        &mut self,
        at: LogPosition,
        data: &Bytes,
    ) -> Result<Outcome, MachineError> {
        self.state.assert_next(at);
        let undecodable = |error| MachineError::Command { at, error };
        let command = carried_command(data).map_err(undecodable)?;
        let outcome = match command.as_ref().map(|command| (command, &command.request)) {
            None => Ok(self.nothing_done()),
            Some((command, Request::Txn(txn))) => {
                Box::pin(self.carried_request(at, command, txn)).await?
            }
            // The same as a membership entry that changes nothing but the list.
            Some((_, Request::Members(members))) => {
                let new = NewMembership {
                    membership: self.state.membership.clone(),
                    context: members.encode(),
                };
                Ok(self.reconfigure(at, &new)?)
            }
            Some(_) => {
                let (what, offset) = ("a request that release 0.1 did not have", 0);
                return Err(undecodable(DecodeError { what, offset }));
            }
        };
        self.state.applied = at;
        self.state.derive_carried_over();
        Ok(outcome)
    }

    /// Executes a transaction, unless its session answers it.
    async fn carried_request(
        &mut self,
        at: LogPosition,
        command: &Command,
        txn: &Txn,
    ) -> Result<Outcome, MachineError> {
        let Some(id) = command.id else {
            return self.carried_txn(txn).await;
        };
        // An unknown client was accepted with sequence 1 only. The start before an entry is always valid, its own index never.
        let start = at.index - u64::from(id.sequence == 1);
        if let Some(outcome) = self.repeated_outcome(command, [start, at.index]).await? {
            return Ok(outcome);
        }
        let outcome = self.carried_txn(txn).await?;
        let (encoded, revision) = (encode_outcome(&outcome), self.state.revision);
        let sessions = &mut self.state.sessions;
        sessions.record(&BOUNDS, id, at.index, &encoded, revision);
        Ok(outcome)
    }

    async fn carried_txn(&mut self, txn: &Txn) -> Result<Outcome, MachineError> {
        self.leave_partial_snapshot().await?;
        match self.writer.plan(self.db(), &self.state, &BOUNDS, txn).await {
            Ok(mut plan) => {
                for (operation, place) in (0..).zip(plan.writes.places_mut()) {
                    *place = operation;
                }
                self.write(plan.writes, plan.reply.revision).await?;
                Ok(Ok(plan.reply))
            }
            Err(Stop::Refused(refusal)) => Ok(Err(refusal)),
            Err(Stop::Failed(error)) => Err(error),
        }
    }
}
