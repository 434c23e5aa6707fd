//! Direct I/O for the synced writes of a log.
//!
//! A log is read only for a start or a repair, and its pages must reach the device at once. So the page cache only adds work: it allocates
//! the pages, marks them, and searches for them again at the sync. A direct write of 100 KiB takes half the CPU time.
//!
//! It covers whole pages, from memory that is aligned to a page. So the last page is kept, and written again with the next batch,
//! as the page cache would. A file system that refuses direct I/O gets ordinary writes. Either way a sync follows.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    borrow::Cow,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::FileExt,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use super::{PAGE_BYTES, platform};

const PAGE: usize = PAGE_BYTES as usize;

/// The size of the pieces in which a write is copied to aligned memory, in bytes.
const PIECE_BYTES: usize = 1 << 20;

/// The direct writes to one file. They must not overlap in time with each other, or with any other write to it.
#[derive(Debug, Default)]
pub(super) struct DirectWriter {
    /// A second descriptor, from the first write on; `None` if there is no direct I/O.
    file: OnceLock<Option<fs::File>>,
    /// True once the file system has refused a write, as one with larger sectors does.
    is_refused: AtomicBool,
    /// The page in which the last write has ended.
    last_page: Mutex<Option<FilePage>>,
    /// The memory of the last write. The writes come from changing threads, each of which would otherwise touch fresh pages.
    buffer: Mutex<AlignedBuffer>,
}

/// The contents of a page of the file.
#[derive(Clone, Debug)]
struct FilePage {
    offset: u64,
    bytes: Vec<u8>,
}

/// Memory whose contents begin at a multiple of the page size.
#[derive(Debug, Default)]
struct AlignedBuffer {
    /// It is replaced instead of exceeding its capacity, and so never moves.
    memory: Vec<u8>,
    start: usize,
}

impl DirectWriter {
    /// Writes to `file`. `None` if the page cache has to do that; a part may be written then.
    pub fn write(&self, file: &fs::File, offset: u64, bytes: &[u8]) -> Option<io::Result<()>> {
        if bytes.is_empty() || self.is_refused.load(Relaxed) {
            return None;
        }
        let file = self.file.get_or_init(|| platform::open_direct(file));
        let file = file.as_ref()?;
        let known = self.last_page.lock().take();
        let mut buffer = std::mem::take(&mut *self.buffer.lock());
        let written = write_pages(file, offset, bytes, known.as_ref(), &mut buffer);
        *self.buffer.lock() = buffer;
        match written {
            Ok(last) => {
                *self.last_page.lock() = Some(last);
                Some(Ok(()))
            }
            // The file ends within one of the pages, and must not grow to its end.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => None,
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                self.is_refused.store(true, Relaxed);
                None
            }
            Err(error) => Some(Err(error)),
        }
    }

    /// Takes note that the file changes in another way.
    pub fn forget_page(&self) {
        *self.last_page.lock() = None;
    }
}

/// Writes some bytes with the rest of their first and last page, which are read unless they are `known`. Returns the last one.
fn write_pages(
    file: &fs::File,
    offset: u64,
    bytes: &[u8],
    known: Option<&FilePage>,
    buffer: &mut AlignedBuffer,
) -> io::Result<FilePage> {
    let end = offset.saturating_add(bytes.len() as u64);
    let first = page_around(file, offset, known, buffer)?;
    let last = page_around(file, end, first.as_deref().or(known), buffer)?;
    let before = first.as_ref().map(|page| page.split_at(offset).0);
    let after = last.as_ref().map(|page| page.split_at(end).1);
    let mut parts = [before, Some(bytes), after].map(Option::unwrap_or_default);
    let mut left: usize = parts.iter().map(|part| part.len()).sum();
    let mut at = offset - offset % PAGE_BYTES;
    while left > 0 {
        let piece = buffer.fill_from(&mut parts, left.min(PIECE_BYTES));
        file.write_all_at(piece, at)?;
        at += piece.len() as u64;
        left -= piece.len();
    }
    Ok(FilePage {
        offset: at - PAGE_BYTES,
        bytes: buffer.memory[buffer.memory.len() - PAGE..].to_vec(),
    })
}

