//! The comparison of a whole snapshot with the state that it replaces.
//!
//! Versions are never overwritten, so two replicas that have a version of a key have the same value in it. A replica that lags
//! cannot compare a digest, and may have the last right copy of a value. So it looks up each arriving version that is as old
//! as its own state, and keeps its own value. The next comparison of digests decides which one is right.
//!
//! During a split no digest may cover these keys again, and the data shards serve their copies at once. If the replica's history may be
//! one that has lost, it then takes the snapshot's value, and counts as outvoted.

use bytes::Bytes;

use crate::{
    kv::mvcc,
    lsm::Db,
    raft::is_same_history,
    state::State,
    types::{Revision, Term},
};

/// The state that a whole snapshot replaces.
pub(super) struct ReplacedState {
    db: Db,
    /// It has no later versions.
    revision: Revision,
    /// The term of its last entry.
    term: Term,
    /// True if the values of the snapshot win without a comparison of digests.
    pub gives_way: bool,
    /// The first user's key that has another value in the snapshot, and the revision of that value.
    pub contradiction: Option<(Bytes, Revision)>,
}

impl ReplacedState {
    /// Begins the comparison with the versions that an engine has for a state.
    pub fn new(db: &Db, state: &State) -> Self {
        ReplacedState {
            db: db.clone(),
            revision: state.revision,
            term: state.applied.term,
            gives_way: false,
            contradiction: None,
        }
    }

    /// Takes note of the state in the snapshot, before its versions.
    pub fn meet(&mut self, other: &State) {
        self.gives_way = other.role.phase().may_have_shards()
            && other.role.data().is_none()
            && !is_same_history(self.term, other.applied.term);
    }

    /// Returns the value to store for a version of the snapshot. One that was compacted here, or cannot be read, is taken as it is.
    pub async fn choose(&mut self, stored: &Bytes, revision: Revision, value: Bytes) -> Bytes {
        if revision <= self.revision
            && let Ok(key) = mvcc::user_key(stored)
            && let Ok(Some(own)) = self.db.get(stored, revision).await
            && own.seq == revision
            && own.value != value
        {
            self.contradiction.get_or_insert((key, revision));
            return if self.gives_way { value } else { own.value };
        }
        value
    }
}
