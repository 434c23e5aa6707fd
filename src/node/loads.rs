//! The loads of all members of a cluster with shards, as one of them knows them: the room on their disks, the sizes of their
//! replicas, and their delays. Each reports its own to all others twice a second.
//!
//! The *delay* of a node is its round trip to the nearer half of its peers, plus the time of a write to its log. The round trip
//! includes the longest *stall* of its process, which most probes would miss. All that can be measured while it leads nothing.
//! A node judges itself *slow* by the delays that the others report, so all agree on the verdict.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use crate::{
    env::rare,
    machine::{MemberHealth, NodeRoom},
    rpc::{NodeLoad, NodeLoadReport},
    types::NodeId,
};

/// The time between two reports, in microseconds.
const REPORT_INTERVAL_US: u64 = 500_000;

/// The age from which on a report or a measurement says nothing, in microseconds.
const OUTDATED_US: u64 = 10_000_000;

/// The number of measurements whose median counts.
const SAMPLES: usize = 5;

/// A node is slow if its delay exceeds this multiple of the usual one by this margin.
const SLOW_FACTOR: u64 = 4;
const SLOW_MARGIN: Duration = Duration::from_millis(50);

/// The number of reports in a row for which that must hold. If all nodes slow down together, the others report that meanwhile.
const SUSPECT_REPORTS: u32 = 4;

/// The number of reports for which it stays slow afterwards.
const SLOW_REPORTS: u32 = 10;

/// The loads.
#[derive(Debug, Default)]
pub(crate) struct MemberLoads {
    /// The last report of each member, including this one.
    members: BTreeMap<NodeId, ReportedLoad>,
    /// The durations of the writes to this node's log.
    writes: RecentTimes,
    /// The longest stall before each report.
    stalls: RecentTimes,
    /// The longest one since the last report, and the time at which the next tick is due, in microseconds.
    stall_us: u64,
    next_tick_us: Option<u64>,
    /// The number of the last reports in which its delay was too long.
    suspect_reports: u32,
    /// The number of reports in which this node is still slow.
    slow_reports: u32,
    next_report_us: u64,
}

#[derive(Debug, Default)]
struct ReportedLoad {
    load: NodeLoad,
    /// The time of the report at its sender, and that of its arrival.
    sent_us: u64,
    arrived_us: u64,
    round_trips: RecentTimes,
}

/// The last measurements of a duration: when each has ended, and how long it took, in microseconds.
#[derive(Debug, Default)]
struct RecentTimes(VecDeque<(u64, u64)>);

impl RecentTimes {
    fn add(&mut self, now_us: u64, took_us: u64) {
        self.0.truncate(SAMPLES - 1);
        self.0.push_front((now_us, took_us));
    }

    /// Returns their median, in which a missing or outdated one counts as 0. So a few outliers say nothing.
    fn median_us(&self, now_us: u64) -> u64 {
        let recent = self.0.iter().filter(|(at_us, _)| is_recent(*at_us, now_us));
        let times = recent.map(|(_, took_us)| *took_us).chain([0; SAMPLES]);
        median(times.take(SAMPLES))
    }
}

fn is_recent(at_us: u64, now_us: u64) -> bool {
    now_us < at_us + OUTDATED_US
}

/// Returns the lower median; 0 if there are no values.
fn median(values: impl Iterator<Item = u64>) -> u64 {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    let middle = values.len().saturating_sub(1) / 2;
    values.get(middle).copied().unwrap_or(0)
}

impl MemberLoads {
    /// Records the duration of a write to this node's log. Replicas share a sync, which counts once.
    pub fn record_write(&mut self, now_us: u64, took_us: u64) {
        let last = self.writes.0.front();
        if last.is_none_or(|(ended_us, _)| ended_us + took_us <= now_us) {
            self.writes.add(now_us, took_us);
        }
    }

    /// Records a tick of this node, which should have another one after `interval`. Returns true if reports are due.
    pub fn record_tick(&mut self, now_us: u64, interval: Duration) -> bool {
        let next_us = now_us + interval.as_micros() as u64;
        let due_us = self.next_tick_us.replace(next_us).unwrap_or(now_us);
        self.stall_us = self.stall_us.max(now_us.saturating_sub(due_us));
        now_us >= self.next_report_us
    }

    /// Records the report of a peer.
    pub fn receive(&mut self, from: NodeId, report: NodeLoadReport, now_us: u64) {
        let member = self.members.entry(from).or_default();
        if (1..=now_us).contains(&report.echo_us) {
            member.round_trips.add(now_us, now_us - report.echo_us);
        }
        member.load = report.load;
        member.sent_us = report.sent_us;
        member.arrived_us = now_us;
    }

