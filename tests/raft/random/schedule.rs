//! A schedule that is drawn from its seed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus_base::rng::Rng;
use sisyphus_base::types::NodeId;
use sisyphus_raft::{Aim, Membership, MembershipChange, PRIORITY_MAX, Raft, RoleName};

use super::faults::Faults;
use crate::cluster::{Cluster, Packet, TICK_US};
use crate::oracle::Tally;

/// The number of phases with faults, and the largest number of rounds in one.
const PHASES: usize = 12;
const ROUNDS_MAX: u64 = 20;
/// The number of rounds without faults in which a cluster must recover.
const HEALED_ROUNDS: usize = 300;
/// The number of rounds after that without any change. A replica of the lowest priority waits less.
const STABLE_ROUNDS: usize = 12;
/// The probability that a message of a slow kind stays another round.
const SLOWNESS: f64 = 0.85;
/// The capacity of the network. Beyond it the oldest messages are lost.
const NETWORK_MAX: usize = 200;

/// The number of voters to choose from. Five show what three cannot; one and two are edge cases.
const VOTERS: [u64; 20] = [3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 4, 2, 2, 1];

/// The clock drift that replicas assume in half of the schedules: a tenth, in millionths.
const DRIFT_PPM: u32 = 100_000;

/// The drift of clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clocks {
    /// Within the bound that replicas assume.
    Bounded,
    /// Up to five times too fast or twenty times too slow. Every leader uses leases.
    Unbounded,
}

/// Runs the schedule of `seed`, and prints its steps if `verbose`.
pub fn run(seed: u64, clocks: Clocks, verbose: bool) -> Tally {
    let mut run = Run::new(seed, clocks, verbose);
    (0..PHASES).for_each(|_| run.phase());
    run.recover();
    run.cluster.oracle.tally
}

/// A cluster under a schedule.
struct Run {
    cluster: Cluster,
    rng: Rng,
    faults: Faults,
    commands: u64,
    /// The membership changes in this schedule.
    changing: bool,
    clocks: Clocks,
}

impl Run {
    fn new(seed: u64, clocks: Clocks, verbose: bool) -> Self {
        let mut rng = Rng::new(seed).fork("schedule");
        let voters = *rng.pick(&VOTERS);
        let (append_bytes_max, inflight_max) = (rng.below(200), rng.between(1, 4));
        let uncommitted_bytes_max = rng.between(100, 1000);
        let inflight_bytes_max = rng.between(1, 400);
        // Half of the schedules have a fixed membership.
        let spare = rng.below(2) * rng.between(1, 3);
        let low_priority = rng.chance(0.2);
        let mut priorities = rng.fork("priority");
        let leases = clocks == Clocks::Unbounded || rng.fork("leases").chance(0.5);
        let mut cluster = Cluster::new(voters, spare, seed, |config| {
            config.append_bytes_max = append_bytes_max as usize;
            config.inflight_max = inflight_max as usize;
            config.inflight_bytes_max = inflight_bytes_max as usize;
            config.uncommitted_bytes_max = uncommitted_bytes_max as usize;
            if leases {
                config.lease_drift_ppm = Some(DRIFT_PPM);
                config.promise_us = u64::from(config.election_ticks - 1) * TICK_US;
            }
            if low_priority {
                config.priority = priorities.between(0, u64::from(PRIORITY_MAX)) as u8;
            }
        });
        cluster.has_roll_calls = rng.fork("roll calls").chance(0.5);
        cluster.verbose = verbose.then(BTreeMap::new);
        cluster.oracle.clocks_unbounded = clocks == Clocks::Unbounded;
        cluster.ids().into_iter().for_each(|id| cluster.start(id));
        Run {
            faults: Faults::draw(&mut rng, &[]),
            cluster,
            rng,
            commands: 0,
            changing: spare > 0,
            clocks,
        }
    }

    fn phase(&mut self) {
        let ids = self.cluster.ids();
        self.faults = Faults::draw(&mut self.rng, &ids);
        self.cluster.sides.clear();
        match self.rng.below(6) {
            0 => self.split(&ids),
            1 => self.cut_off_a_leader(),
            2 => self.crash_a_leader(),
            _ => {}
        }
        self.set_clocks(&ids);
        for id in &ids {
            if self.draws_damage(*id) {
                let count = self.rng.below(5) as usize;
                self.cluster.damage(*id, count);
            } else if self.rng.chance(0.08) {
                self.crash(*id);
            } else if self.rng.chance(0.7) {
                self.cluster.start(*id);
            }
        }
        for _ in 0..self.rng.between(1, ROUNDS_MAX) {
            self.round(&ids);
        }
        self.cluster.observe_all();
    }

    /// Changes the drift of some clocks.
    fn set_clocks(&mut self, ids: &[NodeId]) {
        let now_us = self.cluster.now_us;
        let bound = i64::from(DRIFT_PPM);
        let paces = match self.clocks {
            Clocks::Bounded => [-bound, -bound / 3, 0, bound / 2, bound],
            Clocks::Unbounded => [-950_000, 0, 1_000_000, 4_000_000, 4_000_000],
        };
        for id in ids {
            if self.rng.chance(0.5) {
                let pace = *self.rng.pick(&paces);
                let replica = self.cluster.replicas.get_mut(id);
                replica.expect("a replica").clock.pace(now_us, pace);
            }
        }
    }

