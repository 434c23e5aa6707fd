//! The comparison of a whole snapshot with the state that it replaces.
//!
//! Versions are never overwritten, so two replicas that have a version of a key have the same value in it. A replica that lags
//! cannot compare a digest, and may have the last right copy of a value. So it looks up each arriving version that is as old
//! as its own state, and keeps its own value. The next comparison of digests decides which one is right.

use bytes::Bytes;

use crate::{kv::mvcc, lsm::Db, types::Revision};

/// The state that a whole snapshot replaces.
pub(super) struct ReplacedState {
    db: Db,
    /// It has no later versions.
    revision: Revision,
    /// The first user's key that has another value in the snapshot, and the revision of that value.
    pub contradiction: Option<(Bytes, Revision)>,
}

impl ReplacedState {
    /// Begins the comparison with the versions of an engine up to a revision.
    pub fn new(db: &Db, revision: Revision) -> Self {
        ReplacedState {
            db: db.clone(),
            revision,
            contradiction: None,
        }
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
            return own.value;
        }
        value
    }
}
