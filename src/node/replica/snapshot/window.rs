//! The window of a transfer: its unacknowledged chunks, and the number of them that may be in transit.
//!
//! That number is twice the chunks that were acknowledged during the last round trip. So it doubles in each round trip while it
//! limits the transfer, and stays small if the link, the rate limit or the receiver does. The round trip is the shortest one
//! seen, because longer ones include queues.
//!
//! A loss halves the number, which then grows by one chunk in each round trip. That also suits a receiver of release 0.4, whose
//! queue drops chunks beyond the first two dozen.

use std::{collections::VecDeque, time::Duration};

use crate::{env::rare, rpc::SnapshotChunk};

/// The number of chunks that may be in transit at first, and after any losses.
pub(super) const WINDOW_CHUNKS_MIN: usize = 16;

/// Maximum number of unacknowledged chunks. The receiver's queue has room for them.
pub(crate) const WINDOW_CHUNKS_MAX: usize = 64;

/// Maximum size of the unacknowledged chunks in bytes: the flow-control window of a stream between peers. A single larger chunk
/// is allowed.
const WINDOW_BYTES_MAX: usize = 4 << 20;

/// The unacknowledged chunks of a transfer.
pub(super) struct TransferWindow {
    /// The chunks in order, each with the time at which it was first sent, in microseconds.
    chunks: VecDeque<(SnapshotChunk, u64)>,
    /// The number of the first chunks that are in transit. The others are to be sent again.
    in_transit: usize,
    /// The number of chunks that fit into [`WINDOW_BYTES_MAX`].
    fitting: usize,
    /// The shortest time from a chunk to its acknowledgement, in microseconds.
    round_trip_us: Option<u64>,
    /// The times of the acknowledgements during the last round trip, one for each chunk.
    acknowledged_us: VecDeque<u64>,
    /// The limit that losses have set.
    ceiling: usize,
    /// The number of chunks that were acknowledged since the ceiling has changed.
    since_change: usize,
    /// The first chunk of the last loss.
    lost: Option<u32>,
}

impl TransferWindow {
    /// Creates an empty window for chunks of this size.
    pub fn new(chunk_bytes: usize) -> TransferWindow {
        TransferWindow {
            chunks: VecDeque::new(),
            in_transit: 0,
            fitting: (rare::bound("the window of a snapshot", WINDOW_BYTES_MAX, 1 << 10)
                / chunk_bytes)
                .max(1),
            round_trip_us: None,
            acknowledged_us: VecDeque::new(),
            ceiling: WINDOW_CHUNKS_MAX,
            since_change: 0,
            lost: None,
        }
    }

