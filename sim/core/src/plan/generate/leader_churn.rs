//! Leader churn: one leader after the other is taken away, and each returns at about the time when the next one goes.
//!
//! A leader that is cut off together with nearby clients has a long log of uncommitted entries. Its successor
//! has a short log with committed ones. Then the successor goes, and the first leader meets the others again.
//! The survival of committed entries in this case is figure 8 of Raft §5.4 and the rule of §5.4.1. Clients that
//! still wait at the first leader must learn the results of their requests.

use sisyphus::types::NodeId;

use super::{FaultClass, Feature, faults::FaultGenerator};
use crate::{
    draw::log_uniform,
    plan::{Cut, Fault, FaultKind, FaultTarget, NodeEvent, Trigger, Until},
};

impl FaultGenerator {
    /// Generates successive losses of the leader until the end of the fault phase; `election_ms` is the
    /// election timeout.
    pub(super) fn leader_churn(mut self, election_ms: u64) -> Vec<Fault> {
        let mut faults = Vec::new();
        if self.rng.chance(0.4) {
            faults.push(self.bad_links_throughout());
        }
        let mut ms = election_ms * 2;
        while ms < self.safety_ms {
            let length = log_uniform(&mut self.rng, election_ms, election_ms * 5);
            let when = match self.rng.chance(0.15) && Feature::LostChanges.is_enabled() {
                true => {
                    faults.push(self.change_members(Trigger::At { ms }));
                    logged_change(ms)
                }
                false => self.trigger(ms),
            };
            if self.rng.chance(0.2) {
                faults.push(self.client_burst((ms + length / 4).min(self.safety_ms)));
            }
            if self.rng.chance(0.25) {
                faults.push(early_cut(ms, length));
            }
            if self.rng.chance(0.3) {
                faults.push(self.other_crash(when.clone()));
            }
            if self.rng.chance(0.2) {
                faults.push(self.member_change(ms));
            }
            if self.rng.chance(0.25) {
                faults.extend(unheard_handover(
                    ms.saturating_sub(election_ms),
                    election_ms,
                ));
            }
            if self.rng.chance(0.25) && Feature::SlowLeaders.is_enabled() {
                faults.push(self.slow_clock(when.clone(), length));
            }
            if self.rng.chance(0.25) && Feature::FormerLeaders.is_enabled() {
                faults.push(former_leader(ms + length + self.rng.between(0, 100)));
            }
            faults.push(Fault {
                when,
                what: self.leader_loss(),
                until: Until::After { ms: length },
                shard: 0,
                salt: None,
            });
            // The next leader goes between well before this one's return and a little after it.
            ms += length * self.rng.between(4, 12) / 10;
        }
        faults
    }

    /// Generates bad links for the whole run, which cause many retransmissions.
    fn bad_links_throughout(&mut self) -> Fault {
        Fault {
            when: Trigger::At { ms: 0 },
            what: self.what(FaultClass::Links, FaultTarget::All),
            until: Until::Healed,
            shard: 0,
            salt: None,
        }
    }

    /// Draws a trigger: this time, the election of the next leader, or its first progress.
    fn trigger(&mut self, ms: u64) -> Trigger {
        let event = match self.rng.below(4) {
            0 => NodeEvent::Leader,
            1 => *self.rng.pick(&[NodeEvent::Committed, NodeEvent::Persisted]),
            _ => return Trigger::At { ms },
        };
        Trigger::Event {
            node: None,
            event,
            nth: match event {
                NodeEvent::Leader => 1,
                _ => log_uniform(&mut self.rng, 1, 20),
            },
            from_ms: ms,
        }
    }

    /// Draws the way in which a leader is lost. Mostly it is cut off and continues to run.
    fn leader_loss(&mut self) -> FaultKind {
        let who = match self.rng.chance(0.5) && self.has_minorities() {
            true => FaultTarget::LeaderAnd(1),
            false => FaultTarget::Leader,
        };
        match self.rng.below(8) {
            0 => FaultKind::Crash { who },
            1 => FaultKind::PowerLoss { who },
            2 => FaultKind::Pause { who, slice_ms: 0 },
            3 => FaultKind::Partition {
                cut: Cut::Mute { side: who },
            },
            4 => FaultKind::Partition {
                cut: Cut::Deaf { side: who },
            },
            _ => FaultKind::Partition {
                cut: Cut::Split { side: who },
            },
        }
    }

