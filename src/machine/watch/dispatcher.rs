//! The dispatcher: tells each watch of a shard when it has events.
//!
//! Each change is matched once, in an interval tree of the watched ranges. Watches of the same range form a group. A watch
//! is *armed* until its first event, and costs nothing more until its stream arms it again. So the applier's work does not
//! grow with the number of watches that are idle or behind.
//!
//! The dispatcher hands out revisions, not events. The events are stored once (`events`), and a response shares their keys
//! and values.
//!
//! # Invariants
//! * The watches learn of a revision before readers see it.
//! * A watch is either armed in its group, or noted in the inbox of its stream.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use rb_interval_map::{Interval, IntervalMap};

use super::{
    ahead::RevisionsAhead,
    filter::{EventFilter, FilterCoverage, FilterSpan, spans_max},
    revision_events::RevisionEvents,
};
use crate::{
    KeyRange, RangeEnd, SlotMap,
    env::task::Notify,
    kv::cursor::TxnOverlay,
    types::{Revision, ShardId},
};

/// The watched ranges of a shard. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Dispatcher(Arc<Mutex<RangeIndex>>);

#[derive(Default)]
struct RangeIndex {
    groups: IntervalMap<KeyBound, Arc<Mutex<WatchGroup>>>,
    /// The last revision that was dispatched.
    revision: Revision,
    /// The later ones that were dispatched to the watches of single keys.
    ahead: RevisionsAhead,
    /// The groups whose changes may be missing; `None` unless the node filters those of other nodes' shards.
    uncovered: Option<UncoveredGroups>,
    /// The number of groups that watch a single key.
    single_keys: usize,
    /// The number of watches that were ever added.
    added: u64,
    /// True if the state machine is gone.
    is_closed: bool,
}

#[derive(Default)]
struct UncoveredGroups {
    /// The bounds of their ranges. Each revision wakes them.
    bounds: BTreeSet<[KeyBound; 2]>,
    /// The last revision for which they were woken.
    through: Revision,
    /// True if a group has come or gone since the last filter was made.
    has_changed: bool,
}

/// A place between keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum KeyBound {
    /// In front of a key, or just behind it if true.
    Key(Bytes, bool),
    /// Behind all keys.
    End,
}

/// The watches of one range.
#[derive(Default)]
struct WatchGroup {
    /// The number of watches, armed or not.
    members: usize,
    /// The armed watches by their number, each with its inbox and its id there.
    armed: BTreeMap<u64, (Arc<WokenWatches>, i64)>,
    /// The last revision that may have changed the range.
    last: Revision,
}

/// The *inbox* of a stream: its watches that were woken.
#[derive(Default)]
pub(crate) struct WokenWatches {
    /// Their ids, each with the first revision that may concern it.
    woken: Mutex<BTreeMap<i64, Revision>>,
    signal: Notify,
}

/// The registration of a watch. It ends when this is dropped.
pub(crate) struct Subscription {
    dispatcher: Dispatcher,
    range: Interval<KeyBound>,
    group: Arc<Mutex<WatchGroup>>,
    number: u64,
    inbox: Arc<WokenWatches>,
    id: i64,
}

impl Dispatcher {
    /// Adds an armed watch. Also returns the revision after which it is woken by each change of its range.
    pub fn subscribe(
        &self,
        keys: &KeyRange,
        inbox: Arc<WokenWatches>,
        id: i64,
    ) -> (Subscription, Revision) {
        let range = interval(keys);
        let mut index = self.0.lock();
        let group = index.groups.get(&range).cloned().unwrap_or_else(|| {
            let group = Arc::<Mutex<WatchGroup>>::default();
            index.groups.insert(range.clone(), group.clone());
            index.single_keys += usize::from(single_key(&range).is_some());
            if let Some(uncovered) = &mut index.uncovered {
                uncovered.bounds.insert(bounds(&range));
                uncovered.has_changed = true;
            }
            group
        });
        group.lock().members += 1;
        index.added += 1;
        let subscription = Subscription {
            dispatcher: self.clone(),
            number: index.added,
            range,
            group,
            inbox,
            id,
        };
        subscription.arm();
        let skipped = index.uncovered.as_ref().map_or(0, |it| it.through);
        (
            subscription,
            index.revision.max(skipped).max(index.ahead.of(keys)),
        )
    }

