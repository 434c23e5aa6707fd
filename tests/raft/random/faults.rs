//! The faults of a phase.

use std::collections::BTreeSet;

use sisyphus_base::rng::Rng;
use sisyphus_base::types::NodeId;

use crate::cluster::TICK_US;

/// The message kinds whose delay matters.
const SLOW: [&str; 9] = [
    "pre-vote-reply",
    "vote-reply",
    "append",
    "append-accepted",
    "append-rejected",
    "heartbeat-reply",
    "timeout-now",
    "recover-reply",
    "read-index-reply",
];

/// The parameters of a phase: probabilities per round and replica, or per message.
pub struct Faults {
    /// The suspended replicas. A suspended leader still acts as one when others have replaced it.
    pub suspended: BTreeSet<NodeId>,
    /// The longest duration of a round in microseconds. It may be a tick, more, or far less, as if processes
    /// were woken too often.
    pub round_us: u64,
    /// Messages across a partition wait for its end instead of being lost.
    pub hold: bool,
    pub lose: f64,
    /// The additional probability of losing entries. Leaders are then elected without progress, as in figure
    /// 8.
    pub lose_entries: f64,
    pub delay: f64,
    /// The message kind that is delayed far more often: votes that arrive after the election, or
    /// confirmations of old requests.
    pub slow: Option<&'static str>,
    pub repeat: f64,
    pub persist: f64,
    pub propose: f64,
    pub read: f64,
    pub flush: f64,
    /// A snapshot transfer ends, with or without success.
    pub transfer: f64,
    /// A membership change is proposed.
    pub change: f64,
    /// A leadership transfer is requested.
    pub transfer_leadership: f64,
}

impl Faults {
    /// Draws the faults of the next phase.
    pub fn draw(rng: &mut Rng, ids: &[NodeId]) -> Self {
        let slow = rng.chance(0.3).then(|| *rng.pick(&SLOW));
        let round_us = *rng.pick(&[TICK_US / 10, TICK_US, 2 * TICK_US, 2 * TICK_US]);
        let mut one_of = |choices: &[f64]| *rng.pick(choices);
        Faults {
            slow,
            round_us,
            lose: one_of(&[0.0, 0.0, 0.1, 0.4]),
            lose_entries: one_of(&[0.0, 0.0, 0.0, 0.8]),
            delay: one_of(&[0.0, 0.0, 0.2, 0.7]),
            repeat: one_of(&[0.0, 0.0, 0.3]),
            persist: one_of(&[1.0, 0.8, 0.2]),
            propose: one_of(&[0.0, 0.1, 0.5]),
            read: one_of(&[0.0, 0.1, 0.5]),
            flush: one_of(&[0.0, 0.0, 0.2]),
            transfer: one_of(&[0.1, 0.5]),
            change: one_of(&[0.0, 0.0, 0.1, 0.5]),
            transfer_leadership: one_of(&[0.0, 0.0, 0.1]),
            hold: rng.chance(0.5),
            suspended: ids.iter().copied().filter(|_| rng.chance(0.2)).collect(),
        }
    }

    /// Ends the faults of the network and disks, while clients send many requests.
    pub fn recover_network(&mut self) {
        (self.lose, self.lose_entries, self.delay) = (0.0, 0.0, 0.0);
        (self.persist, self.propose, self.read) = (1.0, 0.5, 0.9);
        self.suspended.clear();
    }
}
