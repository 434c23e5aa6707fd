//! Events: the changes of keys in the order of their revisions, for watches.
//!
//! The last changes are in memory, once for all watches (`RecentEvents`). Older ones are read from the store by the
//! revision index (`catch_up`), so a watch that resumes costs as much as the events that it missed. There is no queue per
//! watch: it is only told that it has events (`dispatcher`), and whoever falls behind reads older ones.
//!
//! An event in memory shares the buffer of its entry, which may also hold a branch that did not run, or neighbouring entries. So a
//! revision counts as at least the entries since the revision before.

use std::{collections::VecDeque, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};

use super::{
    dispatcher::Dispatcher,
    filter::{EventFilter, FilterCoverage},
    revision_events::RevisionEvents,
};
use crate::{
    COMMAND_BYTES_MAX, KeyRange, KeyValue,
    env::rare,
    kv::{cursor::TxnOverlay, page::answer_bytes},
    types::Revision,
};

/// The number of changes in memory.
const RECENT_MAX: usize = 16_384;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeEvent {
    /// The revision that changed the key.
    pub revision: Revision,
    /// The key.
    pub key: Bytes,
    /// The key after the change; `None` if it was deleted.
    pub kv: Option<KeyValue>,
}

/// Events of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventPage {
    /// The events by revision, and by operation within a revision. Those of one revision are on one page.
    pub events: Vec<ChangeEvent>,
    /// There are no further events up to this revision.
    pub through: Revision,
}

/// The changes of the last revisions. Clones share them.
#[derive(Clone)]
pub(crate) struct RecentEvents {
    recent: Arc<RwLock<Recent>>,
    /// The watches, which learn of each revision before readers see it.
    pub dispatcher: Dispatcher,
    /// The ranges for which the changes of shards on other nodes are among them.
    pub coverage: Arc<RwLock<FilterCoverage>>,
}

#[derive(Default)]
struct Recent {
    revisions: VecDeque<RevisionEvents>,
    /// The number of changes.
    events: usize,
    /// The memory that they hold, in bytes.
    bytes: usize,
    /// The largest size of the changes in bytes.
    bytes_max: usize,
    /// All changes after this revision are there.
    after: Revision,
}

impl RecentEvents {
    /// Creates an empty memory for changes of this size.
    pub fn new(bytes_max: usize) -> Self {
        let recent = Recent {
            bytes_max,
            ..Recent::default()
        };
        RecentEvents {
            recent: Arc::new(recent.into()),
            dispatcher: Dispatcher::default(),
            coverage: Arc::default(),
        }
    }

    /// Forgets all changes. The next ones follow `revision`, up to which any key may have changed.
    pub fn reset(&self, revision: Revision) {
        self.forget(revision);
        self.dispatcher.skip_to(revision);
    }

    fn forget(&self, after: Revision) {
        let mut recent = self.recent.write();
        *recent = Recent {
            after,
            bytes_max: recent.bytes_max,
            ..Recent::default()
        };
    }

    /// Wakes all watches, whatever their ranges.
    pub fn wake_watches(&self) {
        self.dispatcher.wake_all();
    }

    /// Tells all watches that no further events will come.
    pub fn close(&self) {
        self.dispatcher.close();
    }

    /// Changes the size of the memory.
    pub fn resize(&self, bytes_max: usize) {
        let mut recent = self.recent.write();
        recent.bytes_max = bytes_max;
        recent.trim(RECENT_MAX);
    }

    /// Adds the changes of the next revision, which may keep entries of this size alive. Wakes the watches that they concern.
    pub fn add(&self, changes: &TxnOverlay, revision: Revision, entry_bytes: usize) {
        let events_max = rare::bound("recent changes", RECENT_MAX, 1);
        if changes.len() > events_max {
            self.forget(revision);
        } else {
            let added = RevisionEvents::new(changes, revision);
            self.recent
                .write()
                .add(added.holding(entry_bytes), events_max);
        }
        self.dispatcher.dispatch(changes, revision);
    }

    /// Passes the next revision, which is too large for memory. Wakes the watches of its changes, and of the `spans` that have its
    /// other ones.
    pub fn pass(&self, changes: &TxnOverlay, spans: &[KeyRange], revision: Revision) {
        self.forget(revision);
        self.dispatcher.dispatch(changes, revision);
        self.dispatcher.dispatch_spans(spans, revision);
    }

