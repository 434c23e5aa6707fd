//! Sorting and filtering of a range.
//!
//! The keys pass through a [`Selector`] one by one. It keeps at most twice the limit, so the first few keys in any order
//! can be had from a range of any size.

use std::{cmp::Ordering, ops::RangeInclusive};

use bytes::Bytes;

use super::{cursor::Cursor, mvcc::detach, page::answer_bytes, scan_turns::Slices, txn::Stop};
use crate::{KeyValue, Page, Query, Refusal, types::Revision};

/// The keys of a range that a query returns, and their order. The default is all keys, ascending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The attribute by which keys are sorted. Keys with the same one are ascending.
    pub sort_by: SortBy,
    /// True for the highest attribute first.
    pub is_descending: bool,
    /// The create revisions to include.
    pub created: RangeInclusive<Revision>,
    /// The mod revisions to include.
    pub modified: RangeInclusive<Revision>,
}

/// An attribute of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortBy {
    /// The key itself.
    Key,
    /// The number of changes since the key was created.
    Version,
    /// The revision that created the key.
    CreateRevision,
    /// The revision that last changed the key.
    ModRevision,
    /// The value.
    Value,
}

impl Default for Selection {
    fn default() -> Self {
        Selection {
            sort_by: SortBy::Key,
            is_descending: false,
            created: 0..=Revision::MAX,
            modified: 0..=Revision::MAX,
        }
    }
}

impl Selection {
    fn includes(&self, kv: &KeyValue) -> bool {
        self.created.contains(&kv.create_revision) && self.modified.contains(&kv.mod_revision)
    }

    fn compare(&self, a: &KeyValue, b: &KeyValue) -> Ordering {
        let order = match self.sort_by {
            SortBy::Key => a.key.cmp(&b.key),
            SortBy::Version => a.version.cmp(&b.version),
            SortBy::CreateRevision => a.create_revision.cmp(&b.create_revision),
            SortBy::ModRevision => a.mod_revision.cmp(&b.mod_revision),
            SortBy::Value => a.value.cmp(&b.value),
        };
        match self.is_descending {
            true => order.reverse(),
            false => order,
        }
    }
}

/// A selection in progress.
#[doc(hidden)]
pub struct Selector {
    selection: Selection,
    /// The number of keys to return.
    limit: usize,
    keys_only: bool,
    bytes_max: usize,
    /// The candidates so far, and the number of all keys.
    page: Page,
    /// The size of the candidates.
    bytes: usize,
}

impl Selector {
    /// Begins to select the keys that `query` asks for, which may have `bytes_max` together.
    pub fn new(selection: &Selection, query: &Query, bytes_max: usize) -> Self {
        let limit = usize::try_from(query.limit).ok().filter(|limit| *limit > 0);
        Selector {
            selection: selection.clone(),
            limit: limit.unwrap_or(usize::MAX),
            keys_only: query.keys_only,
            bytes_max,
            page: Page::default(),
            bytes: 0,
        }
    }

    /// Adds the next key of the range, in ascending order. Errors: the candidates are too large.
    pub fn add(&mut self, mut kv: KeyValue) -> Result<(), Refusal> {
        self.page.count += 1;
        if !self.selection.includes(&kv) {
            return Ok(());
        }
        if self.keys_only && self.selection.sort_by != SortBy::Value {
            kv.value = Bytes::new();
        }
        self.bytes += answer_bytes(&kv);
        self.page.kvs.push(detach(kv));
        match self.page.kvs.len() / 2 >= self.limit || self.bytes / 2 > self.bytes_max {
            true => self.reduce(),
            false => Ok(()),
        }
    }

    /// Returns the memory that the candidates take, in bytes. Their list exists twice while it grows or is sorted.
    #[doc(hidden)]
    pub fn memory_bytes(&self) -> usize {
        self.bytes + 2 * self.page.kvs.len() * size_of::<KeyValue>()
    }

