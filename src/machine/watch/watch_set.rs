//! The watches of one consumer, such as a stream of a client or a call that waits for a lock.
//!
//! The consumer works in *rounds*. A round has a revision, and gives one page to each watch that has events up to there. A
//! watch whose events are not in memory is *behind*. Its next page is read by a task of its own, one watch at a time, so
//! that the others do not wait for the disk.
//!
//! # Invariants
//! * The pages of a watch are complete and in order, and none goes beyond the revision of the round, unless its shard is `ahead`.
//! * The caller may read the range of a page at the time when it is returned.
//! * A watch has no events after its `due` revision, unless it is in the inbox.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::Pin,
    sync::Arc,
};

use super::{
    ahead::RevisionsAhead,
    dispatcher::{Subscription, WokenWatches},
};
use crate::{
    ChangePlace, KeyRange, QueryError, Reader, WatchPage,
    env::{
        rare,
        task::{Tasks, oneshot, select},
    },
    types::Revision,
};

type PageResult = Result<WatchPage, QueryError>;

/// The reading of a page from the store.
#[doc(hidden)]
pub type PageRead = Pin<Box<dyn Future<Output = PageResult> + Send>>;

/// The watches of one consumer.
#[doc(hidden)]
pub struct WatchSet {
    reader: Reader,
    /// The size of a page of events, in bytes.
    page_bytes: usize,
    /// True if a page may end within a revision.
    has_parts: bool,
    /// Executes each read from the store.
    admit: Box<dyn Fn(PageRead) -> PageRead + Send + Sync>,
    inbox: Arc<WokenWatches>,
    watches: BTreeMap<i64, WatchCursor>,
    horizon: Horizon,
    /// The watches that get a page in this round.
    round: BTreeSet<i64>,
    /// The watches that get one in the next round.
    next_round: BTreeSet<i64>,
    /// The watches that are behind, in the order of their next pages.
    behind: VecDeque<i64>,
    /// The page of the first of them.
    catch_up: CatchUp,
}

/// How far the pages of a round may go.
struct Horizon {
    /// The revision of the round.
    through: Revision,
    /// The later ones for watches of single keys.
    ahead: RevisionsAhead,
}

impl Horizon {
    /// Returns the last revision that a watch of these keys may be told of.
    fn of(&self, keys: &KeyRange) -> Revision {
        self.through.max(self.ahead.of(keys))
    }
}

/// The place of a watch in the history.
struct WatchCursor {
    keys: KeyRange,
    /// The revision from which on events are owed.
    next: Revision,
    /// The last revision that may have changed the range.
    due: Revision,
    is_behind: bool,
    subscription: Subscription,
}

/// The state of a page from the store.
enum CatchUp {
    Idle,
    Reading {
        page: oneshot::Receiver<PageResult>,
        _task: Tasks,
    },
    Read(PageResult),
}

impl WatchSet {
    /// Creates an empty set for the caller of a reader.
    pub fn new(reader: Reader, page_bytes: usize) -> Self {
        WatchSet {
            horizon: Horizon {
                through: reader.resolved(),
                ahead: RevisionsAhead::default(),
            },
            reader,
            page_bytes,
            has_parts: false,
            admit: Box::new(|read| read),
            inbox: Arc::default(),
            watches: BTreeMap::new(),
            round: BTreeSet::new(),
            next_round: BTreeSet::new(),
            behind: VecDeque::new(),
            catch_up: CatchUp::Idle,
        }
    }

    /// Lets pages end within a revision, which may have any size. The consumer reads the [rest](WatchPage::rest) by itself.
    pub fn with_parts(self) -> Self {
        WatchSet {
            has_parts: true,
            ..self
        }
    }

    /// Has each read from the store executed by `admit`, which may delay it.
    pub fn with_admission(
        self,
        admit: impl Fn(PageRead) -> PageRead + Send + Sync + 'static,
    ) -> Self {
        WatchSet {
            admit: Box::new(admit),
            ..self
        }
    }

    /// Sets the size of the next pages, in bytes.
    pub fn set_page_bytes(&mut self, page_bytes: usize) {
        self.page_bytes = page_bytes;
    }

    /// Adds a watch of the events from a revision on, under an id that is not in use.
    pub fn add(&mut self, id: i64, keys: KeyRange, next: Revision) {
        let dispatcher = &self.reader.recent.dispatcher;
        let (subscription, due) = dispatcher.subscribe(&keys, self.inbox.clone(), id);
        let watch = WatchCursor {
            keys,
            next,
            due,
            is_behind: false,
            subscription,
        };
        let replaced = self.watches.insert(id, watch);
        assert!(replaced.is_none(), "watch {id} exists");
        // Also without events: the caller's permissions may have changed since they were checked.
        self.next_round.insert(id);
    }

    /// Removes a watch.
    pub fn remove(&mut self, id: i64) {
        if self.watches.remove(&id).is_some_and(|it| it.is_behind) {
            if self.behind.front() == Some(&id) {
                self.catch_up = CatchUp::Idle;
            }
            self.behind.retain(|other| *other != id);
            self.read_behind();
        }
        self.round.remove(&id);
        self.next_round.remove(&id);
    }

