//! The state by which the system group orders its data shards.

mod codec;
mod queue;
mod split;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub(super) use self::split::is_prepared;
use self::{
    queue::{Backlog, DirectiveContent, DirectiveQueue},
    split::FurtherSplit,
};
use super::{
    Decision, DirectiveBody, PlacementChange, RevisionRequest, ShardPlacement, ShardReport,
    ShardSet, SlotMap,
};
use crate::{
    raft::Membership,
    since,
    types::{NodeId, Revision, ShardId},
};

/// The number of revisions that a reconciliation leaves out. Clients, and shards that have not reported yet, may know lost ones.
const LEFT_OUT: Revision = 1_000_000_000;

/// The revisions and the directives of all data shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardOrder {
    /// The last revision that was handed out.
    revision: Revision,
    /// The shards by id, from 1.
    shards: Vec<ShardMarks>,
    queue: DirectiveQueue,
    /// True from cluster version 5 on, when the backlogs of the shards are independent.
    has_backlogs: bool,
    /// True from cluster version 6 on. Before, every revision of a shard counts as a write.
    marks_writes: bool,
    /// The nodes of the shards.
    placement: ShardPlacement,
    map: SlotMap,
    /// The revision with which the shards of the last split begin.
    split: Revision,
    /// The encoded state at the first split. Empty once every shard has committed an entry.
    seed: Bytes,
    stage: FurtherSplit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ShardMarks {
    /// The highest revision that was assigned to the shard.
    last: Revision,
    /// The highest revision that it has reported as applied.
    applied: Revision,
    /// The highest revision that was allocated or reserved for its writes.
    written: Revision,
}

impl ShardMarks {
    /// Returns the marks of a shard that begins at a revision.
    fn at(revision: Revision) -> ShardMarks {
        ShardMarks {
            last: revision,
            applied: revision,
            written: revision,
        }
    }
}

impl ShardOrder {
    /// Returns the slots of the shards.
    pub fn map(&self) -> &SlotMap {
        &self.map
    }

    /// Returns the revision that a shard must have reached to be read at another one. Before the last split it has other slots.
    pub fn need(&self, shard: ShardId, at: Revision) -> Revision {
        self.last(shard).min(at).max(self.split)
    }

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

    /// Returns the highest revision at which a client may have written to a shard.
    pub fn written(&self, shard: ShardId) -> Revision {
        self.marks(shard).written
    }

    /// Returns true if a shard exists, and none of its directives is held. Otherwise it must get no revision.
    pub fn may_allocate(&self, shard: ShardId) -> bool {
        shard.0 <= self.shards() && self.queue.backlog(shard).held_from.is_none()
    }

    /// Returns the revision with which the shards of the last split begin.
    pub fn split_revision(&self) -> Revision {
        self.split
    }

    /// Returns the highest revision that a shard has reported as applied.
    pub fn applied(&self, shard: ShardId) -> Revision {
        self.marks(shard).applied
    }

    /// Returns the number of directives in the queue.
    pub fn queued(&self) -> usize {
        self.queue.directives.len()
    }

    /// Returns the first directive of a shard after a revision. It has no body while it is undecided or held.
    pub fn directive_after(
        &self,
        shard: ShardId,
        revision: Revision,
    ) -> Option<(Revision, Option<DirectiveBody>)> {
        self.queue.after(shard, revision)
    }

    /// Returns the revision of a shard's last directive below a revision that it has not applied; 0 if there is none.
    pub fn directive_before(&self, shard: ShardId, revision: Revision) -> Revision {
        self.queue.before(shard, revision)
    }

    /// Returns true if a reservation has no decision.
    pub fn has_undecided(&self) -> bool {
        !self.queue.undecided().is_empty()
    }

    /// Returns one of these shards that takes no further transaction, because its backlog is full.
    pub fn congested(&self, shards: ShardSet) -> Option<ShardId> {
        let mut existing = shards.iter().filter(|shard| shard.0 <= self.shards());
        existing.find(|shard| self.has_backlogs && self.queue.is_backlog_full(*shard))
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
}

/// The changes, which only entries make.
impl ShardOrder {
    /// Begins with shards that have the state `seed` at a revision and a cluster version. Their first directive makes each commit an entry.
    pub(crate) fn new(
        placement: ShardPlacement,
        split: Revision,
        version: u32,
        seed: Bytes,
    ) -> Self {
        let shards = placement.shards().count();
        let mut order = ShardOrder {
            revision: split,
            shards: vec![ShardMarks::at(split); shards],
            queue: DirectiveQueue::new(vec![Backlog::default(); shards]),
            has_backlogs: version >= since::BACKLOGS,
            marks_writes: version >= since::WRITE_MARKS,
            placement: match version >= since::REBUILDS {
                true => placement.with_defaults(),
                false => placement,
            },
            map: SlotMap::new(shards as u32),
            split,
            seed,
            stage: FurtherSplit::Complete,
        };
        order.direct(Bytes::new());
        order
    }

