//! The triggers, targets and durations of generated faults.

use sisyphus::{config::Limits, rng::Rng, types::NodeId};

use super::{FaultClass, Feature};
use crate::{
    draw::log_uniform,
    plan::{Condition, Fault, FaultKind, FaultTarget, NodeEvent, Trigger, Until},
};

/// Generates the faults of one class.
pub(super) struct FaultGenerator {
    pub rng: Rng,
    pub nodes: u64,
    pub safety_ms: u64,
    /// The target of most faults of the run, if it has a preferred one.
    pub victim: Option<FaultTarget>,
    /// The only slot that loses data; `None` if any may.
    pub scapegoat: Option<NodeId>,
    /// The initial limits of the servers.
    pub limits: Limits,
}

/// The classes that may accompany another one.
const COMPANIONS: [FaultClass; 7] = [
    FaultClass::Pause,
    FaultClass::Split,
    FaultClass::OneWay,
    FaultClass::Links,
    FaultClass::Disks,
    FaultClass::Clock,
    FaultClass::Stuck,
];

/// Draws the preferred target of a run. Half of all runs have one: in practice clock, disk and network of a
/// machine often fail together. A leader is preferred because its failure has the largest effect.
pub(super) fn victim(rng: &mut Rng, nodes: u64) -> Option<FaultTarget> {
    match rng.below(4) {
        0 => Some(FaultTarget::Leader),
        1 => Some(FaultTarget::Nodes(vec![NodeId(rng.between(1, nodes))])),
        _ => None,
    }
}

impl FaultGenerator {
    /// Generates a fault of this class at a random time. In one case of four another one accompanies it, which
    /// strikes the same nodes for the same time.
    pub fn faults(&mut self, kind: FaultClass) -> Vec<Fault> {
        let ms = self.rng.below(self.safety_ms);
        let when = self.when(kind, ms);
        let until = self.until(kind);
        self.strike(kind, when, until)
    }

    /// Like [`Self::faults`], but with this time, unless the fault waits for an event, and this duration, both
    /// in milliseconds.
    pub fn spell(&mut self, kind: FaultClass, ms: u64, length: u64) -> Vec<Fault> {
        let when = self.when(kind, ms);
        self.strike(kind, when, Until::After { ms: length })
    }

    fn strike(&mut self, kind: FaultClass, when: Trigger, until: Until) -> Vec<Fault> {
        let who = self.who(kind, !matches!(when, Trigger::At { .. }));
        let mut kinds = vec![kind];
        if self.rng.chance(0.25) {
            kinds.push(*self.rng.pick(&COMPANIONS));
        }
        kinds.dedup();
        let fault = |kind| Fault {
            when: when.clone(),
            what: self.what(kind, who.clone()),
            until,
            shard: 0,
            salt: None,
        };
        let mut faults: Vec<Fault> = kinds.into_iter().map(fault).collect();
        match kind {
            FaultClass::Failing => faults.extend(self.power_loss_after(&when, &who)),
            FaultClass::Wipe => faults.extend(self.outage_around(&faults[0])),
            FaultClass::Rot | FaultClass::Lost | FaultClass::Misdirected => {
                faults.extend(self.restart_after(&when, &who));
            }
            _ => {}
        }
        let ends_processes = [
            FaultClass::Failing,
            FaultClass::WriteErrors,
            FaultClass::ReadErrors,
        ];
        if ends_processes.contains(&kind) {
            faults.extend(self.start_within(&when, &who));
        }
        faults
    }

    /// Generates a crash of all other nodes around an emptied disk. The node that returns asks them for its
    /// identity, and gets no reply for a while.
    fn outage_around(&mut self, wipe: &Fault) -> Option<Fault> {
        let FaultKind::Wipe {
            who: FaultTarget::Nodes(lost),
            ..
        } = &wipe.what
        else {
            return None;
        };
        let (&Trigger::At { ms }, &Until::After { ms: down_ms }) = (&wipe.when, &wipe.until) else {
            return None;
        };
        let others = (1..=self.nodes).map(NodeId);
        let others: Vec<NodeId> = others.filter(|node| !lost.contains(node)).collect();
        let longer_ms = log_uniform(&mut self.rng, 400, 2_000);
        let is_drawn = self.rng.chance(0.6) && !others.is_empty();
        is_drawn.then(|| Fault {
            // The others must run at first: the node returns by itself only if they know its id.
            when: Trigger::At { ms: ms + 1 },
            what: FaultKind::Crash {
                who: FaultTarget::Nodes(others),
            },
            until: Until::After {
                ms: down_ms + longer_ms,
            },
            shard: 0,
            salt: None,
        })
    }

