//! The generation of faults of one node's data and identity, which the others must outlast even while one of them lags.
//!
//! Each is an *episode*: the *lagger* is away while the *victim* and the *holder* commit, and the fault strikes when it returns.

use std::{iter::once, ops::Range};

use sisyphus::{config::Limits, node::ROLL_CALL_MS, rng::Rng, types::NodeId};

use super::{Feature, disasters::keep_whole_logs};
use crate::{
    draw::log_uniform,
    plan::{Corruption, Cut, Deployment, FaultKind, FaultTarget, NodeEvent, Plan, Trigger, Until},
};

/// The share of runs with each kind of episode, among those that can have it.
const EPISODE: f64 = 0.04;

/// The share of single nodes whose clusters grow before they lose their data.
const GROWN: f64 = 0.3;

/// The share of those that are cut off when they return to an earlier copy.
const APART: f64 = 0.5;

/// The share of rollbacks after which all nodes with the lost entries are down.
const WITHOUT_HOLDERS: f64 = 0.6;

/// The share of those whose lost history is so long that it has more entries than the other one when they meet.
const LONG_HISTORY: f64 = 0.7;

/// The share of those whose lost history removes a lagger, which is a member of the other one.
const LOST_REMOVAL: f64 = 0.3;

/// The clients of a burst; the operations of each that make such a history long; and those of each when the histories meet.
const BURST_CLIENTS: u64 = 12;
const LOST_OPERATIONS: u64 = 60;
const LAST_OPERATIONS: u64 = 8;

/// The share of episodes whose holder returns only after the victim.
const LATE_HOLDER: f64 = 0.25;

/// The share of rollbacks to a copy that was made file by file, and of those to a copy from the first moments of the cluster.
const BY_FILE: f64 = 0.4;
const AT_BIRTH: f64 = 0.2;

/// The kinds of damage to the contents of a file.
const CORRUPTIONS: [Corruption; 5] = [
    Corruption::Flip,
    Corruption::Garbage,
    Corruption::Unreadable,
    Corruption::Lost,
    Corruption::Misdirected,
];

/// The kinds of damage that shorten or remove a file.
const FILE_LOSSES: [Corruption; 2] = [Corruption::Removed, Corruption::Truncated];

/// Adds an episode to a plan.
struct EpisodeGenerator<'a> {
    plan: &'a mut Plan,
    rng: Rng,
    victim: NodeId,
    /// The beginning and the end of the episode, in milliseconds.
    from_ms: u64,
    to_ms: u64,
}

/// Adds at most one episode to a share of the plans that have faults.
pub(super) fn add_faults(plan: &mut Plan, scapegoat: Option<NodeId>, mut rng: Rng) {
    let features = [
        Feature::NeededDamage,
        Feature::LostFiles,
        Feature::Rollbacks,
        // Twice, because they have the most variants.
        Feature::Rollbacks,
        Feature::Clones,
        Feature::ForeignClusters,
        Feature::WrongValues,
    ];
    if plan.faults.is_empty() {
        return;
    }
    if plan.nodes == 1 && rng.fork("first node").chance(GROWN) {
        return lose_first_node(plan, &mut rng);
    }
    let feature = *rng.pick(&features);
    let has_room = match feature {
        Feature::ForeignClusters => true,
        // Others than the final check would read the value, which a node may serve until it has verified its data.
        Feature::WrongValues => {
            (plan.nodes >= 3 || scapegoat.is_none())
                && plan.backups.is_none()
                && plan.api.roles.is_empty()
        }
        _ => plan.nodes >= 3,
    };
    let has_room = has_room && plan.deployment == Deployment::Listed;
    if !rng.chance(EPISODE * features.len() as f64) || !has_room || !feature.is_enabled() {
        return;
    }
    // Among many faults the cluster seldom commits, and another one has often impaired a node before.
    let share = *rng.pick(&[0.0, 0.2, 1.0]);
    plan.faults.retain(|_| rng.chance(share));
    let from_ms = rng.between(1_000, plan.safety_ms / 2);
    let mut generator = EpisodeGenerator {
        victim: scapegoat.unwrap_or(NodeId(rng.between(1, plan.nodes))),
        from_ms,
        to_ms: from_ms + log_uniform(&mut rng, 100, 1_200),
        plan,
        rng,
    };
    generator.episode(feature);
}

