//! The turns of scans.
//!
//! A scan keeps its thread busy, and many scans at once would delay everything else on it. So a scan works in short
//! slices, and only a few scans have a slice in each pass of the scheduler, in the order of their arrival. All other tasks
//! run between two passes. Nobody sleeps: on an idle node the passes follow each other at once.
//!
//! Reads of single keys and the first few keys of a range never wait.

use std::sync::Arc;

use crate::env::{
    rare,
    task::{OwnedSemaphorePermit, Semaphore, yield_now},
};

/// The number of scans that work at a time.
const SCANS_MAX: usize = 2;

/// The keys of a slice.
const SLICE_KEYS: usize = 256;

/// The size of the keys and values of a slice, in bytes.
const SLICE_BYTES: usize = 256 << 10;

/// A scan begins without a turn for this part of a slice.
const FREE_SHARE: usize = 8;

/// The most bytes that a scan holds while it waits for a turn.
const HELD_BYTES: usize = 64 << 10;

/// The turns of all scans of a node's readers. Clones share them.
#[derive(Clone)]
pub(crate) struct ScanTurns {
    permits: Arc<Semaphore>,
}

/// The turn of one scan. It ends when this is dropped.
#[doc(hidden)]
pub struct ScanTurn {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for ScanTurns {
    fn default() -> Self {
        ScanTurns {
            permits: Arc::new(Semaphore::new(rare::bound("scans", SCANS_MAX, 1))),
        }
    }
}

impl ScanTurns {
    /// Waits for a turn, and then for the next pass of the scheduler.
    pub async fn next(&self) -> ScanTurn {
        let _permit = self.permits.clone().acquire_owned().await.ok();
        yield_now().await;
        ScanTurn { _permit }
    }
}

/// Divides the work on many keys into slices. The default only yields between them: the applier waits for no reader.
#[derive(Default)]
pub(crate) struct Slices<'a> {
    turns: Option<&'a ScanTurns>,
    turn: Option<ScanTurn>,
    /// True if the scan begins again after it is [overdrawn](Self::is_overdrawn).
    restarts: bool,
    keys: usize,
    bytes: usize,
    all_bytes: usize,
}

impl<'a> Slices<'a> {
    /// The slices of a reader, which takes turns with others.
    pub fn taking(turns: &'a ScanTurns) -> Self {
        Slices {
            turns: Some(turns),
            ..Slices::default()
        }
    }

    /// The same for a scan that can drop what it has read, and begin again.
    pub fn restarting(turns: &'a ScanTurns) -> Self {
        Slices {
            restarts: true,
            ..Slices::taking(turns)
        }
    }

    /// Counts a key of this size. True if the slice has ended.
    pub fn ends_with(&mut self, bytes: usize) -> bool {
        self.keys += 1;
        self.bytes += bytes;
        self.all_bytes += bytes;
        let keys_max = rare::bound("the keys of a turn", SLICE_KEYS, 1);
        let share = match self.turns.is_some() && self.turn.is_none() {
            true => FREE_SHARE,
            false => 1,
        };
        self.keys * share >= keys_max || self.bytes * share >= SLICE_BYTES
    }

    /// Counts memory that the scan holds beside its keys.
    pub fn hold(&mut self, bytes: usize) {
        self.all_bytes += bytes;
    }

    /// Returns true if a scan has read more without a turn than it may hold while it waits for one.
    pub fn is_overdrawn(&self) -> bool {
        self.restarts && self.turn.is_none() && self.bytes > held_bytes()
    }

    /// The size of all keys that were counted, in bytes.
    pub fn all_bytes(&self) -> usize {
        self.all_bytes
    }

    /// Begins the next slice of a scan that holds so many bytes. With few it lets all scans that wait go first.
    pub async fn next_holding(&mut self, bytes: usize) {
        if bytes <= held_bytes() {
            self.turn = None;
        }
        self.next().await;
    }

    /// Begins the next slice, in the same turn. So few scans at a time hold an unfinished page.
    pub async fn next(&mut self) {
        (self.keys, self.bytes) = (0, 0);
        match self.turns.filter(|_| self.turn.is_none()) {
            Some(turns) => self.turn = Some(turns.next().await),
            None => yield_now().await,
        }
    }
}

fn held_bytes() -> usize {
    rare::bound("the bytes of a scan that waits", HELD_BYTES, 64)
}