/// Returns the page that an offset divides, if any. Errors: `UnexpectedEof` if the file ends before that page does.
fn page_around<'a>(
    file: &fs::File,
    at: u64,
    known: Option<&'a FilePage>,
    buffer: &mut AlignedBuffer,
) -> io::Result<Option<Cow<'a, FilePage>>> {
    let offset = at - at % PAGE_BYTES;
    if offset == at {
        return Ok(None);
    }
    if let Some(page) = known.filter(|page| page.offset == offset) {
        return Ok(Some(Cow::Borrowed(page)));
    }
    let page = buffer.fill_from(&mut [&[0; PAGE]], PAGE);
    if file.read_at(page, offset)? < PAGE {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let bytes = page.to_vec();
    Ok(Some(Cow::Owned(FilePage { offset, bytes })))
}

impl FilePage {
    /// Returns the bytes before an offset of the file, and those from it on.
    fn split_at(&self, at: u64) -> (&[u8], &[u8]) {
        self.bytes.split_at((at - self.offset) as usize)
    }
}

impl AlignedBuffer {
    fn with_capacity(bytes: usize) -> AlignedBuffer {
        let mut memory = Vec::<u8>::with_capacity(bytes + PAGE);
        let address = memory.as_ptr().addr();
        let start = address.next_multiple_of(PAGE) - address;
        memory.resize(start, 0);
        AlignedBuffer { memory, start }
    }

    /// Replaces the contents by the next `length` bytes of `parts`, and returns them.
    fn fill_from(&mut self, parts: &mut [&[u8]], length: usize) -> &mut [u8] {
        if self.memory.capacity() < self.start + length {
            *self = AlignedBuffer::with_capacity(length.next_power_of_two());
        }
        self.memory.truncate(self.start);
        for part in parts {
            let room = self.start + length - self.memory.len();
            let (taken, rest) = part.split_at(room.min(part.len()));
            self.memory.extend_from_slice(taken);
            *part = rest;
        }
        &mut self.memory[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Disk, OsDisk, task::block_on};

    /// Returns offsets and lengths at and around the bounds of pages and pieces.
    fn sizes(pages: usize) -> impl Strategy<Value = usize> {
        let rest = prop_oneof![Just(0), Just(1), Just(PAGE - 1), 0..PAGE];
        let pages = prop_oneof![10 => 0..pages, 1 => Just(PIECE_BYTES / PAGE)];
        (pages, rest).prop_map(|(pages, rest)| pages * PAGE + rest)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn synced_writes_change_their_own_bytes_alone_among_other_changes(
            changes in prop::collection::vec((0..8_u8, prop::option::of(sizes(4)), sizes(2)), 1..16),
        ) {
            let scratch = tempfile::tempdir().unwrap();
            block_on(async {
                let file = OsDisk::open(scratch.path()).unwrap().create("log").await.unwrap();
                let (mut model, mut end) = (Vec::new(), 0);
                for (number, (kind, offset, length)) in changes.into_iter().enumerate() {
                    let offset = if kind == 0 { model.len() } else { offset.unwrap_or(end) };
                    let mut bytes = Vec::from_iter((0..length.max(1)).map(|at| (at % 251 + number) as u8));
                    end = offset + bytes.len();
                    model.resize(model.len().max(end), 0);
                    model[offset..end].copy_from_slice(&bytes);
                    match kind {
                        0 => drop(file.append(&bytes).await.unwrap()),
                        1 => file.write_at(offset as u64, &bytes).await.unwrap(),
                        _ => file.write_synced(offset as u64, &mut bytes).await.unwrap(),
                    }
                    if kind == 2 {
                        model.truncate(end - 1);
                        file.truncate(end as u64 - 1).await.unwrap();
                    }
                    assert!(fs::read(scratch.path().join("log")).unwrap() == model, "change {number}");
                }
            });
        }
    }

    #[test]
    fn a_page_that_was_written_is_not_read_for_the_next_batch() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("log");
        let unreadable = fs::File::create(&path).unwrap();
        let (mut last, mut buffer) = (None, AlignedBuffer::default());
        for (offset, bytes) in [
            (0, &[1; 2 * PAGE][..]),
            (PAGE_BYTES + 10, &[2; 20]),
            (PAGE_BYTES + 30, &[3; PAGE - 30]),
        ] {
            let written = write_pages(&unreadable, offset, bytes, last.as_ref(), &mut buffer);
            last = Some(written.unwrap());
        }
        let expected = [&[1; PAGE + 10][..], &[2; 20], &[3; PAGE - 30]].concat();
        assert!(fs::read(&path).unwrap() == expected);
    }
}