    /// Generates a slow clock, with which a leader that is cut off leads for longer.
    fn slow_clock(&mut self, when: Trigger, length: u64) -> Fault {
        Fault {
            when,
            what: FaultKind::Clock {
                who: FaultTarget::Leader,
                offset_ms: 0,
                drift_ppm: self.rng.between(100_000, 1_000_000) as i64,
                leap_ms: 0,
            },
            until: Until::After { ms: length },
            shard: 0,
            salt: None,
        }
    }

    /// Generates a restart of another node at the same moment: it may forget a promise.
    fn other_crash(&mut self, when: Trigger) -> Fault {
        let nodes = self.nodes;
        let who = FaultTarget::Nodes(vec![NodeId(self.rng.between(1, nodes))]);
        Fault {
            when,
            what: FaultKind::Crash { who },
            until: Until::After {
                ms: self.rng.between(2, 60),
            },
            shard: 0,
            salt: None,
        }
    }

    /// Generates a membership change at the election of a new leader, which may not know of a change that its
    /// predecessor has started.
    fn member_change(&mut self, from_ms: u64) -> Fault {
        self.change_members(Trigger::Event {
            node: None,
            event: NodeEvent::Leader,
            nth: 1,
            from_ms,
        })
    }

    fn change_members(&mut self, when: Trigger) -> Fault {
        let who = FaultTarget::Nodes(vec![NodeId(self.rng.between(1, self.nodes))]);
        let what = match self.rng.chance(0.5) {
            true => FaultKind::Grow,
            false => FaultKind::Shrink { who },
        };
        Fault {
            when,
            what,
            until: Until::Healed,
            shard: 0,
            salt: None,
        }
    }

    /// Generates a burst of clients.
    fn client_burst(&mut self, ms: u64) -> Fault {
        Fault {
            when: Trigger::At { ms },
            what: FaultKind::Burst {
                clients: log_uniform(&mut self.rng, 1, 16),
                operations: self.rng.between(2, 10),
            },
            until: Until::Healed,
            shard: 0,
            salt: None,
        }
    }
}

/// Returns the moment when the first node has a membership change on its disk. That is mostly the leader.
fn logged_change(from_ms: u64) -> Trigger {
    Trigger::Event {
        node: None,
        event: NodeEvent::MembershipPersisted,
        nth: 1,
        from_ms,
    }
}

/// Generates a return to the former leader, which may still have messages and promises of its own term on their way.
fn former_leader(ms: u64) -> Fault {
    Fault {
        when: Trigger::At { ms },
        what: FaultKind::Lead {
            who: FaultTarget::FormerLeader,
        },
        until: Until::Healed,
        shard: 0,
        salt: None,
    }
}

/// Generates a cut between the leader and one follower, before the others lose the leader.
fn early_cut(ms: u64, length: u64) -> Fault {
    let side = FaultTarget::Leader;
    Fault {
        when: Trigger::At {
            ms: ms.saturating_sub(length / 2),
        },
        what: FaultKind::Partition {
            cut: Cut::Single { side },
        },
        until: Until::After { ms: length },
        shard: 0,
        salt: None,
    }
}

/// Generates a leader that resigns, and hears nothing from the first vote for its successor on.
fn unheard_handover(ms: u64, length_ms: u64) -> [Fault; 2] {
    let voted = Trigger::Event {
        node: None,
        event: NodeEvent::VoteSent,
        nth: 1,
        from_ms: ms,
    };
    let cut = Cut::Deaf {
        side: FaultTarget::Leader,
    };
    let until = Until::After { ms: length_ms };
    [
        Fault::new(
            Trigger::At { ms },
            FaultKind::Resign {
                who: FaultTarget::Leader,
            },
            until,
        ),
        Fault::new(voted, FaultKind::Partition { cut }, until),
    ]
}