    /// Returns the selected keys, with the number of all keys in the range. Errors: they are too large.
    pub fn finish(mut self) -> Result<Page, Refusal> {
        self.reduce()?;
        if self.keys_only {
            let kvs = self.page.kvs.iter_mut();
            kvs.for_each(|kv| kv.value = Bytes::new());
        }
        Ok(self.page)
    }

    /// Selects from the rest of a cursor. Stops once that has read more than `reads_max` keys; the result is then wrong.
    pub(super) async fn scan(
        mut self,
        cursor: &mut Cursor<'_>,
        reads_max: u64,
        slices: &mut Slices<'_>,
    ) -> Result<Page, Stop> {
        while cursor.reads() <= reads_max
            && let Some(hit) = cursor.next().await?
        {
            let kv = hit.decode()?;
            let ends_slice = slices.ends_with(answer_bytes(&kv));
            self.add(kv)?;
            if ends_slice {
                slices.next().await;
            }
        }
        Ok(self.finish()?)
    }

    /// Sorts the candidates, and drops those beyond the limit.
    fn reduce(&mut self) -> Result<(), Refusal> {
        let Page { kvs, more, .. } = &mut self.page;
        kvs.sort_by(|a, b| self.selection.compare(a, b));
        *more |= kvs.len() > self.limit;
        kvs.truncate(self.limit);
        self.bytes = kvs.iter().map(answer_bytes).sum();
        let bytes_max = self.bytes_max as u64;
        match self.bytes <= self.bytes_max {
            true => Ok(()),
            false => Err(Refusal::ReplyTooLarge { bytes_max }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::KeyRange;

    fn kv(number: usize, mod_revision: Revision) -> KeyValue {
        KeyValue {
            key: format!("{number:05}").into(),
            create_revision: 1,
            mod_revision,
            version: 1,
            lease: 0,
            value: "value".into(),
        }
    }

    fn select(
        selection: &Selection,
        limit: u64,
        all: &[KeyValue],
        bytes_max: usize,
    ) -> Result<Page, Refusal> {
        let query = Query {
            limit,
            ..Query::of(KeyRange::all())
        };
        let mut selector = Selector::new(selection, &query, bytes_max);
        all.iter().try_for_each(|kv| selector.add(kv.clone()))?;
        selector.finish()
    }

    proptest! {
        #[test]
        fn it_equals_a_sort_of_everything(
            revisions in prop::collection::vec(1..9u64, 0..40), limit in 0..6u64, is_descending: bool,
        ) {
            let all: Vec<_> = revisions.iter().enumerate().map(|(at, revision)| kv(at, *revision)).collect();
            let selection = Selection {
                sort_by: SortBy::ModRevision, is_descending, modified: 2..=7, ..Selection::default()
            };
            let mut kvs = all.clone();
            kvs.retain(|kv| (2..=7).contains(&kv.mod_revision));
            kvs.sort_by_key(|kv| if is_descending { 9 - kv.mod_revision } else { kv.mod_revision });
            let more = limit > 0 && kvs.len() as u64 > limit;
            kvs.truncate(if more { limit as usize } else { usize::MAX });
            let expected = Page { kvs, more, count: all.len() as u64 };
            prop_assert_eq!(select(&selection, limit, &all, 1 << 20), Ok(expected));
        }
    }

    #[test]
    fn only_the_selected_keys_have_to_fit() {
        let all: Vec<_> = (0..1_000).map(|at| kv(at, 1)).collect();
        let descending = Selection {
            is_descending: true,
            ..Selection::default()
        };
        assert_eq!(select(&descending, 1, &all, 60).unwrap().kvs, all[999..]);
        let too_large = Err(Refusal::ReplyTooLarge { bytes_max: 60 });
        assert_eq!(select(&descending, 2, &all, 60), too_large);
        assert_eq!(select(&descending, 0, &all, 60), too_large);
    }
}
