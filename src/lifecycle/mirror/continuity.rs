//! The check that a new watch continues the mirror's history: the source must repeat the last changes that the mirror has.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    env::rare,
    machine::{ChangeEvent, KeyValue, QueryError, Reader, SourceKind},
    types::Revision,
};

/// The number of revisions that are compared. After a restore, a periodic write can repeat a single one exactly.
const COMPARED_REVISIONS_MAX: u64 = 256;

/// The size of the changes that are compared, in bytes. Of a larger last revision only the first ones are.
const COMPARED_BYTES_MAX: usize = 256 << 10;

/// The comparison of the last revisions. The source's last change of a key in each counts, as when it was copied.
pub(super) struct Continuity {
    /// The revision at which the watch begins.
    pub first: Revision,
    /// The last revision that is compared. None of the mirror's later ones has changed a key.
    pub last: Revision,
    /// The mirror's changes in these revisions.
    own: BTreeMap<(Revision, Bytes), Option<KeyValue>>,
    /// True if those are all of them.
    is_whole: bool,
    /// The changes that differ so far.
    unmatched: BTreeSet<(Revision, Bytes)>,
    /// The revision of the source's latest change.
    reached: Revision,
}

impl Continuity {
    /// Prepares to compare the revisions up to the last one that has changed a key, or else the oldest readable one.
    pub async fn of(
        reader: &Reader,
        kind: SourceKind,
        last_change: Revision,
    ) -> Result<Continuity, QueryError> {
        let compacted = reader.compacted();
        let last = last_change.max(compacted);
        let bytes_max = rare::bound("compared changes", COMPARED_BYTES_MAX, 64);
        let page = reader.first_events_of(last, bytes_max).await?;
        let is_whole = page.rest.is_none();
        let mut room = bytes_max.saturating_sub(bytes_of(&page.events));
        let mut events = page.events;
        let mut first = last;
        let oldest = last.saturating_sub(COMPARED_REVISIONS_MAX).max(compacted) + 1;
        while first > oldest && is_whole && room > 0 {
            let page = reader.first_events_of(first - 1, bytes_max).await?;
            // The source would send all of a large revision again.
            if page.rest.is_some() {
                break;
            }
            first -= 1;
            room = room.saturating_sub(bytes_of(&page.events));
            events.extend(page.events);
        }
        let own = BTreeMap::from_iter(events.into_iter().map(|it| ((it.revision, it.key), it.kv)));
        // Before 3.4.34 and 3.5.16, etcd removes the deletions at its compacted revision.
        let may_lack_deletions = kind == SourceKind::Etcd && last == compacted;
        let expected = own
            .iter()
            .filter(|(_, kv)| kv.is_some() || !may_lack_deletions);
        Ok(Continuity {
            first,
            last,
            is_whole,
            unmatched: expected.map(|(change, _)| change.clone()).collect(),
            own,
            reached: 0,
        })
    }

    /// Takes a change that the source has made in a compared revision.
    pub fn add(&mut self, event: ChangeEvent) {
        self.reached = event.revision;
        let change = (event.revision, event.key);
        let matches = match self.own.get(&change) {
            Some(own) => *own == event.kv,
            // The mirror has no deletion of a key that the same revision has created.
            None => event.kv.is_none() || !self.is_whole,
        };
        if matches {
            self.unmatched.remove(&change);
        } else {
            self.unmatched.insert(change);
        }
    }

    /// Returns true if the source has not yet sent a change of the last revision.
    pub fn is_pending(&self) -> bool {
        self.reached < self.last
    }

    /// Returns true if the changes so far are those of the mirror.
    pub fn holds(&self) -> bool {
        self.unmatched.is_empty()
    }
}

fn bytes_of(events: &[ChangeEvent]) -> usize {
    let bytes = |it: &ChangeEvent| it.key.len() + it.kv.as_ref().map_or(0, |kv| kv.value.len());
    events.iter().map(bytes).sum()
}