    /// Completes the load of this node with its delay, and returns the report for each of the other members.
    pub fn report(
        &mut self,
        own: NodeId,
        mut load: NodeLoad,
        others: &[NodeId],
        now_us: u64,
    ) -> Vec<NodeLoadReport> {
        self.next_report_us = now_us + REPORT_INTERVAL_US;
        (self.members).retain(|id, it| others.contains(id) && is_recent(it.arrived_us, now_us));
        self.stalls.add(now_us, std::mem::take(&mut self.stall_us));
        let peers = || self.members.values();
        let probed_us = median(peers().map(|it| it.round_trips.median_us(now_us)));
        load.round_trip_us = probed_us.max(self.stalls.median_us(now_us));
        load.write_us = self.writes.median_us(now_us);
        // A disk is compared only with those that are written too.
        let writes_us = peers().map(|it| it.load.write_us).filter(|us| *us > 0);
        let usual_write_us = Some(median(writes_us)).filter(|us| *us > 0);
        let usual_us = median(peers().map(|it| it.load.round_trip_us))
            .saturating_add(usual_write_us.unwrap_or(0));
        let delay_us = load.round_trip_us + usual_write_us.map_or(0, |_| load.write_us);
        let margin = rare::interval("the margin of a slow node", SLOW_MARGIN, SLOW_MARGIN / 4);
        let limit_us = usual_us
            .saturating_mul(SLOW_FACTOR)
            .saturating_add(margin.as_micros() as u64);
        let is_suspect = delay_us > limit_us && !self.members.is_empty();
        self.suspect_reports = if is_suspect {
            self.suspect_reports.saturating_add(1)
        } else {
            0
        };
        self.slow_reports = if self.suspect_reports >= SUSPECT_REPORTS {
            SLOW_REPORTS
        } else {
            self.slow_reports.saturating_sub(1)
        };
        load.is_slow = self.slow_reports > 0;
        let echo = |it: &ReportedLoad| {
            it.sent_us
                .saturating_add(now_us.saturating_sub(it.arrived_us))
        };
        let reports = Vec::from_iter(others.iter().map(|id| NodeLoadReport {
            sent_us: now_us,
            echo_us: self.members.get(id).map_or(0, echo),
            load: load.clone(),
        }));
        self.members.entry(own).or_default().load = load;
        reports
    }

    /// Returns the members with a recent report, and their loads.
    pub fn all(&self) -> impl Iterator<Item = (NodeId, &NodeLoad)> {
        self.members.iter().map(|(id, it)| (*id, &it.load))
    }

    /// Returns true if a member is slow.
    pub fn is_slow(&self, id: NodeId) -> bool {
        self.members.get(&id).is_some_and(|it| it.load.is_slow)
    }

    /// Adds the loads to the health of the members. An active one without a report has no room.
    pub fn complete(&self, health: &mut MemberHealth) {
        let unknown = health.active.iter().map(|id| (*id, NodeRoom::default()));
        health.rooms = unknown.collect();
        for (id, load) in self.all() {
            let room = NodeRoom {
                bytes: load.room_bytes,
                stored: load.replicas.iter().map(|(shard, _)| *shard).collect(),
            };
            health.rooms.insert(id, room);
            health.slow.extend(load.is_slow.then_some(id));
            for (shard, bytes) in &load.replicas {
                let size = health.sizes.entry(*shard).or_default();
                *size = (*size).max(*bytes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has five nodes report so many times, over links with the given one-way delay. Returns those that are slow.
    fn exchange(
        nodes: &mut [MemberLoads; 5],
        rounds: u64,
        delay_us: impl Fn(u64, u64) -> u64,
    ) -> Vec<u64> {
        for _ in 0..rounds {
            let now_us = nodes[0].next_report_us + 1;
            let mut sent = Vec::new();
            for (id, loads) in (1..).zip(nodes.iter_mut()) {
                let others = Vec::from_iter((1..=5).filter(|it| *it != id).map(NodeId));
                let reports = loads.report(NodeId(id), NodeLoad::default(), &others, now_us);
                sent.extend(
                    others
                        .into_iter()
                        .zip(reports)
                        .map(|(to, it)| (id, to.0, it)),
                );
            }
            for (from, to, report) in sent {
                nodes[to as usize - 1].receive(NodeId(from), report, now_us + delay_us(from, to));
            }
        }
        (1..=5).filter(|id| nodes[0].is_slow(NodeId(*id))).collect()
    }

    #[test]
    fn only_a_node_whose_links_stay_slow_is_slow() {
        let slow_links_of = |slow| {
            move |from, to| {
                if from == slow || to == slow {
                    200_000
                } else {
                    100
                }
            }
        };
        let nodes = &mut Default::default();
        assert_eq!(exchange(nodes, 10, |_, _| 100), [0; 0]);
        assert_eq!(exchange(nodes, 1, slow_links_of(3)), [0; 0]);
        assert_eq!(exchange(nodes, 6, |_, _| 100), [0; 0], "one outlier");
        assert_eq!(exchange(nodes, 9, slow_links_of(3)), [3]);
        assert_eq!(exchange(nodes, 6, |_, _| 100), [3], "not trusted yet");
        assert_eq!(exchange(nodes, 10, |_, _| 100), [0; 0]);
        for _ in 0..30 {
            assert_eq!(exchange(nodes, 1, |_, _| 200_000), [0; 0], "all alike");
        }
    }

    #[test]
    fn a_process_that_stalls_between_its_probes_is_slow() {
        let nodes: &mut [MemberLoads; 5] = &mut Default::default();
        let mut slow = Vec::new();
        for round in 0..10 {
            let tick = Duration::from_millis(100);
            nodes[3].record_tick(round * REPORT_INTERVAL_US, tick);
            slow = exchange(nodes, 1, |_, _| 100);
        }
        assert_eq!(slow, [4]);
        assert_eq!(exchange(nodes, 20, |_, _| 100), [0; 0]);
    }

    #[test]
    fn a_slow_disk_counts_beside_others_that_are_written() {
        let nodes: &mut [MemberLoads; 5] = &mut Default::default();
        (1..=3).for_each(|write| nodes[1].record_write(write * 300_000, 300_000));
        assert_eq!(exchange(nodes, 6, |_, _| 100), [0; 0], "all may be as slow");
        (1..=3).for_each(|write| nodes[2].record_write(write * 1_000, 1_000));
        assert_eq!(exchange(nodes, 6, |_, _| 100), [2]);
        assert_eq!(exchange(nodes, 30, |_, _| 100), [0; 0]);
    }
}
