//! `TURN`: no pod that a rollout or a scale-down stops takes the majority with it.
//!
//! A pod judges from questions that take time, so another one may fail between its last question and its end. The oracle
//! therefore demands a wait only if the majority has depended on the pod since its SIGTERM, or for longer than a round of
//! questions and a shutdown take. A pod that has waited must not end as soon as another voter returns, since a second one
//! may wait too, and the two must not end together. Nothing is demanded while a fault makes running nodes slow, because a
//! pod cannot tell them from those that are down.

use std::collections::BTreeMap;

use sisyphus::{cluster::Roster, types::NodeId};

use super::objects::{KubernetesObjects, ordinal_in};
use crate::{
    oracle::{OracleResult, Violation},
    plan::{Cut, FaultKind, PODS_MAX},
    world::World,
};

/// The longest time from the beginning of a pod's last questions to its end, in milliseconds.
const LAST_ROUND_MS: u64 = 10_000;

/// The longest time from its SIGTERM until a pod knows that it has to wait, in milliseconds.
const NOTICE_MS: u64 = 4_000;

/// The time within which two pods count as ending together, in milliseconds.
const TOGETHER_MS: u64 = 400;

/// The shortest time for which a pod that has waited sees that it can be spared, in milliseconds.
const SPARED_MS: u64 = 3_000;

/// The state of the oracle.
#[derive(Debug, Default)]
pub(super) struct TurnOracle {
    /// The pods on which the majority depends, with the time since which it does, in milliseconds.
    needed_ms: BTreeMap<usize, u64>,
    /// The members in the last round.
    roster: Roster,
    /// The pods that have received their SIGTERM.
    stopping: BTreeMap<usize, StoppingPod>,
    /// The last pod that ended after a wait: its ordinal, and the times of its SIGTERM and its end.
    last_waiter: Option<(usize, u64, u64)>,
}

/// A pod after its SIGTERM.
#[derive(Clone, Copy, Debug)]
struct StoppingPod {
    /// Its member; `None` if it had not started.
    member: Option<NodeId>,
    signal_ms: u64,
    /// True if it must wait while the majority depends on it.
    is_guarded: bool,
    /// True if the majority depended on it at the SIGTERM, and until it must have noticed that.
    has_waited: bool,
    /// The last time at which the majority depended on it, in milliseconds.
    last_needed_ms: u64,
}

impl TurnOracle {
    /// Records the state of the pods after a round of the controller.
    pub fn observe(&mut self, world: &World, objects: &KubernetesObjects, roster: Roster) {
        let now = world.now_ms();
        let needed = objects
            .pods
            .keys()
            .filter(|ordinal| is_needed(world, &roster, **ordinal));
        let needed = needed.map(|ordinal| {
            (
                *ordinal,
                self.needed_ms.get(ordinal).copied().unwrap_or(now),
            )
        });
        self.needed_ms = needed.collect();
        let mut stopping = BTreeMap::new();
        for (&ordinal, pod) in &objects.pods {
            let Some(deletion) = pod.deletion.filter(|deletion| deletion.is_signalled) else {
                continue;
            };
            let mut pod = self.stopping.get(&ordinal).copied().unwrap_or(StoppingPod {
                member: world
                    .server(world.kubernetes.pod_node(ordinal))
                    .map(|it| it.id()),
                signal_ms: deletion.signal_ms,
                // A node that has never reached the API cannot tell a rollout from a pause.
                is_guarded: objects.answered.contains(&ordinal)
                    && !objects.templates[pod.revision].is_legacy,
                has_waited: false,
                last_needed_ms: 0,
            });
            if self.needed_ms.contains_key(&ordinal) {
                pod.last_needed_ms = now;
            }
            let was_needed = self
                .needed_ms
                .get(&ordinal)
                .is_some_and(|since| *since <= pod.signal_ms);
            pod.has_waited |= was_needed
                && now >= pod.signal_ms + NOTICE_MS
                && !had_outage(objects, pod.signal_ms);
            // Before that, a rollback makes the deletion look like one by an operator.
            pod.is_guarded &=
                objects.replaces(ordinal) || pod.has_waited && objects.pause.is_none();
            stopping.insert(ordinal, pod);
        }
        self.stopping = stopping;
        self.roster = roster;
    }

    /// Ends the dependence on the pods without which a majority runs now. They may have seen that.
    pub fn forget_spared(&mut self, world: &World) {
        let half = self.roster.membership.voters.len() / 2;
        (self.needed_ms).retain(|ordinal, _| running_voters(world, &self.roster, *ordinal) <= half);
    }

