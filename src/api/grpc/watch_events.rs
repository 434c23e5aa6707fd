//! The events of a watch as responses carry them.

use prost::Message;

use crate::{
    api::{etcd, etcd::WatchRange},
    env::{rare, task::yield_now},
    gateway::admission::UNCOUNTED_BYTES,
    machine::{ChangeEvent, ChangePlace, QueryError, Reader, WatchPage},
    proto::mvccpb::Event,
    types::Revision,
};

/// The size of the events in one response, in bytes. All events of a revision are sent together, if need be in
/// fragments of about this size.
const PAGE_BYTES: usize = 1 << 20;

/// The memory of the events after which a stream yields, in bytes.
const TURN_BYTES: usize = 512 << 10;

/// The multiple of its usual size from which a part needs its memory before it is complete.
pub(super) const OVERSIZED_FACTOR: usize = 2;

/// The memory of an event beside its keys and values, in bytes. A list that grows exists twice for a moment.
const EVENT_BYTES: usize = 2 * size_of::<Event>();

/// The size that is assumed for a deleted value before it is read, in bytes.
const DELETED_BYTES: usize = 4 << 10;

/// Returns [`PAGE_BYTES`], or the size of a simulation.
pub(super) fn page_bytes() -> usize {
    rare::bound("a page of events", PAGE_BYTES, 32)
}

/// The events of a page that a watch asks for. With their previous values and the rest of their last revision they may be far
/// larger than the page, so they are read and converted part by part.
pub(super) struct PageParts {
    /// The next events. Empty only after the last one.
    rest: std::vec::IntoIter<ChangeEvent>,
    through: Revision,
    /// The place of the events of the last revision that follow those.
    unread: Option<ChangePlace>,
    /// The watched range; `None` if the page has all of its events.
    divided: Option<WatchRange>,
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
    /// The size at which it ends if it can, in bytes.
    pub usual_bytes: usize,
    /// The memory of this stream alone. Streams share the keys and values of a whole page.
    bytes: usize,
    /// That size when memory was last reserved.
    reserved_bytes: usize,
    /// The memory that the events take, in bytes.
    pub memory_bytes: usize,
}

/// Returns those events that a watch asks for.
fn wanted(mut events: Vec<ChangeEvent>, range: &WatchRange) -> std::vec::IntoIter<ChangeEvent> {
    events.retain(|event| match event.kv {
        Some(_) => range.puts,
        None => range.deletions,
    });
    events.into_iter()
}

impl PageParts {
    /// Selects the events of a watch, each with the previous version of its key if `has_previous`. They must be
    /// [read on](Self::read_on) first.
    pub fn new(
        page: WatchPage,
        range: &WatchRange,
        has_previous: bool,
        has_fragments: bool,
    ) -> PageParts {
        PageParts {
            rest: wanted(page.events, range),
            through: page.through,
            unread: page.rest,
            divided: page.rest.map(|_| range.clone()),
            has_previous,
            has_fragments,
        }
    }

    /// True if no event is left.
    pub fn is_empty(&self) -> bool {
        self.rest.len() == 0
    }

    /// Returns true if the next part may take much more memory than its page. A previous value is about as large as the new one.
    pub fn may_be_large(&self) -> bool {
        let bytes =
            |event: &ChangeEvent| event.kv.as_ref().map_or(DELETED_BYTES, |kv| kv.value.len());
        let previous_bytes = || self.rest.as_slice().iter().map(bytes).sum::<usize>();
        self.divided.is_some()
            || self.rest.len() * EVENT_BYTES > UNCOUNTED_BYTES
            || self.has_previous && previous_bytes() > UNCOUNTED_BYTES
    }

    /// Reads the last revision up to its next event that the watch asks for, unless one is at hand. Reads so many bytes at a time.
    pub async fn read_on(&mut self, reader: &Reader, bytes: usize) -> Result<(), QueryError> {
        while self.is_empty()
            && let (Some(place), Some(range)) = (self.unread, &self.divided)
        {
            let page = Box::pin(reader.rest_of_revision(&range.keys, place, bytes)).await?;
            (self.rest, self.unread) = (wanted(page.events, range), page.rest);
        }
        Ok(())
    }

    /// Reads events into `part` until it is complete, and returns true then. False while a revision that cannot be divided has
    /// made it [oversized](OVERSIZED_FACTOR): the caller reserves memory and continues.
    pub async fn fill(&mut self, reader: &Reader, part: &mut PagePart) -> Result<bool, QueryError> {
        let usual_bytes = part.usual_bytes;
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
            let previous_bytes = (previous.as_ref()).map_or(0, |kv| kv.key.len() + kv.value.len());
            let value_bytes = event.kv.as_ref().map_or(0, |kv| kv.value.len());
            let memory_bytes = EVENT_BYTES + event.key.len() + value_bytes + previous_bytes;
            let turns = part.memory_bytes / TURN_BYTES;
            part.memory_bytes += memory_bytes;
            part.bytes += match self.divided {
                Some(_) => memory_bytes,
                None => EVENT_BYTES + previous_bytes,
            };
            part.events.push(etcd::event(event, previous));
            if part.memory_bytes / TURN_BYTES > turns {
                yield_now().await;
            }
            self.read_on(reader, usual_bytes).await?;
            let rest = self.rest.as_slice();
            let continues = rest.first().is_some_and(|next| next.revision == revision);
            // The fragments of a response end with the revision that they began in.
            let is_due = part.bytes >= usual_bytes || part.is_fragment && !continues;
            if rest.is_empty() || is_due && (!continues || self.has_fragments) {
                let later = rest.get(rest.partition_point(|next| next.revision == revision));
                part.revision = later.map_or(self.through, |next| next.revision - 1);
                part.is_fragment = continues;
                break;
            }
            let next_bytes = match part.reserved_bytes {
                0 if self.divided.is_some() => OVERSIZED_FACTOR * usual_bytes,
                // The revision may end soon, and is not worth a reservation then.
                0 => OVERSIZED_FACTOR * usual_bytes.max(page_bytes() / 8),
                reserved_bytes => reserved_bytes + page_bytes(),
            };
            if part.bytes >= next_bytes {
                part.reserved_bytes = part.bytes;
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl PagePart {
    /// Begins a part of this usual size.
    pub fn new(usual_bytes: usize) -> PagePart {
        PagePart {
            usual_bytes,
            ..PagePart::default()
        }
    }

    /// Returns true if it was oversized before it was complete.
    pub fn has_reserved(&self) -> bool {
        self.reserved_bytes > 0
    }

    /// Returns the events, and begins the next part.
    pub fn take(&mut self) -> Vec<Event> {
        (self.bytes, self.reserved_bytes, self.memory_bytes) = (0, 0, 0);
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
