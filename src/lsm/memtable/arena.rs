//! An arena: memory that is allocated piece by piece and freed as a whole.
//!
//! An allocation advances a pointer inside a chunk; only a full chunk needs a call to the system.
//! The chunks are freed together, once the arena and all holders of its [`ArenaChunks`] are gone.
//!
//! Large chunks are mapped from the kernel and returned to it, past the allocator. Many allocators
//! would keep the memory of a flushed memtable, cut it up for blocks of the cache, and request as
//! much again for the next memtable.

#![allow(unsafe_code, reason = "hands out raw memory")]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::{
    alloc::{Layout, alloc, dealloc, handle_alloc_error},
    ptr::{self, NonNull},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::mm::{MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};
use sisyphus_env::platform::MAPPING_ADVICE;

/// The alignment of a chunk, so that no usual alignment wastes its first bytes.
const CHUNK_ALIGN: usize = 64;

/// The size from which on chunks are mapped, in bytes.
const MAPPED_BYTES_MIN: usize = 256 << 10;

/// The alignment of mapped memory.
const MAPPED_ALIGN: usize = 4 << 10;

/// An allocator that only grows.
pub(crate) struct Arena {
    chunks: Arc<ArenaChunks>,
    /// The start of the free part of the current chunk.
    free: NonNull<u8>,
    /// The number of free bytes from there on.
    left: usize,
    chunk_bytes: usize,
}

/// The memory of an arena, shared by everyone who reads it. It is freed with the last of them.
#[derive(Default)]
pub(crate) struct ArenaChunks {
    // Locked once per chunk, never per allocation.
    list: Mutex<Vec<ArenaChunk>>,
    /// Buffers of others, to which the chunks refer.
    kept: Mutex<Vec<Bytes>>,
}

/// A piece of memory from the system.
struct ArenaChunk {
    memory: NonNull<u8>,
    layout: Layout,
}

/// True if a chunk of this layout is mapped from the kernel.
fn is_mapped(layout: Layout) -> bool {
    layout.size() >= MAPPED_BYTES_MIN && layout.align() <= MAPPED_ALIGN
}

// SAFETY: the pointers lead to memory that belongs to the arena's own chunks and to no thread in
// particular.
unsafe impl Send for Arena {}
// SAFETY: a chunk is the sole owner of its memory.
unsafe impl Send for ArenaChunk {}

impl Arena {
    /// An empty arena that grows by `chunk_bytes`.
    pub(crate) fn new(chunk_bytes: usize) -> Self {
        Arena {
            chunks: Arc::default(),
            free: NonNull::dangling(),
            left: 0,
            chunk_bytes: chunk_bytes.max(CHUNK_ALIGN),
        }
    }

    /// Returns the chunks. A clone of them keeps all allocated memory alive.
    pub(crate) fn chunks(&self) -> Arc<ArenaChunks> {
        Arc::clone(&self.chunks)
    }

    /// Returns uninitialised memory of this layout. It is used by nobody else, and valid while a
    /// clone of [`Self::chunks`] lives.
    pub(crate) fn allocate(&mut self, layout: Layout) -> NonNull<u8> {
        if let Some(piece) = self.carve(layout) {
            return piece;
        }
        // A large piece gets a chunk of its own, so that the rest of the current one is not wasted.
        let needed = layout.size() + layout.align();
        if needed > self.chunk_bytes / 4 {
            return self.chunks.grow(layout);
        }
        let chunk = Layout::from_size_align(self.chunk_bytes, CHUNK_ALIGN)
            .expect("a chunk is far smaller than the address space");
        self.free = self.chunks.grow(chunk);
        self.left = self.chunk_bytes;
        self.carve(layout).expect("a piece fits into a fresh chunk")
    }

    /// Returns the address of a buffer, which is valid for as long as allocated memory is.
    pub(crate) fn keep(&mut self, buffer: Bytes) -> NonNull<[u8]> {
        // The contents of `Bytes` neither move nor change.
        let address = NonNull::from(&buffer[..]);
        self.chunks.kept.lock().push(buffer);
        address
    }

    /// Cuts a piece off the current chunk if it has room.
    fn carve(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        let padding = self.free.align_offset(layout.align());
        let used = padding.checked_add(layout.size())?;
        if used > self.left {
            return None;
        }
        // SAFETY: `used` bytes are free from `free` on, so both ends lie within one chunk.
        let (piece, free) = unsafe { (self.free.add(padding), self.free.add(used)) };
        self.free = free;
        self.left -= used;
        Some(piece)
    }
}

