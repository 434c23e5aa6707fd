//! The kinds of replicated state that exist at a moment, for the coverage of transitions.

use sisyphus::machine::{Expiry, KeyRange};
use sisyphus_sim_core::{api::is_in_queue, oracle::StateKind};

use super::{FIRST, StoreMoment};

impl StoreMoment<'_> {
    /// Returns the kinds of state that exist.
    pub fn state_kinds(self) -> Vec<StateKind> {
        let all = KeyRange::all();
        let keys = || self.store.range(&all, self.revision());
        let exists = |kind: &StateKind| match kind {
            StateKind::Users => !self.users().users.is_empty(),
            StateKind::Leases => !self.leases().is_empty(),
            StateKind::Deadlines => keys().any(|kv| Expiry::of(kv.lease).is_some()),
            StateKind::Alarms => !self.alarms().is_empty() || !self.corrupt().is_empty(),
            StateKind::Sessions => {
                let mut changes = self.store.changes.range(..=self.revision());
                changes.any(|(_, change)| change.request.is_some())
            }
            StateKind::History => (FIRST + 1..self.revision()).contains(&self.compacted()),
            StateKind::Locks => keys().any(|kv| is_in_queue(&kv.key)),
        };
        StateKind::ALL.into_iter().filter(exists).collect()
    }
}