    /// Returns whether a disk loses entries now. Without roll calls only one may at a time, since an incomplete majority
    /// would never elect a leader. With them, all but the first may. The membership must be fixed.
    fn draws_damage(&mut self, id: NodeId) -> bool {
        let replicas = &self.cluster.replicas;
        let whole = replicas.values().all(|replica| !replica.image.damaged);
        let probability = match self.cluster.has_roll_calls {
            true if id != NodeId(1) => 0.05,
            false if whole && replicas.len() >= 3 => 0.02,
            _ => 0.0,
        };
        self.rng.chance(probability) && !self.changing
    }

    fn split(&mut self, ids: &[NodeId]) {
        for id in ids {
            self.cluster.sides.insert(*id, self.rng.below(2) as u8);
        }
    }

    /// Partitions a leader, which then does not know that it is deposed. This fault finds the most errors.
    fn cut_off_a_leader(&mut self) {
        if let Some(leader) = self.draw_leader() {
            self.cluster.sides.insert(leader, 1);
            if self.rng.chance(0.5) {
                // Clients of both leaders detect stale reads and lost writes.
                self.faults.recover_network();
            }
            if self.rng.chance(0.5) {
                self.faults.suspended = BTreeSet::from([leader]);
            }
        }
    }

    /// Crashes a leader. Its messages are still in flight, and some of its entries are on too few disks.
    fn crash_a_leader(&mut self) {
        if let Some(leader) = self.draw_leader() {
            self.crash(leader);
        }
    }

    fn draw_leader(&mut self) -> Option<NodeId> {
        let leaders = self.cluster.leaders();
        (!leaders.is_empty()).then(|| *self.rng.pick(&leaders))
    }

    fn crash(&mut self, id: NodeId) {
        let written = self.rng.chance(0.5).then(|| self.rng.below(4) as usize);
        self.cluster.crash(id, written);
    }

    fn round(&mut self, ids: &[NodeId]) {
        for id in ids {
            // Time passes between the steps of two replicas.
            let step_us = self.faults.round_us / ids.len() as u64;
            self.cluster.now_us += self.rng.between(0, step_us);
            if !self.faults.suspended.contains(id) {
                self.cluster.tick(*id);
            }
            self.clients(*id);
            if self.rng.chance(self.faults.flush) {
                let kept = self.rng.below(6);
                self.cluster.flush(*id, kept);
            }
            self.pump(*id);
            if self.rng.chance(self.faults.persist) {
                self.cluster.persisted(*id);
                self.pump(*id);
            }
        }
        for message in self.arriving() {
            let (_, to) = message.ends();
            self.cluster.deliver(message);
            self.pump(to);
        }
        if self.rng.chance(self.faults.transfer) {
            self.end_transfer();
        }
    }

    fn clients(&mut self, id: NodeId) {
        if self.rng.chance(self.faults.propose) {
            self.commands += 1;
            let data = Bytes::from(format!("command {}", self.commands));
            self.cluster.propose(id, data);
        }
        if self.rng.chance(self.faults.read) {
            self.cluster.read(id);
        }
        if self.changing && self.rng.chance(self.faults.change) {
            let changes = self.draw_changes(id);
            self.cluster.change(id, &changes);
        }
        if self.rng.chance(self.faults.transfer_leadership) {
            let to = self.rng.chance(0.5).then(|| self.draw_id());
            self.cluster.transfer_leadership(id, to);
        }
    }

    fn draw_id(&mut self) -> NodeId {
        let count = self.cluster.replicas.len() as u64;
        NodeId(self.rng.between(1, count))
    }

    /// Draws one or several changes; some of them are invalid.
    fn draw_changes(&mut self, id: NodeId) -> Vec<MembershipChange> {
        let raft = self.cluster.raft(id);
        let membership = raft.map(|raft| raft.membership().clone());
        let membership = membership.unwrap_or_default();
        let count = self.rng.between(1, 3);
        (0..count).map(|_| self.draw_change(&membership)).collect()
    }

    fn draw_change(&mut self, membership: &Membership) -> MembershipChange {
        let id = self.draw_id();
        let choice = self.rng.below(5);
        if membership.voters.contains(&id) {
            return match choice {
                0 => MembershipChange::Demote(id),
                _ => MembershipChange::Remove(id),
            };
        }
        match choice {
            0 => MembershipChange::AddLearner(id, Aim::Replace(self.draw_id())),
            1 => MembershipChange::AddLearner(id, Aim::Stay),
            2 => MembershipChange::AddLearner(id, Aim::Vote),
            3 => MembershipChange::Remove(id),
            _ => MembershipChange::AddVoter(id),
        }
    }