impl ArenaChunks {
    /// The number of chunks.
    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.list.lock().len()
    }

    /// Adds a chunk.
    fn grow(&self, layout: Layout) -> NonNull<u8> {
        assert!(layout.size() > 0, "an empty chunk");
        let chunk = match is_mapped(layout) {
            true => ArenaChunk::map(layout),
            false => ArenaChunk::allocate(layout),
        };
        let memory = chunk.memory;
        self.list.lock().push(chunk);
        memory
    }
}

impl ArenaChunk {
    fn allocate(layout: Layout) -> ArenaChunk {
        // SAFETY: the size is not zero; the only caller checks it.
        let memory = unsafe { alloc(layout) };
        match NonNull::new(memory) {
            Some(memory) => ArenaChunk { memory, layout },
            None => handle_alloc_error(layout),
        }
    }

    fn map(layout: Layout) -> ArenaChunk {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        let (length, flags) = (layout.size(), MapFlags::PRIVATE);
        // SAFETY: the kernel chooses an unused address.
        let mapped = unsafe { mmap_anonymous(ptr::null_mut(), length, access, flags) };
        let Some(memory) = mapped.ok().and_then(NonNull::new) else {
            handle_alloc_error(layout)
        };
        // Huge pages are faster to search and to free; the next mapping waits while a memtable is
        // freed. All of it will be written, and faulting in page by page costs more.
        for &advice in MAPPING_ADVICE {
            // SAFETY: the range is the new mapping, and its contents stay. A kernel may decline.
            let _ = unsafe { madvise(memory.as_ptr(), length, advice) };
        }
        let memory = memory.cast();
        ArenaChunk { memory, layout }
    }
}

impl Drop for ArenaChunk {
    fn drop(&mut self) {
        let memory = self.memory.as_ptr();
        if is_mapped(self.layout) {
            // SAFETY: `memory` is a mapping of this length, and is unmapped only here.
            let unmapped = unsafe { munmap(memory.cast(), self.layout.size()) };
            debug_assert!(unmapped.is_ok(), "the mapping belongs to this chunk");
        } else {
            // SAFETY: `memory` came from `alloc` with this very layout and is freed only here.
            unsafe { dealloc(memory, self.layout) }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pieces_are_aligned_and_never_overlap(
            wanted in prop::collection::vec((1_usize..300, 0_u32..5), 1..100)
        ) {
            let mut arena = Arena::new(256);
            let _memory = arena.chunks();
            let mut taken: Vec<(usize, usize)> = Vec::new();
            for (size, shift) in wanted {
                let layout = Layout::from_size_align(size, 1 << shift).expect("valid");
                let at = arena.allocate(layout).as_ptr() as usize;
                prop_assert_eq!(at % (1 << shift), 0);
                prop_assert!(taken.iter().all(|(from, to)| at + size <= *from || *to <= at));
                taken.push((at, at + size));
            }
        }
    }

    #[test]
    fn large_chunks_can_be_written_from_end_to_end() {
        let mut arena = Arena::new(1 << 20);
        let memory = arena.chunks();
        let layout = Layout::from_size_align(1000, 8).expect("valid");
        let pieces: Vec<_> = (0..5_000_u32)
            .map(|number| {
                let piece = arena.allocate(layout);
                // SAFETY: the piece is as long as its layout, and nobody else's.
                unsafe { piece.as_ptr().write_bytes(number as u8, layout.size()) };
                piece
            })
            .collect();
        assert_eq!(memory.count(), 5);
        for (number, piece) in (0..).zip(&pieces) {
            let number: u32 = number;
            // SAFETY: the pieces were written above, and their memory is alive.
            let bytes = unsafe { std::slice::from_raw_parts(piece.as_ptr(), layout.size()) };
            assert!(bytes.iter().all(|byte| *byte == number as u8));
        }
    }

    #[test]
    fn small_pieces_share_chunks() {
        let mut arena = Arena::new(4096);
        let layout = Layout::from_size_align(64, 8).expect("valid");
        for _ in 0..640 {
            arena.allocate(layout);
        }
        assert_eq!(arena.chunks().count(), 10);
    }
}
