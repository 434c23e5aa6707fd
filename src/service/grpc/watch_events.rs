//! The events of a watch as responses carry them.

use prost::Message;

use crate::{
    env::{rare, task::yield_now},
    machine::{ChangeEvent, MachineError, Reader},
    rpc::{
        etcd::{self, WatchRange},
        proto::mvccpb::Event,
    },
};

/// The size of the events in one response, in bytes. All events of a revision are sent together, if need be in
/// fragments of about this size.
const PAGE_BYTES: usize = 1 << 20;

/// The number of events after which a stream yields. A large deletion has all of its events on one page.
const EVENTS_PER_TURN: usize = 1_024;

/// Returns [`PAGE_BYTES`], or the size of a simulation.
pub(super) fn page_bytes() -> usize {
    rare::bound("a page of events", PAGE_BYTES, 32)
}

/// Encodes the events that a watch asks for, each with the previous version of its key if `has_previous`.
pub(super) async fn encode(
    reader: &Reader,
    range: &WatchRange,
    has_previous: bool,
    events: Vec<ChangeEvent>,
) -> Result<Vec<Event>, MachineError> {
    let mut encoded = Vec::with_capacity(events.len());
    for event in events {
        let is_wanted = match event.kv {
            Some(_) => range.puts,
            None => range.deletions,
        };
        if !is_wanted {
            continue;
        }
        let previous = match has_previous {
            true => reader.before(&event).await?,
            false => None,
        };
        encoded.push(etcd::event(event, previous));
        if encoded.len().is_multiple_of(EVENTS_PER_TURN) {
            yield_now().await;
        }
    }
    Ok(encoded)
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
