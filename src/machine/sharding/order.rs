//! The state by which the system group orders its data shards.

mod codec;

use std::collections::VecDeque;

use bytes::Bytes;

use super::{DirectiveBody, PlacementChange, ShardPlacement, ShardReport, ShardSet};
use crate::{
    env::rare,
    raft::Membership,
    types::{Revision, ShardId},
};

/// The number and the size of directives at which the queue is full. All replicas must agree on them.
const DIRECTIVES_MAX: usize = 16_384;
const DIRECTIVE_BYTES_MAX: usize = 16 << 20;

/// The number of revisions that a reconciliation leaves out. Clients, and shards that have not reported yet, may know lost ones.
const LEFT_OUT: Revision = 1_000_000_000;

/// The revisions and the directives of all data shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardOrder {
    /// The last revision that was handed out.
    revision: Revision,
    /// The shards by id, from 1.
    shards: Vec<ShardMarks>,
    /// The directives that some shard has not reported as applied, ascending.
    queue: VecDeque<Directive>,
    /// Their size in bytes.
    queued_bytes: usize,
    /// The nodes of the shards.
    placement: ShardPlacement,
    /// The last revision before the split.
    split: Revision,
    /// The encoded state at that revision. Empty once every shard has committed an entry.
    seed: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ShardMarks {
    /// The highest revision that was assigned to the shard.
    last: Revision,
    /// The highest revision that it has reported as applied.
    applied: Revision,
    /// Its last directive that has left the queue; 0 if none has.
    retired: Revision,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Directive {
    revision: Revision,
    shards: ShardSet,
    content: DirectiveContent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum DirectiveContent {
    Undecided,
    Command(Bytes),
    Decided(Vec<(ShardId, Bytes)>),
    Reconcile(Bytes),
}

impl DirectiveContent {
    fn bytes(&self) -> usize {
        match self {
            DirectiveContent::Undecided => 0,
            DirectiveContent::Command(data) | DirectiveContent::Reconcile(data) => data.len(),
            DirectiveContent::Decided(parts) => parts.iter().map(|(_, part)| part.len()).sum(),
        }
    }
}

impl ShardOrder {
    /// Returns the number of data shards.
    pub fn shards(&self) -> u32 {
        self.shards.len() as u32
    }

    /// Returns the last revision that was handed out.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the highest revision that was assigned to a shard.
    pub fn last(&self, shard: ShardId) -> Revision {
        self.marks(shard).last
    }

    /// Returns the highest revision that a shard has reported as applied.
    pub fn applied(&self, shard: ShardId) -> Revision {
        self.marks(shard).applied
    }

    /// Returns the number of directives in the queue.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Returns the first directive of a shard after a revision. It has no body while it is undecided.
    pub fn directive_after(
        &self,
        shard: ShardId,
        revision: Revision,
    ) -> Option<(Revision, Option<DirectiveBody>)> {
        let mut later = self.queue.range(self.place_of(revision + 1)..);
        let directive = later.find(|it| it.shards.contains(shard))?;
        let body = match &directive.content {
            DirectiveContent::Undecided => None,
            DirectiveContent::Command(command) => Some(DirectiveBody::Command(command.clone())),
            DirectiveContent::Decided(parts) => {
                let part = parts.iter().find(|(owner, _)| *owner == shard);
                let writes = part.map_or_else(Bytes::new, |(_, writes)| writes.clone());
                Some(DirectiveBody::Writes(writes))
            }
            DirectiveContent::Reconcile(common) => Some(DirectiveBody::Reconcile(common.clone())),
        };
        Some((directive.revision, body))
    }

    /// Returns the revision of a shard's last directive below a revision that it has not applied; 0 if there is none.
    pub fn directive_before(&self, shard: ShardId, revision: Revision) -> Revision {
        let mut earlier = self.queue.range(..self.place_of(revision));
        let directive = earlier.rfind(|it| it.shards.contains(shard));
        directive.map_or(self.marks(shard).retired, |it| it.revision)
    }

    /// Returns true if a reservation has no decision.
    pub fn has_undecided(&self) -> bool {
        (self.queue.iter()).any(|it| it.content == DirectiveContent::Undecided)
    }

    /// Returns true once the system group has given up the keys from before the split.
    pub fn has_handed_over(&self) -> bool {
        self.seed.is_empty()
    }

    /// Returns the nodes of the shards.
    pub fn placement(&self) -> &ShardPlacement {
        &self.placement
    }

    /// Returns true if a shard has reported a revision that was not assigned to it. The system group has lost entries then.
    pub fn is_behind(&self, shard: ShardId) -> bool {
        self.applied(shard) > self.last(shard)
    }

    /// Returns true if the system group needs this report of a shard. One with an unassigned revision shows whether the group is
    /// behind, or only this replica of it.
    pub fn lacks(&self, shard: ShardId, report: &ShardReport) -> bool {
        let placed = self.placement.shard(shard);
        self.applied(shard) < self.directive_before(shard, report.revision + 1)
            || self.last(shard).max(self.applied(shard)) < report.revision
            || placed.report.membership != report.membership
            || placed.report.revision < placed.changed && placed.changed <= report.revision
    }

    fn marks(&self, shard: ShardId) -> &ShardMarks {
        &self.shards[shard.0 as usize - 1]
    }

    /// Returns the place of the first directive from a revision on.
    fn place_of(&self, revision: Revision) -> usize {
        self.queue.partition_point(|it| it.revision < revision)
    }
}

/// The changes, which only entries make.
impl ShardOrder {
    /// Begins with shards that have the state `seed` at a revision. Their first directive makes each commit an entry.
    pub(crate) fn new(placement: ShardPlacement, split: Revision, seed: Bytes) -> Self {
        let marks = ShardMarks {
            last: split,
            applied: split,
            retired: 0,
        };
        let mut order = ShardOrder {
            revision: split,
            shards: vec![marks; placement.shards().count()],
            queue: VecDeque::new(),
            queued_bytes: 0,
            placement,
            split,
            seed,
        };
        order.direct(Bytes::new());
        order
    }

    /// Returns the state at the split; `None` once the shards no longer depend on it.
    pub(crate) fn seed(&self) -> Option<&Bytes> {
        Some(&self.seed).filter(|seed| !seed.is_empty())
    }

    /// Returns true if only requests that must not be refused may add a directive.
    pub(super) fn is_full(&self) -> bool {
        self.queue.len() >= rare::bound("queued directives", DIRECTIVES_MAX, 2)
            || self.queued_bytes >= DIRECTIVE_BYTES_MAX
    }

    /// Assigns the next revisions to a shard.
    pub(super) fn allocate(&mut self, shard: ShardId, count: u16, applied: Revision) {
        self.revision += Revision::from(count);
        self.shards[shard.0 as usize - 1].last = self.revision;
        self.confirm(shard, applied);
    }

    /// Leaves out the revisions up to a later one.
    pub(super) fn skip_to(&mut self, revision: Revision) {
        self.revision = self.revision.max(revision);
    }

    /// Records the report of a shard, unless there is a newer one.
    pub(super) fn report(&mut self, shard: ShardId, report: &ShardReport) {
        self.placement.report(shard, report);
        self.confirm(shard, report.revision);
    }

    /// Records that a shard has applied a revision, and drops what no shard needs any more.
    fn confirm(&mut self, shard: ShardId, applied: Revision) {
        let marks = &mut self.shards[shard.0 as usize - 1];
        marks.applied = marks.applied.max(applied);
        if self.seed().is_some() && self.shards.iter().all(|it| it.applied > self.split) {
            self.seed = Bytes::new();
        }
        self.retire();
    }

    /// Drops the first directives, as far as all their shards have applied them.
    fn retire(&mut self) {
        while let Some(first) = self.queue.front()
            && first.content != DirectiveContent::Undecided
            && (first.shards.iter()).all(|shard| self.applied(shard) >= first.revision)
        {
            self.queued_bytes -= first.content.bytes();
            for shard in first.shards.iter() {
                self.shards[shard.0 as usize - 1].retired = first.revision;
            }
            self.queue.pop_front();
        }
    }

    /// Has all shards apply a command at the next revision.
    pub(super) fn direct(&mut self, command: Bytes) {
        let all = ShardSet::all(self.shards());
        self.push(all, DirectiveContent::Command(command));
    }

    /// Returns true if a shard has not reported the last reconciliation as applied.
    pub(super) fn is_reconciling(&self) -> bool {
        (self.queue.iter()).any(|it| matches!(it.content, DirectiveContent::Reconcile(_)))
    }

    /// Has all shards take a common state, at a revision far above all that were handed out or reported.
    pub(super) fn reconcile(&mut self, common: Bytes) {
        let reported = self.shards.iter().map(|marks| marks.applied);
        self.revision = reported.fold(self.revision, Revision::max) + LEFT_OUT;
        self.placement.forget_report_order();
        let all = ShardSet::all(self.shards());
        self.push(all, DirectiveContent::Reconcile(common));
    }

    /// Has these shards wait for a decision at the next revision.
    pub(super) fn reserve(&mut self, written: ShardSet) {
        let existing = ShardSet(written.0 & ShardSet::all(self.shards()).0);
        self.push(existing, DirectiveContent::Undecided);
    }

    fn push(&mut self, shards: ShardSet, content: DirectiveContent) {
        self.revision += 1;
        for shard in shards.iter() {
            self.shards[shard.0 as usize - 1].last = self.revision;
        }
        self.queued_bytes += content.bytes();
        self.queue.push_back(Directive {
            revision: self.revision,
            shards,
            content,
        });
    }

    /// Returns true if a revision is reserved and has no decision.
    pub(super) fn is_undecided(&self, revision: Revision) -> bool {
        let directive = self.queue.get(self.place_of(revision));
        directive
            .is_some_and(|it| it.revision == revision && it.content == DirectiveContent::Undecided)
    }

    /// Decides an undecided reservation.
    pub(super) fn decide(&mut self, revision: Revision, parts: &[(ShardId, Bytes)]) {
        let (place, content) = (
            self.place_of(revision),
            DirectiveContent::Decided(parts.to_vec()),
        );
        self.queued_bytes += content.bytes();
        self.queue[place].content = content;
        // No report follows a transaction that writes no shard.
        self.retire();
    }

    /// Decides that the undecided reservations change nothing.
    pub(super) fn abort(&mut self) {
        for directive in &mut self.queue {
            if directive.content == DirectiveContent::Undecided {
                directive.content = DirectiveContent::Decided(Vec::new());
            }
        }
        self.retire();
    }

    /// Follows the membership of the system group.
    pub(super) fn follow(&mut self, membership: &Membership) {
        self.placement.follow(membership);
    }

    /// Applies a change that the placement admits. A directive marks it in the logs of the shards that get other nodes.
    pub(super) fn change_placement(&mut self, change: &PlacementChange) {
        let moved = self.placement.change(change, self.revision + 1);
        if !moved.is_empty() {
            self.push(moved, DirectiveContent::Command(Bytes::new()));
        }
    }
}