/// Has a single node gain two peers, and then lose its disk, or return to a copy from when it was alone. Or it stays the only voter,
/// and returns to an earlier copy.
fn lose_first_node(plan: &mut Plan, rng: &mut Rng) {
    if plan.deployment != Deployment::Listed || !Feature::FirstNodes.is_enabled() {
        return;
    }
    let share = *rng.pick(&[0.0, 0.2]);
    plan.faults.retain(|_| rng.chance(share));
    let who = FaultTarget::Nodes(vec![NodeId(1)]);
    let copied_ms = log_uniform(rng, 20, ROLL_CALL_MS + 400);
    let is_wiped = rng.chance(0.4);
    let growth = match is_wiped || rng.chance(0.6) {
        true => vec![FaultKind::Grow, FaultKind::Grow],
        false => vec![FaultKind::Learner],
    };
    let mut ms = ROLL_CALL_MS;
    for what in growth {
        ms += rng.between(400, 900);
        plan.add_fault(Trigger::At { ms }, what, Until::After { ms: 1 });
    }
    ms += rng.between(400, 900);
    let (what, from_ms, length_ms) = match is_wiped {
        true => (
            FaultKind::Wipe {
                who,
                directory: String::new(),
            },
            ms,
            log_uniform(rng, 1, 400),
        ),
        false => (
            FaultKind::Rollback { who, file_ms: None },
            copied_ms,
            ms - copied_ms,
        ),
    };
    plan.add_fault(
        Trigger::At { ms: from_ms },
        what,
        Until::After { ms: length_ms },
    );
    // It then leads alone for a while.
    if !is_wiped && rng.chance(APART) {
        let cut = Cut::Split {
            side: FaultTarget::Nodes(vec![NodeId(1)]),
        };
        let until = Until::After {
            ms: 3 * ROLL_CALL_MS / 2,
        };
        plan.add_fault(
            Trigger::At { ms: ms - 1 },
            FaultKind::Partition { cut },
            until,
        );
    }
    plan.safety_ms = plan.safety_ms.max(ms + 2 * ROLL_CALL_MS);
}

