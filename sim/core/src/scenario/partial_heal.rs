//! Healing of a quorum alone: in some runs a minority stays away or disturbs the others. The cluster must serve
//! all the same (Raft §2: "fully functional as long as any majority of the servers are operational and can
//! communicate").
//!
//! The minority is that of the plan's faults without an end, if the cluster can do without it. Otherwise it is drawn.

use std::{collections::BTreeSet, sync::Arc};

use sisyphus::types::NodeId;

use crate::{
    draw::{Stream, draw},
    oracle::OracleResult,
    plan::{FaultKind, FaultTarget},
    world::World,
};

/// The choice of the minority and of its behaviour.
const LEFT_OUT: Stream = Stream::new("left out");

/// The behaviour of a minority that is left out.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Absence {
    /// It keeps the faults with these indices.
    Lasting(Vec<usize>),
    /// Its processes do not run.
    Down,
    /// No frame passes between it and the others.
    CutOff,
    /// It receives no frames from the others, but they receive its own: it campaigns again and again.
    Deaf,
    /// The others receive no frames from it, but it receives theirs.
    Mute,
}

/// A minority that is left out while the quorum is judged.
pub(super) struct LeftOut {
    absence: Absence,
    pub nodes: BTreeSet<NodeId>,
}

impl LeftOut {
    /// Returns the indices of the faults that stay.
    pub fn faults(&self) -> &[usize] {
        match &self.absence {
            Absence::Lasting(faults) => faults,
            _ => &[],
        }
    }
}

impl World {
    /// Chooses a minority to leave out. Returns `None` if all nodes are healed.
    pub(super) fn leave_out(&self) -> Option<LeftOut> {
        self.lasting_minority().or_else(|| self.draw_minority())
    }

    /// Returns the nodes of the faults without an end, as far as the cluster can do without them.
    fn lasting_minority(&self) -> Option<LeftOut> {
        let all = BTreeSet::from_iter(self.node_ids());
        let mut nodes = BTreeSet::new();
        let mut faults = Vec::new();
        for (fault, struck) in self.lasting_faults() {
            let with_these = &nodes | &BTreeSet::from_iter(struck);
            if with_these.is_subset(&all) && self.has_core_beside(&with_these) {
                nodes = with_these;
                faults.push(fault);
            }
        }
        let is_tolerated = !self.is_beyond() && self.may_leave_out_minority(&all);
        let is_left_out = is_tolerated && !faults.is_empty();
        let absence = Absence::Lasting(faults);
        is_left_out.then_some(LeftOut { absence, nodes })
    }

    /// Draws a minority, in half of the runs whose cluster tolerates that.
    fn draw_minority(&self) -> Option<LeftOut> {
        let mut rng = draw(self.plan.seed, LEFT_OUT, 0);
        let nodes: BTreeSet<NodeId> = self.node_ids().into_iter().collect();
        let most = (nodes.len() as u64).saturating_sub(1) / 2;
        let is_drawn = rng.chance(0.5) && !self.is_beyond() && most > 0;
        if !is_drawn || !self.may_leave_out_minority(&nodes) {
            return None;
        }
        let mut others: Vec<NodeId> = nodes.iter().copied().collect();
        let mut left_out = BTreeSet::new();
        for _ in 0..rng.between(1, most) {
            left_out.insert(others.swap_remove(rng.below(others.len() as u64) as usize));
        }
        if !self.has_core_beside(&left_out) {
            return None;
        }
        // A founder that has never started stays away.
        let absent = nodes.iter().find(|node| self.progress(**node).starts == 0);
        if let Some(node) = absent {
            self.hold_down(*node);
            return Some(LeftOut {
                absence: Absence::Down,
                nodes: [*node].into(),
            });
        }
        let absences = [Absence::Down, Absence::CutOff, Absence::Deaf, Absence::Mute];
        let left_out = LeftOut {
            absence: rng.pick(&absences).clone(),
            nodes: left_out,
        };
        match left_out.absence {
            Absence::Down => left_out.nodes.iter().for_each(|node| self.hold_down(*node)),
            _ => (self.cut_links(&left_out).iter()).for_each(|(from, to)| self.net.cut(*from, *to)),
        }
        Some(left_out)
    }

    /// Checks that each other node writes to all shards, lists and watches. If the minority certainly stores nothing, and the
    /// cluster cannot lose another node, its health must show that.
    pub(super) async fn check_core(self: &Arc<Self>, left_out: &LeftOut) -> OracleResult {
        let names = Vec::from_iter(left_out.nodes.iter().map(NodeId::to_string)).join(" and ");
        let outage = format!("the faults of {names} last");
        self.tell("outage", || outage.clone());
        let slots = self.slots_without(Some(left_out));
        for slot in &slots {
            self.check_all_keys(self.node_in_slot(*slot), &outage)
                .await?;
        }
        let faults = Vec::from_iter(
            left_out
                .faults()
                .iter()
                .map(|it| &self.plan.faults[*it].what),
        );
        let may_store = |what: &&FaultKind| {
            use FaultKind::{Partition, PowerLoss, Stuck};
            !matches!(what, Stuck { .. } | PowerLoss { .. } | Partition { .. })
        };
        let voters = self.agreed_roster().membership.voters;
        let is_last = voters.len() == 2 * voters.intersection(&left_out.nodes).count() + 1;
        if is_last && voters.len() > 1 && !faults.iter().any(may_store) {
            self.await_warning(&slots, &outage).await?;
        }
        if faults
            .iter()
            .any(|it| matches!(it.who(), Some(FaultTarget::Zone(_))))
        {
            self.saw("a majority served without a zone");
        }
        if !faults.is_empty() {
            self.saw("a majority served beside a fault that never ended");
        }
        Ok(())
    }

    /// Brings a minority back that was left out.
    pub(super) fn let_in(&self, left_out: &LeftOut) {
        match &left_out.absence {
            Absence::Lasting(faults) => faults.iter().for_each(|fault| self.end_fault(*fault)),
            Absence::Down => left_out.nodes.iter().for_each(|node| self.release(*node)),
            _ => (self.cut_links(left_out).iter()).for_each(|(from, to)| self.net.mend(*from, *to)),
        }
    }

    /// Returns the links that are cut between the minority and the others.
    fn cut_links(&self, left_out: &LeftOut) -> Vec<(NodeId, NodeId)> {
        let out = &left_out.nodes;
        let nodes = self.node_ids().into_iter();
        let others = nodes.filter(|node| !out.contains(node));
        let pairs = others.flat_map(|other| out.iter().map(move |node| (*node, other)));
        let links = pairs.flat_map(|(node, other)| match left_out.absence {
            Absence::Mute => vec![(node, other)],
            Absence::Deaf => vec![(other, node)],
            _ => vec![(node, other), (other, node)],
        });
        links.collect()
    }

    /// Returns the slots of all nodes that are not left out.
    pub(super) fn slots_without(&self, left_out: Option<&LeftOut>) -> Vec<NodeId> {
        let is_out = |slot: &NodeId| {
            let node = self.node_in_slot(*slot);
            left_out.is_some_and(|out| out.nodes.contains(&node))
        };
        let slots = self.slots().into_iter();
        slots.filter(|slot| !is_out(slot)).collect()
    }
}
