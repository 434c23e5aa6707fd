//! Elections on disks whose writes take longer than the configured election timeout.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::{Message, Raft, ReplicaStatus, RoleName};
use super::{CAPACITY, config, founded, group::Group};
use crate::rng::Rng;
use crate::types::NodeId;

/// The configured election timeout and the heartbeat interval in ticks, as in production.
const ELECTION: u32 = 6;
const HEARTBEAT: u32 = 2;

/// A replica, and the batch that its disk is writing.
struct SlowReplica {
    raft: Raft,
    /// The duration of a sync in ticks.
    sync_ticks: u32,
    /// The number of the open batch, and the remaining ticks.
    writing: Option<(u64, u32)>,
}

/// Replicas with slow disks and immediate delivery.
struct SlowGroup {
    machines: BTreeMap<NodeId, SlowReplica>,
}

impl SlowGroup {
    /// Creates a group of `voters`, of which those with a sync duration are up.
    fn new(seed: u64, voters: u64, syncs: &[u32]) -> Self {
        let machine = |(id, sync_ticks): (u64, &u32)| {
            let mut config = config();
            (config.id, config.election_ticks) = (NodeId(id), ELECTION);
            config.heartbeat_ticks = HEARTBEAT;
            let rng = Rng::new(seed).fork(&id.to_string());
            let machine = SlowReplica {
                raft: Raft::new(config, founded(voters), rng, 0),
                sync_ticks: *sync_ticks,
                writing: None,
            };
            (NodeId(id), machine)
        };
        SlowGroup {
            machines: (1..).zip(syncs).map(machine).collect(),
        }
    }

    fn tick(&mut self) {
        for machine in self.machines.values_mut() {
            machine.raft.tick(0);
            if let Some((ticket, left)) = &mut machine.writing {
                *left -= 1;
                if *left == 0 {
                    let ticket = *ticket;
                    machine.writing = None;
                    machine.raft.persisted(ticket);
                }
            }
        }
        loop {
            let sent: Vec<Message> = self.machines.values_mut().flat_map(advance).collect();
            if sent.is_empty() {
                return;
            }
            for message in sent {
                if let Some(machine) = self.machines.get_mut(&message.to) {
                    machine.raft.step(message, 0);
                }
            }
        }
    }

    /// Returns the leader and its term if all replicas follow it.
    fn leader(&self) -> Option<(NodeId, u64)> {
        let rafts = self.machines.values();
        let statuses: Vec<ReplicaStatus> = rafts.map(|machine| machine.raft.brief()).collect();
        let leader = statuses.iter().find(|s| s.role == RoleName::Leader)?;
        let (id, term) = (leader.id, leader.term);
        let mut others = statuses.iter();
        let agree = others.all(|s| (s.leader, s.term) == (Some(id), term));
        agree.then_some((id, term))
    }
}

/// Starts the next write and returns the messages. A changed term or vote takes a second sync, as in the log
/// store.
fn advance(machine: &mut SlowReplica) -> Vec<Message> {
    let mut capacity = CAPACITY;
    capacity.persist = machine.writing.is_none();
    let ready = machine.raft.ready(capacity, 0);
    if let Some(last) = ready.apply.last() {
        machine.raft.applied(last.at.index);
    }
    if let Some(batch) = ready.persist {
        let syncs = 1 + u32::from(batch.hard_state.is_some());
        machine.writing = Some((batch.ticket, syncs * machine.sync_ticks));
    }
    ready.send
}

/// Returns the ticks until a leader has led for 100 ticks under load.
fn ticks_to_lead(seed: u64, voters: u64, syncs: &[u32]) -> u32 {
    let mut group = SlowGroup::new(seed, voters, syncs);
    let mut led = (None, 0);
    for tick in 0..10_000 {
        group.tick();
        let leader = group.leader();
        led = if leader.is_some() && leader == led.0 {
            (leader, led.1 + 1)
        } else {
            (leader, 0)
        };
        if led.1 == 100 {
            return tick - 100;
        }
        if let Some((id, _)) = leader {
            let raft = &mut group.machines.get_mut(&id).expect("a leader").raft;
            // Refused while too much is in progress.
            let _ = raft.propose(0, Bytes::from("x"));
        }
    }
    panic!("no leader lasts with seed {seed} and syncs of {syncs:?} ticks");
}

#[test]
fn a_leader_is_elected_and_stays_while_all_disks_are_slow() {
    for syncs in [
        // All disks take 130 ms for a sync, with and without the third replica.
        &[5, 5, 5][..],
        &[5, 5],
        &[8, 8, 8],
        &[8, 8],
        // A single fast disk does not know how slow the others are.
        &[1, 8, 8],
        &[1, 12],
        &[16, 16, 16],
    ] {
        let waits: Vec<u32> = (0..20).map(|seed| ticks_to_lead(seed, 3, syncs)).collect();
        let (worst, sum) = (waits.iter().max(), waits.iter().sum::<u32>());
        eprintln!(
            "{syncs:?}: {} ticks on average, {worst:?} at most",
            sum / 20
        );
        let slowest = syncs.iter().max().copied().unwrap_or_default();
        assert!(sum / 20 < 30 * slowest, "{syncs:?}: {waits:?}");
    }
}

#[test]
fn the_timeout_is_the_configured_one_on_fast_disks() {
    let mut group = SlowGroup::new(1, 3, &[1, 1, 1]);
    (0..200).for_each(|_| group.tick());
    let timeouts = group
        .machines
        .values()
        .map(|m| m.raft.brief().election_ticks);
    assert!(timeouts.into_iter().all(|ticks| ticks == ELECTION));
}

#[test]
fn the_only_replica_that_can_be_elected_does_not_wait_for_slow_disks() {
    let mut group = Group::new(2, 0);
    group.elect(1);
    group.propose(1);
    group.settle();
    group.restart(1, 0, false);
    group.restart(2, 1, false);
    let shared = &mut group.raft(1).shared;
    (0..2).for_each(|_| shared.election_timeout.log_written(u32::MAX));
    let ticks = shared.config.election_ticks;
    group.tick(6 * ticks);
    assert_eq!(group.leader(), Some(1));
}

#[test]
fn simultaneous_pre_candidates_split_their_votes_at_most_once() {
    let mut group = SlowGroup::new(0, 2, &[1, 1]);
    for (id, machine) in &mut group.machines {
        let mut config = config();
        (config.id, config.election_ticks) = (*id, ELECTION);
        // Both draw the same timeouts.
        machine.raft = Raft::new(config, founded(2), Rng::new(0), 0);
    }
    (0..100).for_each(|_| group.tick());
    assert_eq!(group.leader(), Some((NodeId(1), 2)));
}