    /// Returns a filter for all watches, unless they are the same as for one `before`. Watches that begin later count as uncovered.
    pub fn changed_filter(&self, before: Option<&EventFilter>) -> Option<EventFilter> {
        let index = &mut *self.0.lock();
        let all = || index.groups.unsorted_iter().map(|(range, _)| bounds(range));
        let uncovered = index.uncovered.get_or_insert_with(|| UncoveredGroups {
            bounds: all().collect(),
            ..UncoveredGroups::default()
        });
        (std::mem::take(&mut uncovered.has_changed) || before.is_none()).then_some(())?;
        let span = |bounds: &[KeyBound; 2]| FilterSpan::around(&keys_between(bounds));
        let spans = match before.filter(|_| index.groups.len() > spans_max()) {
            // Many watches cost no more than a few, but their filter does not shrink.
            Some(before) => (before.spans().iter().cloned())
                .chain(uncovered.bounds.iter().map(span))
                .collect(),
            None => all().map(|it| span(&it)).collect(),
        };
        Some(EventFilter::of(spans))
    }

    /// Takes note that all further changes are dispatched.
    pub fn end_filter(&self) {
        self.0.lock().uncovered = None;
    }

    /// Wakes the watches whose changes between two revisions may be missing.
    pub fn skip_uncovered(&self, coverage: &FilterCoverage, [before, through]: [Revision; 2]) {
        let index = &mut *self.0.lock();
        if let Some(uncovered) = &mut index.uncovered {
            uncovered.through = through;
            (uncovered.bounds).retain(|it| !coverage.stays_complete(&keys_between(it), before));
        }
        index.change_uncovered(|_| true, [before, through]);
    }

    /// Wakes the watches that the changes of the next revision concern.
    pub fn dispatch(&self, changes: &TxnOverlay, revision: Revision) {
        let mut index = self.0.lock();
        index.revision = revision;
        // The smaller of the two sets is searched in the larger one.
        if index.groups.len() < changes.len() {
            let groups = index.groups.unsorted_iter();
            let changed = groups.filter(|(range, _)| has_key(changes, range));
            changed.for_each(|(_, group)| group.lock().change(revision, revision));
            return;
        }
        index.change_keys(changes.keys(), revision);
    }

    /// Does the same for a moderate number of keys.
    pub fn dispatch_keys<'a>(&self, keys: impl Iterator<Item = &'a Bytes>, revision: Revision) {
        let mut index = self.0.lock();
        index.revision = revision;
        if !index.groups.is_empty() {
            index.change_keys(keys, revision);
        }
    }

    /// Wakes the watches that overlap ranges in which a dispatched revision has further changes.
    pub fn dispatch_spans(&self, spans: &[KeyRange], revision: Revision) {
        let index = self.0.lock();
        for span in spans {
            let changed = index.groups.find_all_overlap(&interval(span)).into_iter();
            changed.for_each(|(_, group)| group.lock().change(revision, revision));
        }
    }

    /// Wakes the watches of single keys for the changes of a shard between two revisions; for all its keys if the
    /// changes are unknown.
    pub fn dispatch_ahead(
        &self,
        (shard, map): (ShardId, &SlotMap),
        changes: Option<Vec<RevisionEvents>>,
        [before, through]: [Revision; 2],
    ) {
        let mut index = self.0.lock();
        index.ahead.set((shard, map), through);
        let is_own = |range: &_| single_key(range).is_some_and(|key| map.shard_of(key) == shard);
        index.change_uncovered(is_own, [before, through]);
        let Some(changes) = changes else {
            let groups = index.groups.unsorted_iter();
            let own = groups.filter(|(range, _)| is_own(range));
            return own.for_each(|(_, group)| group.lock().change(before + 1, through));
        };
        for (_, event) in changes.iter().flat_map(|it| it.events.iter()) {
            // After a split, a shard still has events of the keys that it has handed over.
            let range = point(&event.key);
            if let Some(group) = index.groups.get(&range).filter(|_| is_own(&range)) {
                group.lock().change(event.revision, event.revision);
            }
        }
    }

    /// Returns the revisions that were dispatched in that way.
    pub fn ahead(&self) -> RevisionsAhead {
        self.0.lock().ahead.clone()
    }

    /// Forgets them if the merged events have caught up with them at a revision.
    pub fn end_ahead(&self, merged: Revision) {
        let mut index = self.0.lock();
        if index.ahead.highest() <= merged {
            index.ahead = RevisionsAhead::default();
        }
    }

    /// Wakes all watches for unknown changes up to a revision.
    pub fn skip_to(&self, revision: Revision) {
        let mut index = self.0.lock();
        let first = std::mem::replace(&mut index.revision, revision) + 1;
        for (_, group) in index.groups.unsorted_iter() {
            group.lock().change(first, revision);
        }
    }

    /// Wakes all watches without a change, so that they check their permissions.
    pub fn wake_all(&self) {
        let index = self.0.lock();
        for (_, group) in index.groups.unsorted_iter() {
            group.lock().wake(index.revision + 1);
        }
    }

    /// Returns true if there is a watch of a single key.
    pub fn has_single_keys(&self) -> bool {
        self.0.lock().single_keys > 0
    }

    /// Tells the watches that no revision follows.
    pub fn close(&self) {
        self.0.lock().is_closed = true;
        self.wake_all();
    }

    /// Returns true if no revision follows.
    pub fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }
}

