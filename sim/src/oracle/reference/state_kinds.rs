//! The kinds of replicated state that exist at a moment, for the coverage of transitions.

use std::collections::BTreeSet;

use bytes::Bytes;
use sisyphus::{
    machine::{Expiry, KeyValue},
    types::Revision,
};
use sisyphus_sim_core::{api::is_in_queue, oracle::StateKind};

use super::{AppliedTxn, FIRST, StoreMoment};

/// The places in a store at which deadlines, locks and sessions may be. It spares each restart a scan of the store.
#[derive(Clone, Debug, Default)]
pub(super) struct StateKindIndex {
    /// The keys that have ever had a deadline.
    expiring: BTreeSet<Bytes>,
    /// The keys that have ever been in the queue of a lock or an election.
    queued: BTreeSet<Bytes>,
    /// The revision of the first write with an identity.
    first_session: Option<Revision>,
}

impl StateKindIndex {
    /// Records a transaction with an effect.
    pub fn record(&mut self, change: &AppliedTxn) {
        if change.request.is_some() {
            self.first_session.get_or_insert(change.reply.revision);
        }
        for kv in change.changes.iter().filter_map(|(_, kv)| kv.as_ref()) {
            if has_deadline(kv) {
                self.expiring.insert(kv.key.clone());
            }
            if is_in_queue(&kv.key) {
                self.queued.insert(kv.key.clone());
            }
        }
    }

    /// Forgets the writes after a revision. Their keys may stay, because each is looked up in the store.
    pub fn end_at(&mut self, revision: Revision) {
        self.first_session.take_if(|first| *first > revision);
    }
}

fn has_deadline(kv: &KeyValue) -> bool {
    Expiry::of(kv.lease).is_some()
}

impl StoreMoment<'_> {
    /// Returns the kinds of state that exist.
    pub fn state_kinds(self) -> Vec<StateKind> {
        let index = &self.store.kinds;
        let get = |key: &Bytes| self.store.get(key, self.revision());
        let exists = |kind: &StateKind| match kind {
            StateKind::Users => !self.users().users.is_empty(),
            StateKind::Leases => !self.leases().is_empty(),
            StateKind::Deadlines => index.expiring.iter().filter_map(get).any(has_deadline),
            StateKind::Alarms => !self.alarms().is_empty() || !self.corrupt().is_empty(),
            StateKind::Sessions => index.first_session.is_some_and(|at| at <= self.revision()),
            StateKind::History => (FIRST + 1..self.revision()).contains(&self.compacted()),
            StateKind::Locks => index.queued.iter().any(|key| get(key).is_some()),
        };
        StateKind::ALL.into_iter().filter(exists).collect()
    }
}