impl EpisodeGenerator<'_> {
    fn episode(&mut self, feature: Feature) {
        let who = self.after_victim(0);
        match feature {
            Feature::NeededDamage => self.damage(&CORRUPTIONS),
            Feature::LostFiles => self.damage(&FILE_LOSSES),
            Feature::Rollbacks => self.rollback(),
            Feature::Clones => self.add(self.from_ms, self.to_ms, FaultKind::Clone { who }),
            Feature::WrongValues => self.wrong_value(),
            _ => self.add(self.from_ms, self.to_ms, FaultKind::ForeignCluster { who }),
        }
    }

    fn add(&mut self, from_ms: u64, to_ms: u64, what: FaultKind) {
        let until = Until::After {
            ms: to_ms - from_ms,
        };
        self.plan
            .add_fault(Trigger::At { ms: from_ms }, what, until);
    }

    /// Returns the node that follows the victim by so many places.
    fn after_victim(&self, places: u64) -> FaultTarget {
        self.places(once(places))
    }

    /// Returns the nodes that follow the victim by these numbers of places.
    fn places(&self, places: impl Iterator<Item = u64>) -> FaultTarget {
        let node = |place| NodeId((self.victim.0 - 1 + place) % self.plan.nodes + 1);
        FaultTarget::Nodes(places.map(node).collect())
    }

    /// Returns the places of the largest minority: the nodes that follow the holder.
    fn laggers(&self) -> Range<u64> {
        2..2 + (self.plan.nodes - 1) / 2
    }

    /// Keeps those away during the episode.
    fn lag(&mut self) {
        let who = self.places(self.laggers());
        let what = match self.rng.chance(0.7) {
            true => FaultKind::Crash { who },
            false => FaultKind::Partition {
                cut: Cut::Split { side: who },
            },
        };
        self.add(self.from_ms, self.to_ms + 1, what);
    }

    /// Crashes holders just before the end of the episode, so that an election follows. They stay down for more than
    /// `down_ms`. Returns the time of their return.
    fn depose(&mut self, who: FaultTarget, down_ms: u64) -> u64 {
        let back_ms = self.to_ms + down_ms + log_uniform(&mut self.rng, 200, 1_200);
        self.add(self.to_ms - 1, back_ms, FaultKind::Crash { who });
        back_ms
    }

    /// Crashes the holder, mostly for so short a time that its copy is there when the victim needs it.
    fn depose_briefly(&mut self) {
        let who = self.after_victim(1);
        if self.rng.chance(LATE_HOLDER) {
            self.depose(who, 0);
        } else {
            self.add(self.to_ms - 1, self.to_ms + 1, FaultKind::Crash { who });
        }
    }

    fn damage(&mut self, kinds: &[Corruption]) {
        let what = FaultKind::NeededDamage {
            who: self.after_victim(0),
            how: *self.rng.pick(kinds),
            prefix: (*self.rng.pick(&["log/", "log/", "shard-", ""])).to_owned(),
        };
        self.add(self.from_ms, self.to_ms, what);
        self.lag();
        self.depose_briefly();
    }

    /// Adds a rollback. Sometimes the victim and the laggers then go on without the holders, perhaps in their term. With an odd number
    /// of nodes they are a majority, which exceeds the budget.
    fn rollback(&mut self) {
        let lacks_holders = self.rng.chance(WITHOUT_HOLDERS)
            && Feature::ReusedTerms.is_enabled()
            && self.plan.backups.is_none()
            && !self.plan.has_redis();
        // Each crash of all nodes is followed by an election without some of them.
        let wait_ms = if lacks_holders { ROLL_CALL_MS } else { 0 };
        self.to_ms += wait_ms;
        if lacks_holders && self.rng.chance(LONG_HISTORY) {
            self.to_ms += self.rng.between(800, 1_600);
            let ms = self.to_ms - 600;
            self.burst(Trigger::At { ms }, LOST_OPERATIONS);
            // A snapshot would replace it before anybody reads it.
            keep_whole_logs(self.plan);
        }
        let who = self.after_victim(0);
        let file_ms = self
            .rng
            .chance(BY_FILE)
            .then(|| log_uniform(&mut self.rng, 1, 20));
        let copied_ms = match self.rng.chance(AT_BIRTH) {
            true => log_uniform(&mut self.rng, 5, 500),
            false => self.from_ms,
        };
        self.add(copied_ms, self.to_ms, FaultKind::Rollback { who, file_ms });
        self.lag();
        if !lacks_holders {
            self.depose_briefly();
        } else {
            let holders = once(1).chain(self.laggers().end..self.plan.nodes);
            let back_ms = self.depose(self.places(holders), wait_ms * 3 / 2);
            self.plan.beyond |= self.plan.nodes % 2 == 1;
            self.plan.safety_ms = self.plan.safety_ms.max(back_ms + wait_ms);
            let election = Trigger::Event {
                node: None,
                event: NodeEvent::Leader,
                nth: 1,
                from_ms: back_ms,
            };
            self.burst(election, LAST_OPERATIONS);
            if self.rng.chance(LOST_REMOVAL) {
                let who = self.after_victim(self.laggers().start);
                self.add(self.from_ms + 10, self.to_ms, FaultKind::Shrink { who });
            }
            for ms in [self.from_ms + 1, back_ms - 1] {
                let who = FaultTarget::All;
                self.add(ms, ms + 5, FaultKind::Crash { who });
            }
        }
    }

    /// Adds clients that run so many operations each.
    fn burst(&mut self, when: Trigger, operations: u64) {
        let what = FaultKind::Burst {
            clients: BURST_CLIENTS,
            operations,
        };
        self.plan.add_fault(when, what, Until::Healed);
    }

    /// Adds a wrong value, whose node may lead when a lagger needs a snapshot.
    fn wrong_value(&mut self) {
        self.to_ms = self.rng.between(self.to_ms, self.plan.safety_ms);
        let who = self.after_victim(0);
        self.add(self.from_ms + 1, self.to_ms, FaultKind::WrongValue { who });
        self.lag();
        let who = self.after_victim(0);
        self.add(self.to_ms - 50, self.to_ms, FaultKind::Lead { who });
        // The lagger then needs a snapshot, and is needed for a quorum.
        if self.rng.chance(0.5) {
            let small = Limits::test_min();
            self.plan.limits.log_entries_kept = small.log_entries_kept;
            self.plan.limits.log_bytes_kept = small.log_bytes_kept;
            let back_ms = self.depose(self.after_victim(1), ROLL_CALL_MS);
            self.plan.safety_ms = self.plan.safety_ms.max(back_ms);
        }
    }
}
