//! Merging of sorted sources.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{copies::CopyBuffer, source::MergeSource};
use crate::lsm::{
    error::Result,
    key_version::{KeyVersion, Seq, ValuePart, order},
    table::ValueReference,
};

/// An iterator over the versions of all sources, in order. Of versions with equal key and number,
/// the one of the newest source comes first, and the others follow. Backwards the order is
/// reversed.
pub(crate) struct MergeIter {
    /// The sources, from new to old.
    sources: Vec<MergeSource>,
    /// True if the sources move backwards.
    is_back: bool,
    /// The sources that have a version, as a binary heap with the first version on top.
    heap: Vec<usize>,
    /// The memory for values from memtables.
    values: CopyBuffer,
}

impl MergeIter {
    /// Merges sources, which are given from new to old, from the places of their cursors.
    pub(crate) fn new(sources: Vec<MergeSource>) -> Self {
        MergeIter::begin(sources, false)
    }

    /// As [`Self::new`], for sources that move backwards.
    pub(crate) fn back(sources: Vec<MergeSource>) -> Self {
        MergeIter::begin(sources, true)
    }

    fn begin(sources: Vec<MergeSource>, is_back: bool) -> Self {
        let heap = (0..sources.len())
            .filter(|source| sources[*source].entry().is_some())
            .collect();
        let mut merge = MergeIter {
            sources,
            is_back,
            heap,
            values: CopyBuffer::default(),
        };
        for place in (0..merge.heap.len() / 2).rev() {
            merge.sift_down(place);
        }
        merge
    }

    /// The current version; `None` at the end. It may have [a reference](Self::reference) in place
    /// of its value, or only the first piece of one in a memtable.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.sources[*self.heap.first()?].entry()
    }

    /// Returns the place of the current value if it is in a value block, from which [`Self::value`] reads it.
    pub(crate) async fn reference(&self) -> Result<Option<ValueReference>> {
        match self.heap.first() {
            Some(top) => self.sources[*top].reference().await,
            None => Ok(None),
        }
    }

    /// Returns at least this part of the current value, to keep; `None` for a tombstone.
    pub(crate) async fn value(&mut self, part: ValuePart) -> Result<Option<Bytes>> {
        match self.heap.first() {
            Some(top) => self.sources[*top].value(part, &mut self.values).await,
            None => Ok(None),
        }
    }

    /// Moves forwards past the versions of the current key that are newer than `seq`.
    pub(crate) async fn skip_newer(&mut self, key: &[u8], seq: Seq) -> Result<()> {
        while let Some(top) = self.heap.first()
            && let source = &mut self.sources[*top]
            && source.version().is_some_and(|it| it.1 > seq && it.0 == key)
        {
            source.seek(key, seq).await?;
            self.restore_heap();
        }
        Ok(())
    }

    /// Moves to the next version. After an error the iterator must not be used.
    pub(crate) async fn advance(&mut self) -> Result<()> {
        let Some(top) = self.heap.first() else {
            return Ok(());
        };
        let source = &mut self.sources[*top];
        // Boxed: most steps read nothing, and their future should not contain the one that does.
        if !source.step()? {
            Box::pin(source.cross()).await?;
        }
        self.restore_heap();
        Ok(())
    }

    /// Moves forwards at least once, and further while `passes` accepts the versions. It gets those of the current source that
    /// precede `end` and the keys of all other sources, so that no step needs the heap.
    pub(crate) async fn advance_while(
        &mut self,
        end: Option<&[u8]>,
        mut passes: impl FnMut(KeyVersion<'_>) -> bool,
    ) -> Result<()> {
        let children = 1..self.heap.len().min(3);
        let (source, other) = match children.min_by(|a, b| self.compare(*a, *b)) {
            Some(second) => {
                let both = self
                    .sources
                    .get_disjoint_mut([self.heap[0], self.heap[second]]);
                let [first, second] = both.expect("a source is in the heap once");
                (first, second.version().map(|(key, _)| key))
            }
            None => (&mut self.sources[self.heap[0]], None),
        };
        let end = end.into_iter().chain(other).min();
        loop {
            if !source.step()? {
                Box::pin(source.cross()).await?;
            }
            let entry = source
                .entry()
                .filter(|entry| end.is_none_or(|end| entry.key < end));
            if !entry.is_some_and(&mut passes) {
                break;
            }
        }
        self.restore_heap();
        Ok(())
    }

    /// Orders the heap after the source on top has moved.
    fn restore_heap(&mut self) {
        if self.sources[self.heap[0]].version().is_none() {
            self.heap.swap_remove(0);
        }
        self.sift_down(0);
    }

    /// Moves the source at `place` down until the sources below it follow it.
    fn sift_down(&mut self, mut place: usize) {
        loop {
            let children = [2 * place + 1, 2 * place + 2].into_iter();
            let first = children
                .filter(|child| *child < self.heap.len())
                .min_by(|a, b| self.compare(*a, *b));
            match first {
                Some(child) if self.compare(child, place).is_lt() => {
                    self.heap.swap(child, place);
                    place = child;
                }
                _ => return,
            }
        }
    }

    /// Compares two places of the heap.
    fn compare(&self, a: usize, b: usize) -> Ordering {
        let (a, b) = (self.heap[a], self.heap[b]);
        match (self.sources[a].version(), self.sources[b].version()) {
            (Some(first), Some(second)) => {
                let forwards = order(first, second).then(a.cmp(&b));
                if self.is_back {
                    forwards.reverse()
                } else {
                    forwards
                }
            }
            _ => unreachable!("a source in the heap has a version"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::{
        env::task::block_on,
        lsm::memtable::{Memtable, MemtableWriter},
    };

    fn write(writer: &mut MemtableWriter, key: u8, seq: u64, value: usize) {
        writer.insert(KeyVersion {
            key: &[key],
            seq,
            value: Some(&value.to_le_bytes()),
        });
    }

    proptest! {
        #[test]
        fn it_is_a_stable_sort_of_all_sources(
            sources in vec(vec((0_u8..5, 0_u64..5), 0..8), 0..7),
        ) {
            let mut expected = Vec::new();
            let mut cursors = Vec::new();
            for (number, versions) in sources.iter().enumerate() {
                let mut versions = versions.clone();
                versions.sort_by_key(|(_, seq)| *seq);
                versions.dedup();
                let (mut writer, memtable) = Memtable::create(number as u64, 1 << 10);
                for (key, seq) in versions {
                    write(&mut writer, key, seq, number);
                }
                let mut cursor = memtable.first();
                while let Some(entry) = cursor.entry() {
                    expected.push((entry.key[0], entry.seq, number));
                    cursor.advance();
                }
                cursors.push(MergeSource::Memory(memtable.first()));
            }
            expected.sort_by_key(|(key, seq, number)| (*key, std::cmp::Reverse(*seq), *number));
            let mut merge = MergeIter::new(cursors);
            let mut merged = Vec::new();
            while let Some(entry) = merge.entry() {
                let value = entry.value.expect("a value");
                let number = usize::from_le_bytes(value[..].try_into().expect("eight bytes"));
                merged.push((entry.key[0], entry.seq, number));
                block_on(merge.advance()).expect("no disk, no error");
            }
            prop_assert_eq!(merged, expected);
        }
    }
}
