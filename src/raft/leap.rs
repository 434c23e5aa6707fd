//! Leaps of the term: no term is used twice, even if a majority has forgotten it.
//!
//! A replica on an earlier copy of its directory may elect a leader while all replicas with the later entries are away. If that
//! leader took the next term, two logs could have different entries at equal positions. Raft would take them for equal, and a
//! replica could apply the rest of one history after the other.
//!
//! So a replica that cannot rule this out (`roll_call.rs`) raises its term before it first supports a candidate. The term is then
//! its own nonce: the two histories differ in their terms, and `conflict.rs` applies. A nonce beside the term would need new
//! formats of entries, messages and snapshots, and with them a new cluster version.
//!
//! The new term follows from the wall clock. The later history then has the higher terms, and wins its elections in every shard.
//! With random terms each shard would choose for itself, and a read of several shards could see a mix of both histories. A replica
//! whose term is ahead of its clock, or that has no clock, adds a large random amount instead. A wrong clock can therefore change
//! the winner. It brings back a forgotten term only by hitting that within a quarter of a second, and even then rarely.
//!
//! The leap waits for an election, so a replica that starts beside a working leader deposes nobody. It costs that election one
//! more round of pre-votes, and no timeout.

use super::role::{Role, Transition};
use super::{Body, Raft};
use crate::types::Term;

/// The shortest leap. Terms that are closer to each other have none between them.
const LEAP_MIN: Term = 32;

/// The longest random leap. It hits a given term of a forgotten history once in so many times.
const RANDOM_LEAP_MAX: Term = 1 << 18;

/// The longest leap. The clock reaches that term in 2054, and has no say afterwards.
pub const LEAP_MAX: Term = 1 << 38;

/// The time of the first term of an epoch, in milliseconds since 1970: the beginning of 2020.
const ORIGIN_MS: u64 = 1_577_836_800_000;

/// The number of terms that stand for a second. Two histories begin at least the patience of a roll call apart, and that has
/// room for the leaps of a whole majority.
const TERMS_PER_SECOND: Term = 256;

/// The number of terms by which a replica may be ahead of its clock, because others have just leapt.
const AHEAD_MAX: Term = 10 * TERMS_PER_SECOND;

/// Returns whether the leader of term `later` certainly has all entries that were committed up to the term `earlier`.
pub fn is_same_history(earlier: Term, later: Term) -> bool {
    (earlier..earlier + LEAP_MIN).contains(&later)
}

impl Raft {
    /// Sets the time of the wall clock, in milliseconds since 1970.
    #[doc(hidden)]
    pub fn set_wall_ms(&mut self, wall_ms: u64) {
        self.shared.wall_ms = wall_ms;
    }

    /// Returns the term that stands for the present time; `None` if there is none.
    fn term_of_clock(&self) -> Option<Term> {
        let elapsed_ms = self.shared.wall_ms.checked_sub(ORIGIN_MS)?;
        let terms = elapsed_ms.checked_mul(TERMS_PER_SECOND)? / 1_000;
        (terms + AHEAD_MAX < LEAP_MAX).then(|| self.first_term_of_epoch() + terms)
    }

    /// Enters a term above `term` that no forgotten history has used.
    pub(super) fn leap(&mut self, term: Term) {
        let term = match self.term_of_clock().filter(|now| term <= now + AHEAD_MAX) {
            Some(now) => term.max(now) + self.shared.rng.between(LEAP_MIN, 2 * LEAP_MIN),
            None => term + self.shared.rng.between(LEAP_MIN, RANDOM_LEAP_MAX),
        };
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
