//! Frames that links hold back until an event.
//!
//! A delay in milliseconds rarely ends at the moment when a late message does harm: just after an election, a restart or a
//! snapshot. A held frame waits until a counter of such events has advanced, however long that takes.

use std::collections::BTreeMap;

use sisyphus::{node::Event, types::NodeId};

use super::network::SentFrame;
use crate::plan::{Hold, Release};

/// The most frames that wait for the events of one counter. Further ones are lost, as in a full buffer.
const HELD_MAX: usize = 512;

/// A number that only grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HoldCounter {
    /// The durable term of a node.
    Term(NodeId),
    /// The elected leaders.
    Leaders,
    /// The processes of a node that have begun to receive.
    Starts(NodeId),
    /// The snapshots that a node has installed.
    Snapshots(NodeId),
}

/// A frame that waits.
pub(super) struct HeldFrame {
    pub frame: SentFrame,
    /// Its delay after the release, in microseconds.
    pub delay_us: u64,
    /// The value of the counter that releases it.
    released_at: u64,
}

/// The counters with their frames.
#[derive(Default)]
pub(super) struct HeldFrames {
    counters: BTreeMap<HoldCounter, (u64, Vec<HeldFrame>)>,
}

impl HeldFrames {
    /// Holds a frame back.
    pub fn hold(&mut self, frame: SentFrame, hold: Hold, delay_us: u64) {
        let counter = match hold.until {
            Release::ReceiverTerm => HoldCounter::Term(frame.to),
            Release::SenderTerm => HoldCounter::Term(frame.from),
            Release::NewLeader => HoldCounter::Leaders,
            Release::ReceiverRestart => HoldCounter::Starts(frame.to),
            Release::ReceiverSnapshot => HoldCounter::Snapshots(frame.to),
        };
        let (value, frames) = self.counters.entry(counter).or_default();
        if frames.len() < HELD_MAX {
            frames.push(HeldFrame {
                frame,
                delay_us,
                released_at: value.saturating_add(hold.events),
            });
        }
    }

    /// Counts an event of a replica, and returns the frames that it releases.
    pub fn event(&mut self, node: NodeId, event: &Event<'_>) -> Vec<HeldFrame> {
        match *event {
            Event::Restored { hard_state, .. }
            | Event::Persisted {
                hard_state: Some(hard_state),
                ..
            } => self.advance(HoldCounter::Term(node), |term| term.max(hard_state.term)),
            Event::Leader { .. } => self.count(HoldCounter::Leaders),
            Event::Installed { .. } => self.count(HoldCounter::Snapshots(node)),
            _ => Vec::new(),
        }
    }

    /// Adds 1 to a counter, and returns the frames that this releases.
    pub fn count(&mut self, counter: HoldCounter) -> Vec<HeldFrame> {
        self.advance(counter, |value| value + 1)
    }

    /// Removes and returns all frames.
    pub fn release_all(&mut self) -> Vec<HeldFrame> {
        let counters = self.counters.values_mut();
        counters.flat_map(|(_, frames)| frames.drain(..)).collect()
    }

    fn advance(&mut self, counter: HoldCounter, next: impl Fn(u64) -> u64) -> Vec<HeldFrame> {
        let (value, frames) = self.counters.entry(counter).or_default();
        *value = next(*value);
        let released = frames.extract_if(.., |held| held.released_at <= *value);
        released.collect()
    }
}
