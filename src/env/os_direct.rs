//! Direct I/O for the synced writes of a log.
//!
//! A log is read only after a start, and its pages must reach the device at once. So the page cache only adds work: it allocates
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
}

/// The contents of a page of the file.
#[derive(Debug)]
struct FilePage {
    offset: u64,
    bytes: Vec<u8>,
}

/// Memory whose contents begin at a multiple of the page size.
struct AlignedBuffer {
    /// It never exceeds its capacity, and so never moves.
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
        match write_pages(file, offset, bytes, known.as_ref()) {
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
) -> io::Result<FilePage> {
    let end = offset.saturating_add(bytes.len() as u64);
    let around = |at: u64| match (at % PAGE_BYTES, known) {
        (0, _) => Ok((Vec::new(), 0)),
        (within, Some(page)) if page.offset == at - within => {
            Ok((page.bytes.clone(), within as usize))
        }
        (within, _) => read_page(file, at - within).map(|page| (page, within as usize)),
    };
    let ((first, before), (last, after)) = (around(offset)?, around(end)?);
    let mut parts = [&first[..before], bytes, &last[after..]];
    let mut left: usize = parts.iter().map(|part| part.len()).sum();
    let mut buffer = AlignedBuffer::with_capacity(left.min(PIECE_BYTES));
    let mut at = offset - before as u64;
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

/// Reads a page. Errors: `UnexpectedEof` if the file ends before it does.
fn read_page(file: &fs::File, offset: u64) -> io::Result<Vec<u8>> {
    let mut buffer = AlignedBuffer::with_capacity(PAGE);
    let page = buffer.fill_from(&mut [&[0; PAGE]], PAGE);
    match file.read_at(page, offset)? {
        PAGE => Ok(page.to_vec()),
        _ => Err(ErrorKind::UnexpectedEof.into()),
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
        let first = write_pages(&unreadable, 0, &[1; 2 * PAGE], None).unwrap();
        let second = write_pages(&unreadable, PAGE_BYTES + 10, &[2; 20], Some(&first)).unwrap();
        write_pages(&unreadable, PAGE_BYTES + 30, &[3; PAGE - 30], Some(&second)).unwrap();
        let expected = [&[1; PAGE + 10][..], &[2; 20], &[3; PAGE - 30]].concat();
        assert!(fs::read(&path).unwrap() == expected);
    }
}