    /// Generates a power loss shortly after a failed sync: only then the data is missing that the page cache
    /// has dropped.
    fn power_loss_after(&mut self, when: &Trigger, who: &FaultTarget) -> Option<Fault> {
        let &Trigger::At { ms } = when else {
            return None;
        };
        let rng = &mut self.rng;
        let later_ms = log_uniform(rng, 2, 1_000);
        let at_sync = Trigger::Event {
            node: None,
            event: NodeEvent::Synced,
            nth: log_uniform(rng, 1, 100),
            from_ms: ms,
        };
        let at_time = Trigger::At { ms: ms + later_ms };
        let (is_drawn, waits) = (rng.chance(0.7), rng.chance(0.5));
        is_drawn.then(|| Fault {
            when: if waits { at_sync } else { at_time },
            what: FaultKind::PowerLoss { who: who.clone() },
            until: Until::After { ms: later_ms },
            shard: 0,
            salt: None,
        })
    }

    /// Generates a restart at the damage of a disk: a node reads its log only when it starts.
    fn restart_after(&mut self, when: &Trigger, who: &FaultTarget) -> Option<Fault> {
        let (later_ms, down_ms) = (self.rng.between(0, 20), self.rng.between(2, 60));
        let is_drawn = self.rng.chance(0.6) && Feature::Rereads.is_enabled();
        let when = match when {
            Trigger::At { ms } => Trigger::At { ms: ms + later_ms },
            // The same event triggers both, in the order of the plan.
            _ => when.clone(),
        };
        is_drawn.then(|| Fault {
            when,
            what: FaultKind::Crash { who: who.clone() },
            until: Until::After { ms: down_ms },
            shard: 0,
            salt: None,
        })
    }

    /// Generates a crash before a disk starts to fail, and a restart while it fails.
    fn start_within(&mut self, when: &Trigger, who: &FaultTarget) -> Option<Fault> {
        let (before_ms, down_ms) = (self.rng.between(1, 20), self.rng.between(1, 20));
        let is_drawn = self.rng.chance(0.3) && Feature::FailingStarts.is_enabled();
        let &Trigger::At { ms } = when else {
            return None;
        };
        is_drawn.then(|| Fault {
            when: Trigger::At {
                ms: ms.saturating_sub(before_ms),
            },
            what: FaultKind::Crash { who: who.clone() },
            until: Until::After {
                ms: before_ms + down_ms,
            },
            shard: 0,
            salt: None,
        })
    }

    /// Draws a trigger: this time, in milliseconds, or an event or condition.
    fn when(&mut self, kind: FaultClass, ms: u64) -> Trigger {
        let on_event = match kind {
            FaultClass::Crash | FaultClass::PowerLoss | FaultClass::Blackout => {
                self.rng.chance(0.5)
            }
            FaultClass::Links
            | FaultClass::Disks
            | FaultClass::Clock
            | FaultClass::Failing
            | FaultClass::WriteErrors
            | FaultClass::ReadErrors
            | FaultClass::Corrupt
            | FaultClass::Burst => false,
            _ => self.rng.chance(0.25),
        };
        match on_event {
            true if self.rng.chance(0.2) => self.state(ms),
            true => self.event(),
            false => Trigger::At { ms },
        }
    }

    /// Draws a condition that counts from about this time on, in milliseconds.
    fn state(&mut self, ms: u64) -> Trigger {
        let rng = &mut self.rng;
        let condition = match rng.below(4) {
            0 => Condition::Lagging {
                entries: log_uniform(rng, 1, 50),
            },
            1 => Condition::Snapshot,
            2 => Condition::TwoLeaders,
            _ => Condition::Membership,
        };
        let from_ms = ms / 2;
        Trigger::State { condition, from_ms }
    }