    /// Adds the changes of data shards, from the revision after `before` up to `through`, and wakes the watches that they
    /// concern.
    pub fn merge<'a>(
        &self,
        shards: impl Iterator<Item = &'a RecentEvents>,
        before: Revision,
        through: Revision,
    ) {
        let (mut parts, mut is_complete) = (Vec::new(), true);
        for shard in shards {
            let recent = shard.recent.read();
            is_complete &= recent.after <= before;
            parts.extend(recent.between(before, through).cloned());
        }
        let events_max = rare::bound("recent changes", RECENT_MAX, 1);
        if !is_complete || parts.iter().map(|it| it.events.len()).sum::<usize>() > events_max {
            return self.reset(through);
        }
        (self.dispatcher).skip_uncovered(&self.coverage.read(), [before, through]);
        parts.sort_by_key(|part| part.revision);
        for same in parts.chunk_by(|a, b| a.revision == b.revision) {
            let joined = RevisionEvents::join(same);
            let keys = joined.events.iter().map(|(_, event)| &event.key);
            // No round has this revision yet, so a watch that wakes early waits for it.
            self.dispatcher.dispatch_keys(keys, joined.revision);
            self.recent.write().add(joined, events_max);
        }
        // The last revisions may have changed nothing. A watch that is woken later must not read them: they may be compacted.
        self.dispatcher.dispatch_keys([].iter(), through);
    }

    /// Returns an empty memory for the changes of one of so many shards after a revision.
    pub fn share(&self, shards: usize, after: Revision) -> RecentEvents {
        let share = RecentEvents::new(self.recent.read().bytes_max / shards);
        share.forget(after);
        share
    }

    /// Adds the next revisions of a shard on another node.
    pub fn extend(&self, revisions: Vec<RevisionEvents>) {
        let (mut recent, most) = (
            self.recent.write(),
            rare::bound("recent changes", RECENT_MAX, 1),
        );
        revisions.into_iter().for_each(|it| recent.add(it, most));
    }

    /// Forgets the changes up to a revision.
    pub fn release(&self, through: Revision) {
        let mut recent = self.recent.write();
        while (recent.revisions.front()).is_some_and(|it| it.revision <= through) {
            recent.pop();
        }
    }

    /// Returns the changes between two revisions that pass a filter, as far as they are in memory and have about `bytes_max` bytes. Also
    /// returns the revisions after which they begin and with which they end. A revision that is too large for a message
    /// between peers counts as no longer in memory.
    pub fn after(
        &self,
        [after, through]: [Revision; 2],
        filter: &EventFilter,
        bytes_max: usize,
    ) -> ([Revision; 2], Vec<RevisionEvents>) {
        let recent = self.recent.read();
        let after = recent.after.clamp(after, through);
        let (mut taken, mut bytes) = (Vec::new(), 0);
        let revision_bytes_max = rare::bound("the size of a sent revision", COMMAND_BYTES_MAX, 64);
        for changes in recent
            .between(after, through)
            .filter_map(|it| it.passing(filter))
        {
            if changes.bytes > revision_bytes_max {
                return ([changes.revision; 2], Vec::new());
            }
            if bytes >= bytes_max {
                return ([after, changes.revision - 1], taken);
            }
            bytes += changes.bytes;
            taken.push(changes);
        }
        ([after, through], taken)
    }

    /// Returns the changes after a revision and up to another; `None` if some are not in memory.
    pub(super) fn complete_between(
        &self,
        after: Revision,
        through: Revision,
    ) -> Option<Vec<RevisionEvents>> {
        let recent = self.recent.read();
        (recent.after <= after).then(|| recent.between(after, through).cloned().collect())
    }

    /// True if all changes of a range after a revision are in memory, and further ones are likely to be.
    pub fn reaches(&self, keys: &KeyRange, revision: Revision) -> bool {
        let coverage = self.coverage.read();
        let is_fetched =
            coverage.filter().spans().is_empty() || coverage.stays_complete(keys, revision);
        drop(coverage);
        is_fetched && self.recent.read().after <= revision
    }

    /// Returns the events of a range from revision `from` to `through`, of about `bytes_max` bytes. `None` if some of
    /// these revisions are not in memory.
    pub fn read(
        &self,
        keys: &KeyRange,
        from: Revision,
        through: Revision,
        bytes_max: usize,
    ) -> Option<EventPage> {
        let recent = self.complete_from(keys, from)?;
        let (mut events, mut bytes) = (Vec::new(), 0);
        for changes in recent.between(from - 1, through) {
            if !events.is_empty() && bytes >= bytes_max {
                let through = changes.revision - 1;
                return Some(EventPage { events, through });
            }
            let before = events.len();
            changes.select(keys, &mut events);
            bytes += events[before..]
                .iter()
                .map(ChangeEvent::page_bytes)
                .sum::<usize>();
        }
        Some(EventPage { events, through })
    }

    /// Shows all those events to `visit` instead, without a copy. Within a revision they are ordered by key.
    pub fn visit(
        &self,
        keys: &KeyRange,
        from: Revision,
        through: Revision,
        mut visit: impl FnMut(&ChangeEvent),
    ) -> Option<()> {
        for changes in self.complete_from(keys, from)?.between(from - 1, through) {
            (changes.within(keys).iter()).for_each(|(_, event)| visit(event));
        }
        Some(())
    }

    /// Shows the events of a range from revision `through` backwards, until `visit` has enough or one may be missing.
    pub fn visit_back(
        &self,
        keys: &KeyRange,
        through: Revision,
        mut visit: impl FnMut(&ChangeEvent) -> ControlFlow<()>,
    ) {
        let oldest = self.recent.read().after;
        if !self.coverage.read().is_complete(keys, oldest) {
            return;
        }
        let recent = self.recent.read();
        let end = (recent.revisions).partition_point(|it| it.revision <= through);
        let revisions = recent.revisions.range(..end).rev();
        let mut events = revisions.flat_map(|changes| changes.within(keys));
        let _ = events.try_for_each(|(_, event)| visit(event));
    }

    /// Returns the memory, if it has all changes of a range from a revision on.
    fn complete_from(
        &self,
        keys: &KeyRange,
        from: Revision,
    ) -> Option<RwLockReadGuard<'_, Recent>> {
        let is_complete = (self.coverage.read()).is_complete(keys, from.saturating_sub(1));
        let recent = self.recent.read();
        if from <= recent.after || !is_complete {
            return None;
        }
        Some(recent)
    }
}

