//! Pages of events that may end within a revision.

use crate::{ChangeEvent, EventPage, types::Revision};

/// The place of a change in the history.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangePlace {
    pub(crate) revision: Revision,
    /// The place within that revision.
    pub(crate) operation: u32,
}

/// Events of a range, of which the last revision may be incomplete.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchPage {
    /// The events by revision, and by operation within a revision.
    pub events: Vec<ChangeEvent>,
    /// There are no further events up to this revision, except for its rest.
    pub through: Revision,
    /// The place at which that revision [continues](crate::Reader::rest_of_revision); `None` if it is complete.
    pub rest: Option<ChangePlace>,
}

impl ChangePlace {
    /// Returns the place in front of all changes of a revision.
    pub(crate) fn first_of(revision: Revision) -> Self {
        ChangePlace {
            revision,
            operation: 0,
        }
    }
}

impl WatchPage {
    /// Returns the page of the events in front of a place.
    pub(crate) fn until(events: Vec<ChangeEvent>, end: ChangePlace) -> Self {
        let rest = Some(end).filter(|end| end.operation > 0);
        WatchPage {
            events,
            through: end.revision - Revision::from(rest.is_none()),
            rest,
        }
    }

    /// Returns the approximate memory of its events in bytes.
    pub fn bytes(&self) -> usize {
        self.events.iter().map(ChangeEvent::page_bytes).sum()
    }

    /// Returns the place at which the next page begins.
    pub(crate) fn end(&self) -> ChangePlace {
        self.rest.unwrap_or(ChangePlace::first_of(self.through + 1))
    }
}

impl From<EventPage> for WatchPage {
    fn from(EventPage { events, through }: EventPage) -> Self {
        WatchPage {
            events,
            through,
            rest: None,
        }
    }
}
