//! Held messages: links keep frames until an event, and other faults cause that event.
//!
//! Without them most held frames would wait until the cluster heals. With them a forwarded write, its reply, a vote or an append
//! arrives just after the receiver has moved on: terms later, in its next process, or after a snapshot that contains its effect.

use sisyphus::types::NodeId;

use super::faults::FaultGenerator;
use crate::{
    draw::log_uniform,
    plan::{
        Cut, Direction, Fault, FaultKind, FaultTarget, Hold, LinkModel, Release, Trigger, Until,
    },
};

/// The most periods with held frames in a run.
const PERIODS_MAX: u64 = 4;

impl FaultGenerator {
    /// Generates a few periods in which links that otherwise follow `base` hold frames back; `election_ms` is the election
    /// timeout.
    pub(super) fn held_messages(mut self, base: LinkModel, election_ms: u64) -> Vec<Fault> {
        let periods = 0..self.rng.between(1, PERIODS_MAX);
        periods
            .flat_map(|_| match self.rng.chance(0.5) {
                true => self.held_replies(base, election_ms),
                false => self.held_period(base, election_ms),
            })
            .collect()
    }

    /// Draws the frames that a link holds back, and their release.
    pub(super) fn hold(&mut self) -> Hold {
        let rng = &mut self.rng;
        Hold {
            held_ppm: *rng.pick(&[50_000, 300_000, 1_000_000, 1_000_000]),
            until: *rng.pick(&Release::ALL),
            events: *rng.pick(&[1, 1, 1, 2, 3]),
            spread_us_max: *rng.pick(&[0, 5_000, 50_000, 300_000]),
            only_copies: rng.chance(0.25),
        }
    }

    /// Generates a node that forwards writes and receives nothing until the leader has changed. The replies stay held while it
    /// catches up, so it must find the results in its log, or learn that a snapshot hides them.
    fn held_replies(&mut self, base: LinkModel, election_ms: u64) -> Vec<Fault> {
        let ms = self
            .rng
            .between(self.safety_ms / 10, self.safety_ms * 3 / 4);
        let length = self.rng.between(election_ms, election_ms * 2);
        let hold = Some(Hold {
            held_ppm: 1_000_000,
            until: *self
                .rng
                .pick(&[Release::ReceiverSnapshot, Release::ReceiverTerm]),
            events: 2,
            spread_us_max: 0,
            only_copies: false,
        });
        let links = FaultKind::Links {
            who: FaultTarget::Nodes(vec![NodeId(self.rng.between(1, self.nodes))]),
            link: LinkModel { hold, ..base },
            way: Direction::In,
        };
        let burst = FaultKind::Burst {
            clients: 8,
            operations: 4,
        };
        let who = FaultTarget::Leader;
        let change = match self.rng.below(3) {
            0 => FaultKind::Crash { who },
            _ => FaultKind::Resign { who },
        };
        vec![
            timed(ms, links, length),
            timed(ms, burst, length),
            timed(ms + election_ms / 2, change, election_ms),
        ]
    }

    fn held_period(&mut self, base: LinkModel, election_ms: u64) -> Vec<Fault> {
        let mut hold = self.hold();
        let ms = self
            .rng
            .between(self.safety_ms / 10, self.safety_ms * 3 / 4);
        let length = log_uniform(&mut self.rng, election_ms / 2, election_ms * 4);
        let node = FaultTarget::Nodes(vec![NodeId(self.rng.between(1, self.nodes))]);
        let (who, way) = match (hold.until, self.rng.below(6)) {
            (Release::ReceiverRestart | Release::ReceiverSnapshot, _) | (_, 0 | 1) => {
                (node.clone(), Direction::In)
            }
            (_, 2) => (node.clone(), Direction::Out),
            (_, 3) => (FaultTarget::Leader, Direction::In),
            (_, 4) => (FaultTarget::Leader, Direction::Out),
            _ => (FaultTarget::All, Direction::Both),
        };
        if hold.until == Release::ReceiverSnapshot {
            // Only a node that receives nothing falls behind.
            (hold.held_ppm, hold.events, hold.only_copies) = (1_000_000, 1, false);
        }
        let link = LinkModel {
            hold: Some(hold),
            loss_ppm: *self.rng.pick(&[0, 0, 0, 500_000]),
            ..base
        };
        let mut faults = vec![timed(ms, FaultKind::Links { who, link, way }, length)];
        if self.rng.chance(0.5) {
            // Several forwarded writes are under way at once.
            let (clients, operations) = (self.rng.between(2, 8), self.rng.between(1, 6));
            faults.push(timed(
                ms,
                FaultKind::Burst {
                    clients,
                    operations,
                },
                length,
            ));
        }
        let mut at = ms + log_uniform(&mut self.rng, 1, length.max(1));
        for _ in 0..hold.events {
            let (what, lasts) = match hold.until {
                Release::ReceiverRestart => (
                    FaultKind::Crash { who: node.clone() },
                    self.rng.between(2, 60),
                ),
                _ => (self.change_of_leader(&node), election_ms * 2),
            };
            faults.push(timed(at, what, lasts));
            at += lasts + self.rng.between(20, 20 + election_ms);
        }
        faults
    }

    /// Draws a fault after which another node leads, possibly this one.
    fn change_of_leader(&mut self, node: &FaultTarget) -> FaultKind {
        let who = FaultTarget::Leader;
        match self.rng.below(4) {
            0 => FaultKind::Resign { who },
            1 => FaultKind::Lead { who: node.clone() },
            2 => FaultKind::Crash { who },
            _ => FaultKind::Partition {
                cut: Cut::Mute { side: who },
            },
        }
    }
}

/// Returns a fault with this start and duration, in milliseconds.
fn timed(ms: u64, what: FaultKind, length: u64) -> Fault {
    Fault {
        when: Trigger::At { ms },
        what,
        until: Until::After { ms: length },
        shard: 0,
        salt: None,
    }
}