    fn event(&mut self) -> Trigger {
        let event = *self.rng.pick(&NodeEvent::ALL);
        let often = match event {
            NodeEvent::Leader | NodeEvent::SnapshotInstalled | NodeEvent::MembershipPersisted => 3,
            NodeEvent::VoteSent
            | NodeEvent::Renamed
            | NodeEvent::DirSynced
            | NodeEvent::ChunkSent
            | NodeEvent::SegmentMade
            | NodeEvent::SegmentRemoved
            | NodeEvent::TableMade
            | NodeEvent::TableSynced
            | NodeEvent::ManifestWrote
            | NodeEvent::ManifestSynced
            | NodeEvent::ManifestRenamed
            | NodeEvent::TableRemoved => 20,
            _ => 200,
        };
        Trigger::Event {
            node: self.rng.chance(0.5).then(|| self.node()),
            event,
            nth: log_uniform(&mut self.rng, 1, often),
            from_ms: 0,
        }
    }

    fn who(&mut self, kind: FaultClass, on_event: bool) -> FaultTarget {
        if let Some(slot) = self.scapegoat.filter(|_| kind.destroys_data()) {
            return FaultTarget::Nodes(vec![slot]);
        }
        match kind {
            FaultClass::Links if self.rng.chance(0.33) => self.one(on_event),
            FaultClass::Blackout
            | FaultClass::Links
            | FaultClass::Corrupt
            | FaultClass::Relocate
            | FaultClass::Forgery
                if self.rng.chance(0.5) =>
            {
                FaultTarget::All
            }
            FaultClass::Reconfigure => FaultTarget::All,
            FaultClass::Blackout
            | FaultClass::Links
            | FaultClass::Corrupt
            | FaultClass::Relocate
            | FaultClass::Forgery => self.some(),
            // The next leader is independent of the trigger.
            FaultClass::Lead if self.rng.chance(0.4) && Feature::FormerLeaders.is_enabled() => {
                FaultTarget::FormerLeader
            }
            FaultClass::Lead => FaultTarget::Nodes(vec![self.node()]),
            FaultClass::Split | FaultClass::OneWay | FaultClass::Pause
                if self.rng.chance(0.3) && self.has_minorities() =>
            {
                FaultTarget::LeaderAnd(1)
            }
            FaultClass::Split | FaultClass::OneWay if self.rng.chance(0.5) => self.some(),
            _ => self.one(on_event),
        }
    }

    /// Draws one node: mostly the preferred target, the node of the trigger, or the leader.
    fn one(&mut self, on_event: bool) -> FaultTarget {
        if let Some(victim) = &self.victim
            && self.rng.chance(0.75)
        {
            return victim.clone();
        }
        match self.rng.below(6) {
            0..3 if on_event => FaultTarget::Struck,
            0..3 => FaultTarget::Leader,
            _ => FaultTarget::Nodes(vec![self.node()]),
        }
    }

    /// Returns whether a leader and a follower are less than a majority. Their side of a partition is dangerous: it has a
    /// leader, a follower that supports it, and clients.
    pub(super) fn has_minorities(&self) -> bool {
        self.nodes > 3 && Feature::Minorities.is_enabled()
    }

    /// Draws a set of nodes: each with p = 1/2.
    fn some(&mut self) -> FaultTarget {
        let (rng, nodes) = (&mut self.rng, 1..=self.nodes);
        FaultTarget::Nodes(nodes.map(NodeId).filter(|_| rng.chance(0.5)).collect())
    }

    fn node(&mut self) -> NodeId {
        NodeId(self.rng.between(1, self.nodes))
    }

    /// Draws an end: after a moment, after about an election, or after a large part of the run, each with p =
    /// 1/3. A fault that ends before the election timeout exposes other bugs than one that outlasts a leader.
    /// Wrong clocks mostly stay wrong.
    fn until(&mut self, kind: FaultClass) -> Until {
        let rng = &mut self.rng;
        let for_good = if kind == FaultClass::Clock { 0.5 } else { 0.1 };
        if rng.chance(for_good) {
            return Until::Healed;
        }
        let ms = match rng.below(3) {
            0 => rng.between(2, 50),
            1 => rng.between(50, 400),
            _ => rng.between(400, 2_000),
        };
        Until::After { ms }
    }
}