    /// Checks a pod that has ended after its SIGTERM, since the last round.
    pub fn stopped(
        &mut self,
        world: &World,
        objects: &KubernetesObjects,
        roster: &Roster,
        ordinal: usize,
    ) -> OracleResult {
        let now = world.now_ms();
        let voters = &roster.membership.voters;
        let Some(pod) = self.stopping.remove(&ordinal) else {
            return Ok(());
        };
        let is_voter = pod.member.is_some_and(|member| voters.contains(&member));
        let is_majority_left = running_voters(world, roster, ordinal) > voters.len() / 2;
        if !pod.is_guarded || !is_voter || voters.len() < 3 {
            return Ok(());
        }
        let earlier = self.last_waiter;
        if pod.has_waited {
            self.last_waiter = Some((ordinal, pod.signal_ms, now));
        }
        let since = self.needed_ms.get(&ordinal).copied();
        if let Some(since) =
            since.filter(|since| *since <= pod.signal_ms.max(now.saturating_sub(LAST_ROUND_MS)))
            && !is_majority_left
        {
            let what = format!(
                "pod {ordinal} ends as a voter, although the majority has depended on it since {since} ms"
            );
            return Err(Violation::new("TURN", what));
        }
        let is_calm = |since_ms| last_fault_ms(world) <= since_ms && !had_outage(objects, since_ms);
        if pod.has_waited && now < pod.last_needed_ms + SPARED_MS && is_calm(pod.signal_ms) {
            let what = format!(
                "pod {ordinal} ends, although the majority has depended on it until {} ms",
                pod.last_needed_ms
            );
            return Err(Violation::new("TURN", what));
        }
        match earlier {
            Some((other, signal_ms, end_ms))
                if pod.has_waited
                    && !is_majority_left
                    && now <= end_ms + TOGETHER_MS
                    && is_calm(signal_ms.min(pod.signal_ms)) =>
            {
                let what = format!(
                    "pods {other} and {ordinal} have waited, and then end together without a majority left"
                );
                Err(Violation::new("TURN", what))
            }
            _ => Ok(()),
        }
    }
}

/// Returns true if requests to the API may have failed since a time.
fn had_outage(objects: &KubernetesObjects, since_ms: u64) -> bool {
    objects
        .outage
        .is_some_and(|(_, until_ms)| until_ms >= since_ms)
}

/// Returns the number of voters, apart from that of the pod `without`, whose pods have a process that others can reach.
fn running_voters(world: &World, roster: &Roster, without: usize) -> usize {
    let voters = roster
        .members
        .iter()
        .filter(|member| roster.membership.is_voter(member.id));
    let pods = voters.filter_map(|member| ordinal_in(&member.name));
    let nodes = pods
        .filter(|pod| *pod != without)
        .map(|pod| world.kubernetes.pod_node(pod));
    nodes.filter(|node| is_reachable(world, *node)).count()
}

/// Returns true if a node has a process, and a link to some other node.
fn is_reachable(world: &World, node: NodeId) -> bool {
    let is_linked = |other: &NodeId| *other != node && !world.net.is_cut(node, *other);
    world.is_running(node) && world.node_ids().iter().any(is_linked)
}

/// Returns the time at which the last fault began that is no step of the operator, in milliseconds.
fn last_fault_ms(world: &World) -> u64 {
    let is_step = |place: usize| matches!(world.plan.faults[place].what, FaultKind::Kubectl { .. });
    let record = world.notes.record.lock();
    let last = record.strikes.iter().rfind(|strike| !is_step(strike.place));
    last.map_or(0, |strike| strike.at_ms)
}

/// Returns true if a fault may keep a ready node from answering in time.
fn delays_answers(fault: &FaultKind) -> bool {
    use FaultKind::*;
    matches!(
        fault,
        Pause { .. }
            | Links { .. }
            | Disks { .. }
            | Stuck { .. }
            | Failing { .. }
            | Clock { .. }
            | Partition {
                cut: Cut::Flapping { .. }
            }
    )
}

/// Returns true if a pod is one of at least three voters, a majority is ready with it, and none can be without it.
fn is_needed(world: &World, roster: &Roster, ordinal: usize) -> bool {
    let (membership, half) = (&roster.membership, roster.membership.voters.len() / 2);
    let node = world.kubernetes.pod_node(ordinal);
    let others = (0..PODS_MAX).map(|pod| world.kubernetes.pod_node(pod));
    let voters = others.filter(|other| *other != node && membership.is_voter(*other));
    // A leader that was cut off answers the pod's questions until its lease ends.
    let leads_alone = |other| world.kubernetes.is_ready(other) && !is_reachable(world, other);
    membership.voters.len() >= 3
        && !membership.is_joint()
        && membership.is_voter(node)
        && running_voters(world, roster, ordinal) == half
        && is_reachable(world, node)
        && (world.roster_at(node)).is_some_and(|own| own.membership == *membership)
        && !voters.clone().any(leads_alone)
        && voters
            .filter(|other| world.kubernetes.is_ready(*other))
            .count()
            == half
        && !world.nemesis.has_active_fault(delays_answers)
}