impl RangeIndex {
    /// Records unknown changes between two revisions in the uncovered groups that are `concerned`.
    fn change_uncovered(
        &self,
        concerned: impl Fn(&Interval<KeyBound>) -> bool,
        [before, through]: [Revision; 2],
    ) {
        for [low, high] in self.uncovered.iter().flat_map(|it| &it.bounds) {
            let range = Interval::new(low.clone(), high.clone());
            if let Some(group) = self.groups.get(&range).filter(|_| concerned(&range)) {
                group.lock().change(before + 1, through);
            }
        }
    }

    fn change_keys<'a>(&self, keys: impl Iterator<Item = &'a Bytes>, revision: Revision) {
        for key in keys {
            let changed = self.groups.find_all_overlap(&point(key)).into_iter();
            changed.for_each(|(_, group)| group.lock().change(revision, revision));
        }
    }
}

impl WatchGroup {
    fn change(&mut self, first: Revision, last: Revision) {
        self.last = self.last.max(last);
        self.wake(first);
    }

    fn wake(&mut self, first: Revision) {
        while let Some((_, (inbox, id))) = self.armed.pop_first() {
            let mut woken = inbox.woken.lock();
            woken.insert(id, first);
            if woken.len() == 1 {
                inbox.signal.notify_one();
            }
        }
    }
}

impl WokenWatches {
    /// Returns true if no watch was woken.
    pub fn is_empty(&self) -> bool {
        self.woken.lock().is_empty()
    }

    /// Waits until a watch may have been woken.
    pub async fn signalled(&self) {
        self.signal.notified().await;
    }

    /// Takes the watches that were woken, each with the first revision that may concern it.
    pub fn take(&self) -> BTreeMap<i64, Revision> {
        std::mem::take(&mut self.woken.lock())
    }
}

impl Subscription {
    /// Has the next change wake the watch. Returns the last revision before it that may have changed the range.
    pub fn arm(&self) -> Revision {
        let mut group = self.group.lock();
        let watch = (self.inbox.clone(), self.id);
        group.armed.insert(self.number, watch);
        group.last
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut index = self.dispatcher.0.lock();
        let mut group = self.group.lock();
        group.armed.remove(&self.number);
        group.members -= 1;
        if group.members == 0 {
            index.groups.remove(&self.range);
            index.single_keys -= usize::from(single_key(&self.range).is_some());
            if let Some(uncovered) = &mut index.uncovered {
                uncovered.bounds.remove(&bounds(&self.range));
                uncovered.has_changed = true;
            }
        }
        // Another watch may get the same id.
        self.inbox.woken.lock().remove(&self.id);
    }
}

/// Returns the interval of a range. An empty range stands for its start, which only wakes the watch in vain.
fn interval(keys: &KeyRange) -> Interval<KeyBound> {
    let end = match &keys.end {
        RangeEnd::Before(end) if *end > keys.start => KeyBound::Key(end.clone(), false),
        RangeEnd::Single | RangeEnd::Before(_) => KeyBound::Key(keys.start.clone(), true),
        RangeEnd::Unbounded => KeyBound::End,
    };
    Interval::new(KeyBound::Key(keys.start.clone(), false), end)
}

fn bounds(range: &Interval<KeyBound>) -> [KeyBound; 2] {
    [range.low.clone(), range.high.clone()]
}

/// Returns the range with the bounds of an interval.
fn keys_between([low, high]: &[KeyBound; 2]) -> KeyRange {
    let KeyBound::Key(start, _) = low else {
        unreachable!("an interval begins with a key");
    };
    let end = match high {
        KeyBound::Key(_, true) => RangeEnd::Single,
        KeyBound::Key(end, false) => RangeEnd::Before(end.clone()),
        KeyBound::End => RangeEnd::Unbounded,
    };
    KeyRange {
        start: start.clone(),
        end,
    }
}

fn point(key: &Bytes) -> Interval<KeyBound> {
    interval(&KeyRange::single(key.clone()))
}

/// Returns the key of an interval that has only one.
fn single_key(range: &Interval<KeyBound>) -> Option<&Bytes> {
    match &range.high {
        KeyBound::Key(key, true) => Some(key),
        _ => None,
    }
}

/// Returns true if a key of an interval has changed.
fn has_key(changes: &TxnOverlay, range: &Interval<KeyBound>) -> bool {
    let KeyBound::Key(start, _) = &range.low else {
        return false;
    };
    let end = match &range.high {
        KeyBound::Key(end, true) => Bound::Included(end),
        KeyBound::Key(end, false) => Bound::Excluded(end),
        KeyBound::End => Bound::Unbounded,
    };
    let mut within = changes.range::<Bytes, _>((Bound::Included(start), end));
    within.next().is_some()
}

#[cfg(test)]
mod tests;
