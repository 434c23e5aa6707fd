//! Walking over keys as they stand at a revision, with a transaction's own writes on top.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, btree_map},
    iter::Peekable,
    ops::{Bound, Range},
};

use bytes::Bytes;

use super::{
    deletions::DeletedRanges,
    keyspace::{Keyspace, StoredRange},
    mvcc::{decode_part, stored_range, user_key},
};
use crate::{
    KeyRange, KeyValue, MachineError, RangeEnd,
    env::task::yield_now,
    lsm::{ValuePart, VersionedValue},
    read::hot_ranges::HotRange,
    types::Revision,
};

/// The number of stored keys after which a cursor that passes deleted ones lets other tasks run.
const READS_PER_TURN: u64 = 1_024;

/// The changes of a transaction so far, by key.
pub(crate) type TxnOverlay = BTreeMap<Bytes, Change>;

/// A change of one key.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// Its place among the changes of the transaction, from 0.
    pub operation: u32,
    /// The key's new state; `None` if it is deleted.
    pub to: Option<KeyValue>,
    /// The lease that the key was attached to; 0 for none.
    pub lease_before: i64,
}

impl Change {
    /// Returns the deletion of a key that was attached to this lease.
    pub fn deletion(operation: u32, lease_before: i64) -> Change {
        Change {
            operation,
            to: None,
            lease_before,
        }
    }
}

/// The keys of a range that exist, ascending.
pub(crate) struct Cursor<'a> {
    /// The rest of the stored keys.
    stored: Option<StoredRange>,
    /// A single key until it is looked up, and the revision. In a lookup the engine's filters skip tables that do not have it.
    single: Option<(Keyspace<'a>, Bytes, Revision)>,
    part: ValuePart,
    /// The next stored key, once it was looked for.
    head: Option<(Bytes, VersionedValue)>,
    overlay: Option<Peekable<btree_map::Range<'a, Bytes, Change>>>,
    /// The ranges whose stored keys the transaction has deleted beside those in the overlay; `None` if there are none.
    deleted: Option<&'a DeletedRanges>,
    /// The number of stored keys that were read.
    reads: u64,
}

/// A key that exists.
pub(crate) enum Hit<'a> {
    /// As stored, not decoded yet: who only counts does not need it.
    Stored(Bytes, VersionedValue, ValuePart),
    /// As the transaction wrote it.
    Own(&'a KeyValue),
}

impl Hit<'_> {
    /// The key with all that is known of it. The value of a stored key is empty unless the cursor reads whole ones.
    pub fn decode(self) -> Result<KeyValue, MachineError> {
        match self {
            Hit::Stored(key, found, part) => decode_part(key, found, part),
            Hit::Own(kv) => Ok(kv.clone()),
        }
    }
}

impl<'a> Cursor<'a> {
    /// The keys of `keys` at revision `at`; on top of it those of `overlay`.
    pub fn new(
        db: Keyspace<'a>,
        overlay: &'a TxnOverlay,
        keys: &KeyRange,
        at: Revision,
        part: ValuePart,
    ) -> Self {
        let mut cursor = Cursor {
            stored: None,
            single: None,
            part,
            head: None,
            overlay: own(overlay, keys),
            deleted: None,
            reads: 0,
        };
        if keys.end == RangeEnd::Single {
            cursor.single = Some((db, keys.start.clone(), at));
        } else if let Some(Range { start, end }) = stored_range(keys) {
            cursor.stored = Some(db.range([&start, &end], at, part));
        }
        cursor
    }

    /// The keys of a range that begins within `hot`, which is at revision `at`. Only those behind it are read from the store.
    pub fn through(
        db: Keyspace<'a>,
        hot: &'a HotRange,
        keys: &KeyRange,
        at: Revision,
        part: ValuePart,
    ) -> Self {
        let mut rest = keys.clone();
        match &hot.keys.end {
            RangeEnd::Before(end) => rest.start = end.clone(),
            RangeEnd::Unbounded => rest.end = RangeEnd::Before(Bytes::new()),
            RangeEnd::Single => unreachable!("a single key passes no old version"),
        }
        Cursor {
            overlay: own(&hot.kvs, keys),
            ..Cursor::new(db, &hot.kvs, &rest, at, part)
        }
    }