    /// Processes what a replica has ready, if it is not busy.
    fn pump(&mut self, id: NodeId) {
        if self.rng.chance(0.9) {
            let apply_bytes = self.rng.below(200) as usize;
            let tell = self.rng.chance(0.3);
            self.cluster.pump(id, apply_bytes, tell);
        }
    }

    /// Returns the messages that arrive in this round. Others stay or are lost.
    fn arriving(&mut self) -> Vec<Packet> {
        let mut arriving = Vec::new();
        for message in std::mem::take(&mut self.cluster.network) {
            let connected = self.cluster.is_connected(message.ends());
            if (!connected && self.faults.hold) || self.is_late(&message) {
                self.cluster.network.push(message);
            } else if connected && !self.is_lost(&message) {
                if self.rng.chance(self.faults.repeat) {
                    self.cluster.network.push(message.clone());
                }
                arriving.push(message);
            }
        }
        let excess = self.cluster.network.len().saturating_sub(NETWORK_MAX);
        self.cluster.network.drain(..excess);
        if self.rng.chance(0.3) {
            self.rng.shuffle(&mut arriving);
        }
        arriving
    }

    fn is_late(&mut self, message: &Packet) -> bool {
        let slow = self.faults.slow == Some(message.kind());
        self.rng.chance(self.faults.delay) || slow && self.rng.chance(SLOWNESS)
    }

    fn is_lost(&mut self, message: &Packet) -> bool {
        let lose_entries = self.rng.chance(self.faults.lose_entries);
        self.rng.chance(self.faults.lose) || message.has_entries() && lose_entries
    }

    fn end_transfer(&mut self) {
        let count = self.cluster.transfers.len() as u64;
        if count > 0 {
            let at = self.rng.below(count) as usize;
            let transfer = self.cluster.transfers.swap_remove(at);
            let ok = self.rng.chance(0.7);
            self.cluster.end_transfer(transfer, ok);
        }
    }

    /// Runs one round without faults.
    fn healed_round(&mut self) {
        self.cluster.now_us += TICK_US;
        for id in self.cluster.ids() {
            self.cluster.rebuild_if_outvoted(id);
            self.cluster.start(id);
            self.cluster.tick(id);
            self.cluster.pump(id, 1000, false);
            self.cluster.persisted(id);
            self.cluster.pump(id, 1000, false);
        }
        for message in std::mem::take(&mut self.cluster.network) {
            self.cluster.deliver(message);
        }
        for transfer in std::mem::take(&mut self.cluster.transfers) {
            self.cluster.end_transfer(transfer, true);
        }
    }

    /// Returns whether all members have applied all entries, and no membership change is left.
    fn is_settled(&mut self) -> bool {
        let replicas = &self.cluster.replicas;
        let leads = |raft: &&Raft| raft.brief().role == RoleName::Leader;
        let mut leaders = replicas
            .values()
            .filter_map(|r| r.raft.as_ref().filter(leads));
        let (Some(leader), None) = (leaders.next(), leaders.next()) else {
            return false;
        };
        let end = match self.cluster.oracle.may_fork {
            true => leader.commit(),
            false => self.cluster.oracle.committed(),
        };
        let membership = leader.membership();
        let has_all = |id: NodeId| {
            let status = replicas[&id].raft.as_ref().map(Raft::brief);
            status.is_some_and(|s| s.applied == end && s.last == leader.brief().last)
        };
        let wishes = |aim: &Aim| *aim != Aim::Stay;
        !leader.is_transferring_leadership()
            && leader.brief().last.index == end
            && !membership.is_joint()
            && !membership.learners.values().any(wishes)
            && membership.voters.contains(&leader.brief().id)
            && membership.members().into_iter().all(has_all)
    }

    /// Checks liveness: after the faults a command is committed, and every member applies it.
    fn recover(&mut self) {
        self.cluster.say(|| "the faults end".into());
        self.cluster.sides.clear();
        let now_us = self.cluster.now_us;
        for replica in self.cluster.replicas.values_mut() {
            replica.clock.pace(now_us, 0);
        }
        let mut proposed = false;
        for _ in 0..HEALED_ROUNDS {
            self.healed_round();
            if !proposed && self.is_settled() {
                for id in self.cluster.ids() {
                    let taken = self.cluster.propose(id, Bytes::from("final"));
                    proposed |= matches!(taken, Some(Ok(_)));
                }
            } else if proposed && self.is_settled() {
                return self.stay_stable();
            }
        }
        let replicas = self.cluster.replicas.values();
        for raft in replicas.filter_map(|r| r.raft.as_ref()) {
            eprintln!("{:?}", raft.status());
        }
        panic!("the cluster does not recover after the faults");
    }

    /// Checks that no replica deposes a leader that is reachable, not even a removed one.
    fn stay_stable(&mut self) {
        let leaders = self.cluster.leaders();
        (0..STABLE_ROUNDS).for_each(|_| self.healed_round());
        assert_eq!(
            self.cluster.leaders(),
            leaders,
            "the leader is deposed without a fault"
        );
    }
}
