//! The events of a watch as responses carry them.

use prost::Message;

use crate::{
    api::{etcd, etcd::WatchRange},
    env::{rare, task::yield_now},
    machine::{ChangeEvent, EventPage, MachineError, Reader},
    proto::mvccpb::Event,
    types::Revision,
};

/// The size of the events in one response, in bytes. All events of a revision are sent together, if need be in
/// fragments of about this size.
const PAGE_BYTES: usize = 1 << 20;

/// The number of events after which a stream yields. A large deletion has all of its events on one page.
const EVENTS_PER_TURN: usize = 1_024;

/// The size of previous values, in pages, from which a response needs its memory before it is complete. They are read for
/// each stream, whereas streams share the values of events.
const OVERSIZED_PAGES: usize = 2;

/// Returns [`PAGE_BYTES`], or the size of a simulation.
pub(super) fn page_bytes() -> usize {
    rare::bound("a page of events", PAGE_BYTES, 32)
}

/// The events of a page that a watch asks for. With their previous values they may be far larger than the page, so they are
/// converted part by part.
pub(super) struct PageParts {
    rest: std::vec::IntoIter<ChangeEvent>,
    through: Revision,
    has_previous: bool,
    has_fragments: bool,
}

/// Events that are sent before the next ones are read.
#[derive(Default)]
pub(super) struct PagePart {
    pub events: Vec<Event>,
    /// The revision in the header. Later parts have no events up to it, unless they complete this one.
    pub revision: Revision,
    /// True if the next part has further events of the last revision.
    pub is_fragment: bool,
    /// The size of the previous versions.
    bytes: usize,
    /// The memory that the events take, in bytes.
    pub memory_bytes: usize,
}

impl PageParts {
    /// Selects the events of a watch, each with the previous version of its key if `has_previous`.
    pub fn new(
        EventPage {
            mut events,
            through,
        }: EventPage,
        range: &WatchRange,
        has_previous: bool,
        has_fragments: bool,
    ) -> PageParts {
        events.retain(|event| match event.kv {
            Some(_) => range.puts,
            None => range.deletions,
        });
        let rest = events.into_iter();
        PageParts {
            rest,
            through,
            has_previous,
            has_fragments,
        }
    }

    /// True if no event is left.
    pub fn is_empty(&self) -> bool {
        self.rest.len() == 0
    }

    /// Reads events into `part` until it is complete, and returns true then. False while a revision that cannot be divided has
    /// made it [oversized](OVERSIZED_PAGES): the caller reserves memory and continues.
    pub async fn fill(
        &mut self,
        reader: &Reader,
        part: &mut PagePart,
    ) -> Result<bool, MachineError> {
        let page_bytes = page_bytes();
        let mut fetched = 0;
        loop {
            if self.has_previous && fetched == 0 {
                fetched = reader.fetch_previous(self.rest.as_slice()).await;
            }
            fetched = fetched.saturating_sub(1);
            let Some(event) = self.rest.next() else {
                break;
            };
            let revision = event.revision;
            let previous = match self.has_previous {
                true => reader.before(&event).await?,
                false => None,
            };
            part.bytes += previous
                .as_ref()
                .map_or(0, |kv| kv.key.len() + kv.value.len());
            let versions = event.kv.iter().chain(&previous);
            part.memory_bytes += size_of::<Event>() + event.key.len();
            part.memory_bytes += versions.map(|kv| kv.value.len()).sum::<usize>();
            part.events.push(etcd::event(event, previous));
            if part.events.len().is_multiple_of(EVENTS_PER_TURN) {
                yield_now().await;
            }
            let rest = self.rest.as_slice();
            let continues = rest.first().is_some_and(|next| next.revision == revision);
            // The fragments of a response end with the revision that they began in.
            let is_due = part.bytes >= page_bytes || part.is_fragment && !continues;
            if rest.is_empty() || is_due && (!continues || self.has_fragments) {
                let later = rest.get(rest.partition_point(|next| next.revision == revision));
                part.revision = later.map_or(self.through, |next| next.revision - 1);
                part.is_fragment = continues;
                break;
            }
            if part.bytes >= OVERSIZED_PAGES * page_bytes {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl PagePart {
    /// Returns the events, and begins the next part.
    pub fn take(&mut self) -> Vec<Event> {
        (self.bytes, self.memory_bytes) = (0, 0);
        std::mem::take(&mut self.events)
    }
}

/// Returns the number of events that fit into one response, at least one.
pub(super) fn fragment_len(events: &[Event]) -> usize {
    fitting(events, page_bytes()).max(1)
}

/// Returns the number of events that fit into so many bytes.
pub(super) fn fitting(events: &[Event], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |event: &&Event| {
        bytes += event.encoded_len();
        bytes <= bytes_max
    };
    events.iter().take_while(fits).count()
}