impl Recent {
    /// Returns the revisions after one and up to another.
    fn between(&self, after: Revision, through: Revision) -> impl Iterator<Item = &RevisionEvents> {
        let first = self.revisions.partition_point(|it| it.revision <= after);
        (self.revisions.range(first..)).take_while(move |it| it.revision <= through)
    }

    /// Adds a revision, and makes room for it.
    fn add(&mut self, added: RevisionEvents, events_max: usize) {
        self.events += added.events.len();
        self.bytes += added.held_bytes;
        self.revisions.push_back(added);
        self.trim(events_max);
    }

    /// Removes the oldest revisions until the rest is within the limits.
    fn trim(&mut self, events_max: usize) {
        let bytes_max = rare::bound("the size of recent changes", self.bytes_max, 256);
        while (self.events > events_max || self.bytes > bytes_max) && self.pop().is_some() {}
    }

    /// Removes the oldest revision.
    fn pop(&mut self) -> Option<RevisionEvents> {
        let oldest = self.revisions.pop_front()?;
        self.events -= oldest.events.len();
        self.bytes -= oldest.held_bytes;
        self.after = oldest.revision;
        Some(oldest)
    }
}

impl ChangeEvent {
    /// Returns true if the key did not exist before.
    pub(crate) fn is_creation(&self) -> bool {
        self.kv.as_ref().is_some_and(|kv| kv.version == 1)
    }

    /// Returns the approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.kv.as_ref().map_or(0, answer_bytes)
    }

    /// Returns its memory in a page, in bytes. For a small event that is several times its size.
    pub(crate) fn page_bytes(&self) -> usize {
        size_of::<Self>() + self.bytes()
    }
}

#[cfg(test)]
mod tests;