    /// Leaves out the stored keys of these ranges.
    pub fn without(self, deleted: &'a DeletedRanges) -> Self {
        Cursor {
            deleted: Some(deleted).filter(|it| !it.is_empty()),
            ..self
        }
    }

    /// The number of tombstones and old versions that were passed.
    pub fn hidden(&self) -> u64 {
        self.stored.as_ref().map_or(0, StoredRange::hidden)
    }

    /// Returns the next key without passing it. The overlay may have deleted it.
    pub async fn peek(&mut self) -> Result<Option<Bytes>, MachineError> {
        self.fill().await?;
        let own = self
            .overlay
            .as_mut()
            .and_then(Peekable::peek)
            .map(|(key, _)| *key);
        let stored = self.head.as_ref().map(|(key, _)| key);
        Ok(own.into_iter().chain(stored).min().cloned())
    }

    /// Passes at least one key and at most `keys_max`, and returns their number; 0 at the end. Only further calls of this may
    /// follow.
    pub async fn skip(&mut self, keys_max: u64) -> Result<u64, MachineError> {
        let is_plain = self.head.is_none()
            && self.deleted.is_none()
            && self.overlay.as_mut().and_then(Peekable::peek).is_none();
        match self.stored.as_mut().filter(|_| is_plain) {
            Some(range) => {
                let keys = range.skip(keys_max).await?;
                self.reads += keys;
                Ok(keys)
            }
            None => Ok(self.next().await?.is_some().into()),
        }
    }

    /// The number of stored keys that were read, including those that the overlay hides.
    pub fn reads(&self) -> u64 {
        self.reads
    }

    /// The next key, in ascending order.
    pub async fn next(&mut self) -> Result<Option<Hit<'a>>, MachineError> {
        loop {
            self.fill().await?;
            let own = self.overlay.as_mut().and_then(Peekable::peek);
            let order = match (&self.head, own) {
                (None, None) => return Ok(None),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((stored, _)), Some((own, _))) => stored.cmp(own),
            };
            if let (Some((key, _)), Some(deleted)) = (&self.head, self.deleted)
                && deleted.contains(key)
            {
                self.head = None;
                if self.reads.is_multiple_of(READS_PER_TURN) {
                    yield_now().await;
                }
                continue;
            }
            if order == Ordering::Less {
                let hit = |(key, found)| Hit::Stored(key, found, self.part);
                return Ok(self.head.take().map(hit));
            }
            if order == Ordering::Equal {
                self.head = None;
            }
            let own = self.overlay.as_mut().and_then(Iterator::next);
            if let Some((_, Change { to: Some(kv), .. })) = own {
                return Ok(Some(Hit::Own(kv)));
            }
        }
    }

    /// Looks for the next stored key, if it is not known.
    async fn fill(&mut self) -> Result<(), MachineError> {
        if let Some((db, key, at)) = self.single.take() {
            let found = db.get(&key, at, self.part).await?;
            self.reads = u64::from(found.is_some());
            self.head = found.map(|found| (key, found));
        }
        let (None, Some(range)) = (&self.head, &mut self.stored) else {
            return Ok(());
        };
        if let Some((stored, found)) = range.next().await? {
            let wrong = |error| MachineError::record(&stored, found.seq, error);
            self.head = Some((user_key(&stored).map_err(wrong)?, found));
            self.reads += 1;
        }
        Ok(())
    }
}

/// The part of `overlay` that lies in `keys`; `None` if there cannot be any.
fn own<'a>(
    overlay: &'a TxnOverlay,
    keys: &KeyRange,
) -> Option<Peekable<btree_map::Range<'a, Bytes, Change>>> {
    if overlay.is_empty() {
        return None;
    }
    let range = within(keys)?;
    Some(overlay.range::<Bytes, _>(range).peekable())
}

/// The bounds of a range of the users' keys; `None` if they hold no key. A map would panic on them.
pub(crate) fn within(keys: &KeyRange) -> Option<(Bound<&Bytes>, Bound<&Bytes>)> {
    let end = match &keys.end {
        RangeEnd::Single => Bound::Included(&keys.start),
        RangeEnd::Before(end) if *end <= keys.start => return None,
        RangeEnd::Before(end) => Bound::Excluded(end),
        RangeEnd::Unbounded => Bound::Unbounded,
    };
    Some((Bound::Included(&keys.start), end))
}
