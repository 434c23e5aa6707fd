//! Conversion of watches and their events.

use bytes::Bytes;

use super::{InvalidRequest, request::or_zero, response::key_value, signed};
use crate::{
    machine::{ChangeEvent, KeyRange, KeyValue, RangeEnd},
    proto::{
        etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
        mvccpb,
        mvccpb::event::EventType,
    },
    types::Revision,
};

/// The smallest key. etcd's clients watch all keys with an empty one.
const FIRST_KEY: Bytes = Bytes::from_static(&[0]);

/// A parsed request for a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRange {
    /// The keys.
    pub keys: KeyRange,
    /// The first revision; 0 for the next one.
    pub start: Revision,
    /// True if puts are wanted.
    pub puts: bool,
    /// True if deletions are wanted.
    pub deletions: bool,
}

/// Parses a request for a watch. Errors: its range is empty.
pub fn watch(request: &WatchCreateRequest) -> Result<WatchRange, InvalidRequest> {
    let start = match request.key.is_empty() {
        true => FIRST_KEY,
        false => request.key.clone(),
    };
    let end = match &request.range_end[..] {
        [] => RangeEnd::Single,
        [0] => RangeEnd::Unbounded,
        end if *end <= start[..] => {
            return Err(InvalidRequest::InvalidField("mvcc: watcher range is empty"));
        }
        _ => RangeEnd::Before(request.range_end.clone()),
    };
    let is_wanted = |kind: FilterType| !request.filters.contains(&kind.into());
    Ok(WatchRange {
        keys: KeyRange { start, end },
        start: or_zero(request.start_revision),
        puts: is_wanted(FilterType::Noput),
        deletions: is_wanted(FilterType::Nodelete),
    })
}

/// Encodes an event. `previous` is the key before the change.
pub fn event(event: ChangeEvent, previous: Option<KeyValue>) -> mvccpb::Event {
    let kind = match event.kv {
        Some(_) => EventType::Put,
        None => EventType::Delete,
    };
    let deleted = mvccpb::KeyValue {
        key: event.key,
        mod_revision: signed(event.revision),
        ..mvccpb::KeyValue::default()
    };
    mvccpb::Event {
        r#type: kind.into(),
        kv: Some(event.kv.map_or(deleted, key_value)),
        prev_kv: previous.map(key_value),
    }
}
