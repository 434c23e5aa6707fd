//! The check that a new watch continues the mirror's history: the source must repeat the last changes that the mirror has.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    env::rare,
    machine::{ChangeEvent, KeyValue, QueryError, Reader, SourceKind},
    types::Revision,
};

/// The size of the changes that are compared, in bytes. Of a larger revision only the first ones are.
const COMPARED_BYTES_MAX: usize = 256 << 10;

/// The comparison of one revision. The source's last change of each key counts, as when it was copied.
pub(super) struct Continuity {
    /// The revision at which the watch begins. None of the mirror's later ones has changed a key.
    pub revision: Revision,
    /// The mirror's changes at that revision.
    own: BTreeMap<Bytes, Option<KeyValue>>,
    /// True if those are all of them.
    is_whole: bool,
    /// The keys whose changes differ so far.
    unmatched: BTreeSet<Bytes>,
}

impl Continuity {
    /// Prepares to compare the last revision that has changed a key, or else the oldest readable one.
    pub async fn of(
        reader: &Reader,
        kind: SourceKind,
        last_change: Revision,
    ) -> Result<Continuity, QueryError> {
        let compacted = reader.compacted();
        let revision = last_change.max(compacted);
        let bytes_max = rare::bound("compared changes", COMPARED_BYTES_MAX, 64);
        let page = reader.first_events_of(revision, bytes_max).await?;
        let own = BTreeMap::from_iter(page.events.into_iter().map(|it| (it.key, it.kv)));
        // Before 3.4.34 and 3.5.16, etcd removes the deletions at its compacted revision.
        let may_lack_deletions = kind == SourceKind::Etcd && revision == compacted;
        let expected = own
            .iter()
            .filter(|(_, kv)| kv.is_some() || !may_lack_deletions);
        Ok(Continuity {
            revision,
            is_whole: page.rest.is_none(),
            unmatched: expected.map(|(key, _)| key.clone()).collect(),
            own,
        })
    }

    /// Takes a change that the source has made at the compared revision.
    pub fn add(&mut self, event: ChangeEvent) {
        let matches = match self.own.get(&event.key) {
            Some(own) => *own == event.kv,
            // The mirror has no deletion of a key that the same revision has created.
            None => event.kv.is_none() || !self.is_whole,
        };
        if matches {
            self.unmatched.remove(&event.key);
        } else {
            self.unmatched.insert(event.key);
        }
    }

    /// Returns true if the changes so far are those of the mirror.
    pub fn holds(&self) -> bool {
        self.unmatched.is_empty()
    }
}