    /// Waits until a round has work. False if it never will, because the state machine is gone. May be cancelled.
    pub async fn ready(&mut self) -> bool {
        while self.next_round.is_empty() && self.inbox.is_empty() {
            match &mut self.catch_up {
                CatchUp::Read(_) => break,
                CatchUp::Idle if self.reader.recent.dispatcher.is_closed() => return false,
                CatchUp::Idle => self.inbox.signalled().await,
                CatchUp::Reading { .. } => select! {
                    biased;
                    () = self.catch_up.complete() => {}
                    () = self.inbox.signalled() => {}
                },
            }
        }
        true
    }

    /// Begins a round at the present revision, and returns that.
    pub fn begin_round(&mut self) -> Revision {
        // In this order: the inbox has all revisions that readers see.
        self.horizon.ahead = self.reader.ahead();
        self.horizon.through = self.reader.resolved();
        for (id, first) in self.inbox.take() {
            let watch = self.watches.get_mut(&id).expect("its subscription exists");
            if watch.next > watch.due {
                let limit = self.horizon.of(&watch.keys);
                watch.next = watch.next.max(first.min(limit + 1));
            }
            watch.due = watch.due.max(watch.subscription.arm());
            if !watch.is_behind {
                self.round.insert(id);
            }
        }
        self.round.append(&mut self.next_round);
        self.catch_up.poll();
        self.horizon.through
    }

    /// Begins another round at the same revision. False if all watches have their events up to there.
    pub async fn repeat_round(&mut self) -> bool {
        let is_owed =
            |id: &i64| self.watches[id].next <= self.watches[id].due.min(self.horizon.through);
        (self.round, self.next_round) = self.next_round.iter().copied().partition(is_owed);
        if self.round.is_empty() {
            self.catch_up.complete().await;
        }
        !self.round.is_empty() || !self.behind.is_empty()
    }

    /// Returns the next page of the round, or `None` at its end. A watch with an error is removed.
    pub fn next_page(&mut self) -> Option<(i64, PageResult)> {
        while let Some(id) = self.round.pop_first() {
            let watch = self.watches.get_mut(&id).expect("it was not removed");
            let last = watch.due.min(self.horizon.of(&watch.keys));
            let recent =
                (self.reader).recent_events(&watch.keys, watch.next, last, self.page_bytes);
            if let Some(page) = recent.transpose() {
                return Some(self.advance(id, page.map(WatchPage::from)));
            }
            rare::probe("a watch read its events from the store");
            watch.is_behind = true;
            self.behind.push_back(id);
        }
        let read = self.catch_up.take().map(|page| {
            let id = self.behind.pop_front().expect("the page has a watch");
            // The permissions may have changed while the page was read.
            let permitted = self.reader.check_watch(&self.watches[&id].keys);
            self.advance(id, permitted.and(page))
        });
        self.read_behind();
        read
    }

    /// Returns true if a watch has all its events up to the revision of the round, and does not begin later.
    pub fn is_synced(&self, id: i64) -> bool {
        self.watches.get(&id).is_some_and(|watch| {
            let has_all = watch.next > watch.due.min(self.horizon.through);
            has_all && watch.next <= self.horizon.through + 1
        })
    }

    /// Moves a watch behind its page.
    fn advance(&mut self, id: i64, mut page: PageResult) -> (i64, PageResult) {
        let watch = self.watches.get_mut(&id).expect("it was not removed");
        watch.is_behind = false;
        match &mut page {
            Ok(page) => {
                if page.through >= watch.due {
                    page.through = self.horizon.of(&watch.keys);
                }
                watch.next = watch.next.max(page.through + 1);
                if watch.next <= watch.due {
                    self.next_round.insert(id);
                }
            }
            Err(_) => self.remove(id),
        }
        (id, page)
    }

    /// Begins to read a page for the first watch that is behind.
    fn read_behind(&mut self) {
        let (CatchUp::Idle, Some(id)) = (&self.catch_up, self.behind.front()) else {
            return;
        };
        let watch = &self.watches[id];
        let (reader, keys, bytes) = (self.reader.clone(), watch.keys.clone(), self.page_bytes);
        let (from, has_parts) = (ChangePlace::first_of(watch.next), self.has_parts);
        let last = watch.due.min(self.horizon.of(&keys));
        let read = (self.admit)(Box::pin(async move {
            match reader.watch_page(&keys, from, last, bytes).await {
                Ok(page) if !has_parts => reader.complete_page(&keys, page, bytes).await,
                page => page,
            }
        }));
        let ((done, page), mut _task) = (oneshot::channel(), Tasks::default());
        _task.spawn(async move { drop(done.send(read.await)) });
        self.catch_up = CatchUp::Reading { page, _task };
    }
}

impl CatchUp {
    /// Waits for a page that is being read.
    async fn complete(&mut self) {
        if let CatchUp::Reading { page, .. } = self {
            // If the task has ended without a page, the watch stays where it is.
            *self = CatchUp::Read(page.await.unwrap_or(Ok(WatchPage::default())));
        }
    }

    /// Receives a page that is complete. A closed channel is left to [`Self::complete`].
    fn poll(&mut self) {
        if let CatchUp::Reading { page, .. } = self
            && !page.is_empty()
            && let Ok(page) = page.try_recv()
        {
            *self = CatchUp::Read(page);
        }
    }

    /// Takes a page that was received.
    fn take(&mut self) -> Option<PageResult> {
        match std::mem::replace(self, CatchUp::Idle) {
            CatchUp::Read(page) => Some(page),
            other => {
                *self = other;
                None
            }
        }
    }
}