    /// Returns the round trip; zero before the first acknowledgement.
    pub fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip_us.unwrap_or(0))
    }

    /// Returns true if a new chunk may be sent.
    pub fn has_room(&self) -> bool {
        self.chunks.len() < self.limit()
    }

    /// Adds a chunk that is sent now, after all [repetitions](Self::next_repetition).
    pub fn push(&mut self, chunk: SnapshotChunk, now_us: u64) {
        self.chunks.push_back((chunk, now_us));
        self.in_transit = self.chunks.len();
    }

    /// Removes the chunks before `sequence`. Returns true if there were any.
    pub fn acknowledge(&mut self, sequence: u32, now_us: u64) -> bool {
        let count = (self.chunks).partition_point(|(chunk, _)| chunk.sequence < sequence);
        let Some((_, sent_us)) = self.chunks.drain(..count).next_back() else {
            return false;
        };
        self.in_transit = self.in_transit.saturating_sub(count);
        let round_trip_us = (now_us - sent_us).min(self.round_trip_us.unwrap_or(u64::MAX));
        self.round_trip_us = Some(round_trip_us);

        let times = &mut self.acknowledged_us;
        times.extend(std::iter::repeat_n(now_us, count));
        let past = times.partition_point(|at_us| at_us + round_trip_us <= now_us);
        times.drain(..past.max(times.len().saturating_sub(WINDOW_CHUNKS_MAX)));

        self.since_change += count;
        if self.since_change >= self.ceiling {
            self.set_ceiling(self.ceiling + 1);
        }
        true
    }

    /// Returns true if the chunk `sequence` has left the window, and cannot be sent again.
    pub fn has_passed(&self, sequence: u32) -> bool {
        (self.chunks.front()).is_some_and(|(chunk, _)| sequence < chunk.sequence)
    }

    /// Has all chunks sent again if the first one is `sequence`, once. The receiver reports a missing chunk for every later one.
    pub fn report_missing(&mut self, sequence: u32) {
        let is_first = (self.chunks.front()).is_some_and(|(chunk, _)| chunk.sequence == sequence);
        if is_first && self.lost.replace(sequence) != Some(sequence) {
            self.in_transit = 0;
            self.set_ceiling(self.limit() / 2);
        }
    }

    /// Returns the next chunk to be sent again, if there is room for it.
    pub fn next_repetition(&mut self) -> Option<SnapshotChunk> {
        let has_room = self.in_transit < self.limit();
        let (chunk, _) = self.chunks.get(self.in_transit).filter(|_| has_room)?;
        self.in_transit += 1;
        Some(chunk.clone())
    }

    /// Returns the chunks to be sent again after a timeout: the first in transit, and the last, for which the receiver reports a
    /// gap between them.
    pub fn probes(&self) -> impl Iterator<Item = SnapshotChunk> {
        let mut in_transit = self.chunks.range(..self.in_transit);
        let ends = [in_transit.next(), in_transit.next_back()];
        ends.into_iter().flatten().map(|(chunk, _)| chunk.clone())
    }

    fn limit(&self) -> usize {
        let wanted = (2 * self.acknowledged_us.len()).clamp(WINDOW_CHUNKS_MIN, self.ceiling);
        let most = rare::bound("chunks in flight", WINDOW_CHUNKS_MAX, 2);
        wanted.min(self.fitting).min(most)
    }

    fn set_ceiling(&mut self, chunks: usize) {
        self.ceiling = chunks.clamp(WINDOW_CHUNKS_MIN, WINDOW_CHUNKS_MAX);
        self.since_change = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of chunks of a transfer.
    const CHUNKS: u32 = 2_000;

    /// A receiver at a distance. Times are in milliseconds.
    struct Receiver {
        round_trip_ms: u64,
        /// The time that it needs for a chunk.
        chunk_ms: u64,
        /// The number of chunks beyond which its queue drops them.
        queue: usize,
    }

    fn chunk(sequence: u32) -> SnapshotChunk {
        SnapshotChunk {
            transfer: 1,
            term: 1,
            at: Default::default(),
            sequence,
            resumed: false,
            since: 0,
            last: false,
            bytes: Default::default(),
        }
    }

    impl Receiver {
        /// Returns the duration of a transfer, and the greatest number of chunks in its window.
        fn transfer(&self, chunk_bytes: usize) -> (u64, usize) {
            let mut window = TransferWindow::new(chunk_bytes);
            let (mut sent, mut expected, mut most) = (0, 0, 0);
            let mut queued = VecDeque::<u32>::new();
            let mut acks = VecDeque::<(u64, u32, bool)>::new();
            for now_ms in 0..1_000_000 {
                while let Some(&(_, next, missing)) = acks.front().filter(|(at, ..)| *at <= now_ms)
                {
                    acks.pop_front();
                    window.acknowledge(next, now_ms * 1_000);
                    if missing {
                        window.report_missing(next);
                    }
                }
                let mut arriving = Vec::from_iter(std::iter::from_fn(|| window.next_repetition()));
                while window.has_room() && sent < CHUNKS {
                    window.push(chunk(sent), now_ms * 1_000);
                    arriving.push(chunk(sent));
                    sent += 1;
                }
                if acks.is_empty() && queued.is_empty() && arriving.is_empty() {
                    arriving.extend(window.probes());
                }
                most = most.max(window.chunks.len());
                queued.extend(arriving.iter().map(|chunk| chunk.sequence));
                queued.truncate(self.queue);
                if now_ms % self.chunk_ms == 0
                    && let Some(sequence) = queued.pop_front()
                {
                    expected += u32::from(sequence == expected);
                    acks.push_back((now_ms + self.round_trip_ms, expected, sequence > expected));
                }
                if expected == CHUNKS {
                    return (now_ms, most);
                }
            }
            panic!("the transfer does not end");
        }
    }

    const DISTANT: Receiver = Receiver {
        round_trip_ms: 200,
        chunk_ms: 1,
        queue: WINDOW_CHUNKS_MAX,
    };

    /// The duration of a transfer to that receiver if the window never grows.
    const FIXED_MS: u64 = CHUNKS as u64 / WINDOW_CHUNKS_MIN as u64 * DISTANT.round_trip_ms;

    #[test]
    fn the_window_grows_with_the_round_trip_up_to_its_bytes() {
        let (took_ms, most) = DISTANT.transfer(64 << 10);
        assert!(took_ms < FIXED_MS / 3, "{took_ms} ms");
        assert_eq!(most, WINDOW_CHUNKS_MAX);
        assert_eq!(DISTANT.transfer(1 << 20).1, 4);
        assert_eq!(DISTANT.transfer(8 << 20).1, 1);
    }

    #[test]
    fn the_window_stays_small_for_a_receiver_that_is_near_or_slow() {
        for (round_trip_ms, chunk_ms) in [(1, 1), (200, 50)] {
            let receiver = Receiver {
                round_trip_ms,
                chunk_ms,
                ..DISTANT
            };
            assert_eq!(receiver.transfer(64 << 10).1, WINDOW_CHUNKS_MIN);
        }
    }

    #[test]
    fn a_receiver_with_a_short_queue_is_served_no_worse_than_by_a_fixed_window() {
        for chunk_ms in [1, 3, 8] {
            let receiver = Receiver {
                chunk_ms,
                queue: 17,
                ..DISTANT
            };
            let (took_ms, _) = receiver.transfer(64 << 10);
            assert!(took_ms < FIXED_MS * 11 / 10, "{chunk_ms}: {took_ms} ms");
        }
    }
}
