//! Leaps of the term: no term is used twice, even if a majority has forgotten it.
//!
//! A replica on an earlier copy of its directory may elect a leader while all replicas with the later entries are away. If that
//! leader took the next term, two logs could have different entries at equal positions. Raft would take them for equal, and a
//! replica could apply the rest of one history after the other.
//!
//! So a replica that cannot rule this out (`roll_call.rs`) raises its term by a random amount before it first supports a
//! candidate. The term is then its own nonce: the two histories differ in their terms, and `conflict.rs` applies. A nonce
//! beside the term would need new formats of entries, messages and snapshots, and with them a new cluster version.
//!
//! The leap waits for an election, so a replica that starts beside a working leader deposes nobody. It costs that election one
//! more round of pre-votes, and no timeout.

use super::role::{Role, Transition};
use super::{Body, Raft};
use crate::types::Term;

/// The shortest leap. Terms that are closer to each other have none between them.
const LEAP_MIN: Term = 32;

/// The longest leap. It hits a given term of a forgotten history once in so many times.
pub const LEAP_MAX: Term = 1 << 18;

/// Returns whether the leader of term `later` certainly has all entries that were committed up to the term `earlier`.
pub fn is_same_history(earlier: Term, later: Term) -> bool {
    (earlier..earlier + LEAP_MIN).contains(&later)
}

impl Raft {
    /// Enters a random term above `term`.
    pub(super) fn leap(&mut self, term: Term) {
        let term = term + self.shared.rng.between(LEAP_MIN, LEAP_MAX);
        self.shared.roll_call.settle();
        self.transition(Transition::Follow { term, leader: None });
    }

    /// Returns whether a message is the answer of a voter that has leapt instead of granting this replica's pre-vote.
    pub(super) fn is_refused_by_leap(&self, term: Term, body: &Body) -> bool {
        let is_refusal = *body == Body::PreVoteReply { granted: false };
        is_refusal
            && matches!(self.role, Role::PreCandidate(_))
            && term >= self.shared.term + LEAP_MIN
    }
}