    /// Takes the rules of a later cluster version.
    pub(super) fn raise_version(&mut self, version: u32) {
        self.has_backlogs = version >= since::BACKLOGS;
        self.marks_writes = version >= since::WRITE_MARKS;
        for revision in Vec::from_iter(self.queue.directives.keys().copied()) {
            if !self.is_undecided(revision) {
                self.retire_decided(revision);
            }
        }
    }

    /// Returns the state at the split; `None` once the shards no longer depend on it.
    pub(crate) fn seed(&self) -> Option<&Bytes> {
        Some(&self.seed).filter(|seed| !seed.is_empty())
    }

    /// Returns true if the backlogs of the shards are independent.
    pub(super) fn has_backlogs(&self) -> bool {
        self.has_backlogs
    }

    /// Returns true if only requests that must not be refused may add a directive for these shards.
    pub(super) fn is_full_for(&self, shards: ShardSet) -> bool {
        match self.has_backlogs {
            true => self.congested(shards).is_some(),
            false => self.queue.is_full(),
        }
    }

    /// Does the same for all shards.
    pub(super) fn is_full(&self) -> bool {
        self.is_full_for(self.map.all())
    }

    /// Assigns the next revisions to shards, without a gap.
    pub(super) fn allocate(&mut self, requests: &[RevisionRequest]) {
        // First, since that may add a directive, and the reply names the last revision.
        (requests.iter()).for_each(|it| self.confirm(it.shard, it.applied));
        for request in requests {
            self.revision += Revision::from(request.count);
            let marks = &mut self.shards[request.shard.0 as usize - 1];
            (marks.last, marks.written) = (self.revision, self.revision);
        }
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
        self.hand_over();
        self.retire(shard);
    }

    /// Drops the directives that a shard has made needless.
    fn retire(&mut self, shard: ShardId) {
        match self.has_backlogs {
            true => self.queue.retire_through(shard, self.applied(shard)),
            false => self.retire_in_order(),
        }
    }

    /// Does the same by the rule of cluster version 4.
    fn retire_in_order(&mut self) {
        (self.queue).retire_in_order(|shard| self.shards[shard.0 as usize - 1].applied);
    }

    /// Drops a directive with a decision, as far as no shard needs it. No report follows a transaction that writes no shard.
    fn retire_decided(&mut self, revision: Revision) {
        if !self.has_backlogs {
            return self.retire_in_order();
        }
        self.queue.drop_if_needless(revision);
        let directive = self.queue.directives.get(&revision);
        for shard in directive.map_or(ShardSet::default(), |it| it.shards).iter() {
            self.retire(shard);
        }
    }

    /// Has all shards apply a command at the next revision.
    pub(super) fn direct(&mut self, command: Bytes) {
        if self.has_backlogs {
            self.queue.hold_full(self.revision + 1);
        }
        let all = self.map.all();
        self.push(all, DirectiveContent::Command(command));
    }

    /// Returns true if a shard has not reported the last reconciliation as applied.
    pub(super) fn is_reconciling(&self) -> bool {
        let mut directives = self.queue.directives.values();
        directives.any(|it| matches!(it.content, DirectiveContent::Reconcile(_)))
    }

    /// Has all shards take a common state, at a revision far above all that were handed out or reported.
    pub(super) fn reconcile(&mut self, common: Bytes) {
        let reported = self.shards.iter().map(|marks| marks.applied);
        self.revision = reported.fold(self.revision, Revision::max) + LEFT_OUT;
        self.placement.forget_report_order();
        // A shard that refuses its directives would never get to this one.
        self.queue.end_holds();
        let all = self.map.all();
        self.push(all, DirectiveContent::Reconcile(common));
    }

    /// Shows each shard the directives that were held back from it.
    pub(super) fn end_holds(&mut self) {
        self.queue.end_holds();
    }

    /// Has a shard continue from one replica, with the reconciliation at the present revision.
    pub(super) fn begin_epoch(&mut self, shard: ShardId, survivor: NodeId) {
        self.placement.begin_epoch(shard, survivor, self.revision);
    }

    /// Has these shards wait for a decision at the next revision.
    pub(super) fn reserve(&mut self, written: ShardSet) {
        let existing = ShardSet(written.0 & self.map.all().0);
        self.push(existing, DirectiveContent::Undecided);
    }

    fn push(&mut self, shards: ShardSet, content: DirectiveContent) {
        self.revision += 1;
        let may_write = content == DirectiveContent::Undecided || !self.marks_writes;
        for shard in shards.iter() {
            let marks = &mut self.shards[shard.0 as usize - 1];
            marks.last = self.revision;
            if may_write {
                marks.written = self.revision;
            }
        }
        self.queue.push(self.revision, shards, content);
    }

    /// Returns true if a revision is reserved and has no decision.
    pub(super) fn is_undecided(&self, revision: Revision) -> bool {
        self.queue.undecided().contains(&revision)
    }

    /// Decides an undecided reservation.
    pub(super) fn decide(&mut self, revision: Revision, writes: Decision) {
        self.queue.decide(revision, writes);
        self.retire_decided(revision);
    }

    /// Decides that the undecided reservations change nothing.
    pub(super) fn abort(&mut self) {
        while let Some(&revision) = self.queue.undecided().first() {
            self.decide(revision, Decision::default());
        }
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
