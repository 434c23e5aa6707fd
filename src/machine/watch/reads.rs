//! The reads of a watch: the events of a range, and the keys before them.

use crate::{
    ChangeEvent, EventPage, KeyRange, KeyValue, MachineError, QueryError, RangeEnd, Reader,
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
        self.events_through(keys, from, Revision::MAX, bytes_max)
            .await
    }

    /// Does the same up to revision `last` at most.
    pub(crate) async fn events_through(
        &self,
        keys: &KeyRange,
        from: Revision,
        last: Revision,
        bytes_max: usize,
    ) -> Result<EventPage, QueryError> {
        loop {
            let mut view = self.steady().await;
            let latest = view.revision;
            if !view.phase.has_keys() {
                view.revision = self.ahead().of(keys).max(self.resolved());
            }
            let through = view.revision.min(last);
            if let Some(page) = self.recent_events(keys, from, through, bytes_max)? {
                return Ok(page);
            }
            let from = from.max(1);
            let resolved = view.revision;
            readable(from, view.compacted, latest.max(resolved)).map_err(QueryError::Refused)?;
            let view = self.gather(view, keys, resolved).await;
            let page = self.history(&view, keys, [from, through], bytes_max).await;
            if self.is_valid(&view, from) {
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
