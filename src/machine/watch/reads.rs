//! The reads of a watch: the events of a range, and the keys before them.

use crate::{
    ChangeEvent, ChangePlace, EventPage, KeyRange, KeyValue, MachineError, QueryError, RangeEnd,
    Reader, WatchPage,
    env::rare,
    kv::txn::{Stop, readable},
    types::Revision,
};

impl Reader {
    /// Returns the events of a range from revision `from` on, of about `bytes_max` bytes. Errors: the revision is
    /// compacted.
    pub async fn events(
        &self,
        keys: &KeyRange,
        from: Revision,
        bytes_max: usize,
    ) -> Result<EventPage, QueryError> {
        let from = ChangePlace::first_of(from);
        let page = self
            .watch_page(keys, from, Revision::MAX, bytes_max)
            .await?;
        let WatchPage {
            events, through, ..
        } = self.complete_page(keys, page, bytes_max).await?;
        Ok(EventPage { events, through })
    }

    /// Returns the first events of one revision, of about `bytes_max` bytes. Errors: it is compacted.
    #[doc(hidden)]
    pub async fn first_events_of(
        &self,
        revision: Revision,
        bytes_max: usize,
    ) -> Result<WatchPage, QueryError> {
        let first = ChangePlace::first_of(revision);
        (self.watch_page(&KeyRange::all(), first, revision, bytes_max)).await
    }

    /// Returns further events of the revision with which a page has ended, of about `bytes_max` bytes. Errors: it is compacted.
    #[doc(hidden)]
    pub async fn rest_of_revision(
        &self,
        keys: &KeyRange,
        rest: ChangePlace,
        bytes_max: usize,
    ) -> Result<WatchPage, QueryError> {
        rare::probe("the events of a revision were read in parts");
        self.watch_page(keys, rest, rest.revision, bytes_max).await
    }

    /// Adds the rest of its last revision to a page.
    pub(crate) async fn complete_page(
        &self,
        keys: &KeyRange,
        mut page: WatchPage,
        bytes_max: usize,
    ) -> Result<WatchPage, QueryError> {
        while let Some(rest) = page.rest {
            let next = self.rest_of_revision(keys, rest, bytes_max).await?;
            page.events.extend(next.events);
            page.rest = next.rest;
        }
        Ok(page)
    }

    /// Returns the events of a range from a place on and up to revision `last` at most, of about `bytes_max` bytes.
    pub(crate) async fn watch_page(
        &self,
        keys: &KeyRange,
        mut from: ChangePlace,
        last: Revision,
        bytes_max: usize,
    ) -> Result<WatchPage, QueryError> {
        loop {
            let mut view = self.steady().await;
            let latest = view.revision;
            if !view.phase.has_keys() {
                view.revision = self.ahead().of(keys).max(self.resolved());
            }
            if from.operation > 0 {
                // An earlier page has shown a part of it.
                view.revision = view.revision.max(from.revision);
            }
            let through = view.revision.min(last);
            if from.operation == 0
                && let Some(page) = self.recent_events(keys, from.revision, through, bytes_max)?
            {
                return Ok(page.into());
            }
            from.revision = from.revision.max(1);
            let resolved = view.revision;
            readable(from.revision, view.compacted, latest.max(resolved))
                .map_err(QueryError::Refused)?;
            let view = self.gather(view, keys, resolved).await;
            let page = self.history(&view, keys, from, through, bytes_max).await;
            if self.is_valid(&view, from.revision) {
                return Ok(page?);
            }
        }
    }

    /// Returns the events of a range up to a revision that readers see. `None` if they are not in memory.
    pub(crate) fn recent_events(
        &self,
        keys: &KeyRange,
        from: Revision,
        through: Revision,
        bytes_max: usize,
    ) -> Result<Option<EventPage>, QueryError> {
        self.check_watch(keys)?;
        let events = Vec::new();
        // Only the watch of a single key gets beyond the merged events.
        let merged = match keys.end {
            RangeEnd::Single => self.resolved().min(through),
            _ => through,
        };
        Ok(match from {
            _ if from > through => Some(EventPage { events, through }),
            _ if from > merged => self.events_ahead(keys, [from, through], bytes_max),
            _ => self.recent.read(keys, from, merged, bytes_max),
        })
    }

    /// Errors: the caller may not read this range now.
    pub(crate) fn check_watch(&self, keys: &KeyRange) -> Result<(), QueryError> {
        let view = self.view.borrow();
        let auth = &view.settings.auth;
        auth.check_read(&self.caller, keys).map_err(Stop::from)?;
        Ok(())
    }

    /// Returns a key as it was before an event; `None` if it did not exist, or if that revision is compacted.
    pub async fn before(&self, event: &ChangeEvent) -> Result<Option<KeyValue>, MachineError> {
        loop {
            let view = self.steady().await;
            if event.is_creation() || event.revision <= view.compacted {
                return Ok(None);
            }
            let key = KeyRange::single(event.key.clone());
            let view = self.gather(view, &key, event.revision - 1).await;
            let before = self.version(&view, &event.key, event.revision - 1).await;
            if self.is_valid(&view, event.revision - 1) {
                return before;
            }
        }
    }
}
