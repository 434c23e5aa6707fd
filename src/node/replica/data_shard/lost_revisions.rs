//! The detection of a shard that lacks revisions which it has reported as applied.
//!
//! That happens only if the disks of a majority have lost committed entries. A lost directive cannot be repeated, because the
//! system group has dropped it, and the shard then refuses every later entry. So its leader raises the alarm `CORRUPT`.
//!
//! A leader that has been deposed without knowing it also lacks reported revisions. So the finding counts only after the leader has
//! committed a later entry.

use super::SystemLink;
use crate::{
    machine::Reader,
    node::replica::group::RaftGroup,
    types::{Index, Revision},
};

/// The finding of a leader in one term.
#[derive(Clone, Copy, Debug)]
pub(super) enum LostRevisions {
    /// Its log has all reported revisions.
    None,
    /// It lacked the reported `revision` when its log ended at `last`.
    Suspected { revision: Revision, last: Index },
    /// It has committed an entry since.
    Confirmed { revision: Revision },
}

impl LostRevisions {
    /// Compares the highest revision in the leader's log with the report, before it proposes more.
    pub fn check(
        &mut self,
        group: &RaftGroup,
        system: &SystemLink,
        state: &Reader,
        proposed: Revision,
    ) {
        let shard = group.outbox.shard;
        match *self {
            LostRevisions::None => {
                let reported = system.reader.with_order(|order| order.applied(shard));
                if let Some(revision) = reported.filter(|reported| *reported > proposed) {
                    let last = group.raft.brief().last.index;
                    *self = LostRevisions::Suspected { revision, last };
                }
            }
            LostRevisions::Suspected { revision, last } if group.applied() > last => {
                tracing::error!(
                    "{shard}: the disks of a majority have lost writes up to revision {revision}; if the shard refuses \
                     requests, restore a backup (docs/recovery.md)"
                );
                group.findings.disagreement.notify_one();
                *self = LostRevisions::Confirmed { revision };
            }
            // A disarmed alarm returns while the shard cannot go on.
            LostRevisions::Confirmed { revision } if state.revision() < revision => {
                group.findings.disagreement.notify_one()
            }
            LostRevisions::Suspected { .. } | LostRevisions::Confirmed { .. } => {}
        }
    }
}
