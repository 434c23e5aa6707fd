//! The end of a partly received snapshot, from which another sender can continue it.
//!
//! It names a place in the *state*, not in a stream of bytes: the last version that arrived. All replicas that
//! applied the snapshot's entry have the same versions up to its revision, and keep them until a later
//! compaction. So any of them can send the rest, long after it has applied more, and without having kept
//! anything for it: the sender after a restart, or the next leader.

use bytes::Bytes;

use crate::{
    lsm::Seq,
    state::State,
    types::{LogPosition, Revision},
};

/// The progress of a snapshot at its receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumePoint {
    /// The last entry whose effect is in the snapshot.
    pub at: LogPosition,
    /// The state machine's hash at that entry.
    pub hash: u64,
    /// The revision at that entry. The snapshot has no later versions.
    pub revision: Revision,
    /// The oldest readable revision at that entry.
    pub compacted: Revision,
    /// The number of items that arrived, the metadata included.
    pub items: u64,
    /// The checksum of their bytes.
    pub checksum: u32,
    /// The last version that arrived, as key and revision; an empty key before the first one.
    pub last: (Bytes, Seq),
}

impl ResumePoint {
    /// Returns the point after `items` items with this checksum, of which `last` was the last version.
    pub(crate) fn of(state: &State, items: u64, checksum: u32, last: (Bytes, Seq)) -> Self {
        ResumePoint {
            at: state.applied,
            hash: state.hash,
            revision: state.revision,
            compacted: state.compacted,
            items,
            checksum,
            last,
        }
    }
}
