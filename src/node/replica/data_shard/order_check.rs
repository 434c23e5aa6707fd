//! The detection of a shard that disagrees with the system group, because the disks of a majority of either have lost committed
//! entries. Its leader raises the alarm `CORRUPT`, and an operator reconciles the two (`machine/sharding/reconciliation.rs`).
//!
//! | finding | the loser |
//! |---|---|
//! | the log lacks a revision that the shard has reported as applied | the shard |
//! | the shard has reported a revision that the system group has not assigned, or that it assigns again | the system group |
//! | the shard refuses a committed entry, because the two know other directives | either |
//!
//! A leader that has been deposed without knowing it also lacks reported revisions. So that finding counts only after the leader
//! has committed a later entry.

use crate::{
    machine::{Reader, ShardOrder},
    node::replica::group::RaftGroup,
    types::{Index, Revision},
};

const IS_AHEAD: &str = "has revisions that shard 0 has lost";

/// The findings of a leader in one term.
#[derive(Debug, Default)]
pub(super) struct OrderCheck {
    /// The end of the log at a time when it lacked a reported revision.
    suspected: Option<Index>,
    /// An entry of this leader that is not known to be accepted, and its revision.
    awaited: Option<(Index, Revision)>,
    is_logged: bool,
}

impl OrderCheck {
    /// Compares the shard with the system group, before the leader proposes more. `proposed` is the highest revision in its log.
    /// A disarmed alarm returns while the shard cannot go on.
    pub fn check(
        &mut self,
        group: &RaftGroup,
        system: &Reader,
        state: &Reader,
        proposed: Revision,
    ) {
        let shard = group.outbox.shard;
        let applied = group.applied();
        let compare = |order: &ShardOrder| {
            // The operator has accepted what an epoch lacks before its first revision.
            let epoch = order.placement().shard(shard).epoch;
            let is_begun = epoch.is_none_or(|it| state.revision() >= it.revision);
            is_begun.then(|| (order.applied(shard) > proposed, order.is_behind(shard)))
        };
        let Some((lacks_reported, is_ahead)) = system.with_order_of(shard, compare).flatten()
        else {
            return;
        };
        if self.suspected.take_if(|last| applied > *last).is_some() {
            self.report(group, "has lost writes that shard 0 saw applied");
        } else if lacks_reported {
            (self.suspected).get_or_insert_with(|| group.raft.brief().last.index);
        }
        if is_ahead {
            self.report(group, IS_AHEAD);
        }
        match self.awaited {
            Some((index, _)) if applied < index => {}
            Some((_, revision)) if state.revision() < revision => {
                self.report(group, "refuses entries, because it disagrees with shard 0");
            }
            _ => self.awaited = None,
        }
    }

    /// Takes note of an entry at `index` with a revision, which follows `before` in the log.
    pub fn proposed(&mut self, group: &RaftGroup, index: Index, [before, revision]: [Revision; 2]) {
        if revision <= before {
            self.report(group, IS_AHEAD);
        }
        self.awaited.get_or_insert((index, revision));
    }

    fn report(&mut self, group: &RaftGroup, finding: &str) {
        if !std::mem::replace(&mut self.is_logged, true) {
            tracing::error!(
                "{} {finding}: the disks of a majority have lost synced data; restore a backup, or continue with \
                 `sicli shard reconcile` (docs/recovery.md)",
                group.outbox.shard
            );
        }
        group.findings.disagreement.notify_one();
    }
}
