//! One watch of a stream, and the events that it has to receive next.

use std::time::Duration;

use sisyphus::{
    machine::KeyRange,
    rpc::proto::{etcdserverpb as pb, mvccpb},
    types::{Index, Revision},
};

use super::encoding::key_value;
use crate::oracle::reference::ReferenceStore;

/// The model of a watch.
#[derive(Debug)]
pub(super) struct WatchState {
    pub request: pb::WatchCreateRequest,
    pub keys: KeyRange,
    /// The state of the node when the request arrived.
    pub created: Index,
    /// The revision of the next event.
    pub next: Revision,
    /// The number of events in the fragments so far.
    pub fragments: usize,
    /// The time for which the stream has been silent while a periodic notification was owed, since its last response.
    pub silence: Duration,
}

impl WatchState {
    /// Returns the next events up to a revision.
    pub fn expected(&self, reference: &ReferenceStore, through: Revision) -> Vec<mvccpb::Event> {
        let changes = reference.changes_between(&self.keys, self.next, through);
        let events = changes.map(|(revision, key, kv)| {
            let deleted = mvccpb::KeyValue {
                key: key.clone(),
                mod_revision: revision as i64,
                ..Default::default()
            };
            let previous = reference
                .get(key, revision - 1)
                .filter(|_| self.request.prev_kv);
            // A type of event has the number of the filter that leaves it out.
            mvccpb::Event {
                r#type: i32::from(kv.is_none()),
                kv: Some(kv.map_or(deleted, key_value)),
                prev_kv: previous.map(key_value),
            }
        });
        events
            .filter(|event| !self.request.filters.contains(&event.r#type))
            .collect()
    }
}
