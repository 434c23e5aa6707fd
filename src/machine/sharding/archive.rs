//! The archived log of a cluster with several shards: that of its system group, where each entry that assigns revisions also has the
//! changes that the shards have made at them.
//!
//! ```text
//! entry     15 u8 | 9 u8 | the entry's own command bytes | change*
//! change    revision varint | (1 u8 | key with value and revisions   0 u8 | deleted key bytes)
//! ```
//!
//! So there is one archive, in the order of revisions, and each of its entries ends at a revision that all shards had resolved. It
//! can be restored to any number of shards. The price is that the changes of all shards pass through the node that archives.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{SHARD_COMMAND, command::flag};
use crate::{
    ChangeEvent, ChangePlace, KeyRange, QueryError, Reader,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::{kv, put_kv},
    env::rare,
    raft::{Entry, Payload},
    types::{Index, Revision},
};

const ARCHIVED: [u8; 2] = [SHARD_COMMAND, 9];

/// The number of entries whose revisions are known, which is a little more than the log keeps by default.
const MARKS_MAX: usize = 131_072;

/// The size of the largest entry in bytes. A reader of the archive takes twice as much.
const ENTRY_BYTES_MAX: usize = 128 << 20;

/// The size of the changes that are read at a time, in bytes.
const PAGE_BYTES: usize = 1 << 20;

/// The revision after each of the last entries of the system group that have assigned some.
#[derive(Default)]
pub(super) struct RevisionMarks(VecDeque<(Index, Revision)>);

impl RevisionMarks {
    /// Forgets all before an entry.
    pub fn reset(&mut self, index: Index, revision: Revision) {
        self.0 = VecDeque::from([(index, revision)]);
    }

    /// Records the revision after the next entry.
    pub fn record(&mut self, index: Index, revision: Revision) {
        if self.0.back().is_none_or(|(_, last)| *last < revision) {
            self.0.push_back((index, revision));
        }
        if self.0.len() > rare::bound("entries with known revisions", MARKS_MAX, 64) {
            self.0.pop_front();
        }
    }

    /// Returns the revision after an entry that is applied; `None` if it is no longer known.
    fn after(&self, index: Index) -> Option<Revision> {
        let later = self.0.partition_point(|(at, _)| *at <= index);
        Some(self.0[later.checked_sub(1)?].1)
    }
}

/// Returns an entry as the system group has applied it, and the changes at its revisions in their order.
pub(crate) fn unpack(entry: &Entry) -> Result<(Entry, Vec<ChangeEvent>), DecodeError> {
    let (mut entry, mut changes) = (entry.clone(), Vec::new());
    if let Payload::Command { data, .. } = &mut entry.payload
        && data.starts_with(&ARCHIVED)
    {
        let input = &mut Decoder::new(data.slice(ARCHIVED.len()..));
        *data = input.bytes("a command")?;
        while input.remaining() > 0 {
            let revision = input.varint("a revision")?;
            let kv = flag(input)?.then(|| kv(input)).transpose()?;
            let key = match &kv {
                Some(kv) => kv.key.clone(),
                None => input.bytes("a key")?,
            };
            changes.push(ChangeEvent { revision, key, kv });
        }
    }
    Ok((entry, changes))
}

fn put_change(out: &mut Vec<u8>, change: &ChangeEvent) {
    put_varint(out, change.revision);
    out.push(change.kv.is_some().into());
    match &change.kv {
        Some(kv) => put_kv(out, kv),
        None => put_bytes(out, &change.key),
    }
}

#[doc(hidden)]
impl Reader {
    /// Adds their changes to consecutive entries that the system group has applied, and drops those behind the first `bytes_max`
    /// bytes. Waits for the shards. False if the changes of the first one are no longer known, or are too large.
    pub async fn add_changes(
        &self,
        entries: &mut Vec<Entry>,
        bytes_max: usize,
    ) -> Result<bool, QueryError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(true);
        };
        let revisions = {
            let marks = self.shards.marks.lock();
            let indexes = first.at.index - 1..=last.at.index;
            indexes
                .map(|it| marks.after(it))
                .collect::<Option<Vec<_>>>()
        };
        let Some(revisions) = revisions else {
            return Ok(false);
        };
        let mut unread = ChangePlace::first_of(revisions[0] + 1);
        let end = revisions[entries.len()];
        let (mut changes, mut bytes) = (VecDeque::<ChangeEvent>::new(), 0);
        for (place, &through) in revisions[1..].iter().enumerate() {
            let mut out = ARCHIVED.to_vec();
            put_bytes(&mut out, entries[place].payload.data());
            let unchanged = out.len();
            let entry_bytes_max = rare::bound("an archived entry", ENTRY_BYTES_MAX, 2 << 10);
            while out.len() <= entry_bytes_max {
                if let Some(change) = changes.front().filter(|it| it.revision <= through) {
                    put_change(&mut out, change);
                    changes.pop_front();
                } else if unread.revision > through {
                    break;
                } else {
                    self.resolves(through).await;
                    match (self.watch_page(&KeyRange::all(), unread, end, PAGE_BYTES)).await {
                        Ok(page) => (unread, changes) = (page.end(), page.events.into()),
                        Err(QueryError::Refused(_)) => return Ok(false),
                        Err(error) => return Err(error),
                    }
                }
            }
            if out.len() > entry_bytes_max || bytes >= bytes_max {
                entries.truncate(place);
                return Ok(place > 0);
            }
            bytes += out.len();
            if let (Payload::Command { data, .. }, true) =
                (&mut entries[place].payload, out.len() > unchanged)
            {
                *data = Bytes::from(out);
            }
        }
        Ok(true)
    }
}
