//! The memory for connections, streams, watches and small messages.
//!
//! None of these waits: it would hold its memory meanwhile. As long as all of them fit into the allowance, nothing is refused. Beyond
//! it, a connection gets nothing further of a kind of which it has more than its share. So a calm client is served beside any others.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use crate::env::rare;

/// The least share of a connection in bytes: eight requests, or three streams.
const SHARE_BYTES_MIN: usize = 64 << 10;

/// The fraction of the allowance, as a divisor, that connections divide as their shares. It also remains however much memory the rest
/// of the node takes.
const SHARED_PART: usize = 8;

/// The fraction of the allowance, as a divisor, for the streams of callers without a login.
const STRANGERS_PART: usize = 16;

/// The multiple of its share that a connection may have with urgent work.
const URGENT_FACTOR: usize = 4;

/// The importance of a request or a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkClass {
    /// Probes, renewals of leases, administration, and work that frees space.
    Urgent,
    /// All else.
    Usual,
    /// A stream without a login, in a cluster with users.
    Stranger,
}

/// The memory that clients hold, and its limits, in bytes.
#[derive(Debug)]
pub(super) struct Allowance {
    pub held: AtomicUsize,
    /// The part of that in the streams of strangers.
    pub strangers: AtomicUsize,
    /// The most that clients may hold.
    size: AtomicUsize,
    /// The most that they may hold beside the rest of the process, as it was last measured.
    limit: AtomicUsize,
    /// True while the process is near its budget.
    is_pressed: AtomicBool,
}

impl Default for Allowance {
    fn default() -> Self {
        Allowance {
            held: AtomicUsize::new(0),
            strangers: AtomicUsize::new(0),
            size: AtomicUsize::new(usize::MAX),
            limit: AtomicUsize::new(usize::MAX),
            is_pressed: AtomicBool::new(false),
        }
    }
}

impl Allowance {
    pub fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Returns the part that always remains.
    pub fn floor(&self) -> usize {
        self.size.load(Relaxed) / SHARED_PART
    }

    /// Sets the size, and lowers the limit to what is held and the `room` that the process has left. That is negative if it has none.
    pub fn adjust(&self, size: usize, room: isize) {
        self.size.store(size, Relaxed);
        let limit = self.held().saturating_add_signed(room);
        self.limit.store(limit.clamp(self.floor(), size), Relaxed);
        self.is_pressed.store(room < 0, Relaxed);
    }

    /// Returns true while clients hold more than they may.
    pub fn is_short(&self) -> bool {
        self.held() > self.limit()
    }

    pub fn is_pressed(&self) -> bool {
        self.is_pressed.load(Relaxed)
    }

    /// Returns the share of one of so many connections.
    pub fn share(&self, connections: usize) -> usize {
        let least = rare::bound("the share of a connection", SHARE_BYTES_MIN, 4 << 10);
        (self.floor() / connections.max(1)).max(least)
    }

    /// Returns true if one of so many connections may add to the `own` bytes that it has of some kind.
    pub fn admits(
        &self,
        own: usize,
        connections: impl FnOnce() -> usize,
        class: impl FnOnce() -> WorkClass,
    ) -> bool {
        let are_strangers_many =
            self.strangers.load(Relaxed) > self.size.load(Relaxed) / STRANGERS_PART;
        if own == 0 || !self.is_short() && !are_strangers_many {
            return true;
        }
        match class() {
            WorkClass::Stranger => false,
            _ if !self.is_short() => true,
            WorkClass::Usual => own < self.share(connections()),
            WorkClass::Urgent => own / URGENT_FACTOR < self.share(connections()),
        }
    }
}
