//! The core: the nodes that must serve while the faults without an end stay with the others (Raft §2: "fully functional as long
//! as any majority of the servers are operational and can communicate").

use std::collections::BTreeSet;

use sisyphus::{gateway::SHARD, types::NodeId};

use super::Judge;
use crate::{
    oracle::{OracleResult, ablation::counted},
    plan::{Cut, FaultKind, FaultTarget},
};

/// The faults that stay, and what they take from the cluster.
#[derive(Default)]
pub(super) struct LastingOutage {
    /// Their indices in the plan.
    pub faults: Vec<usize>,
    /// The nodes outside the core.
    nodes: BTreeSet<NodeId>,
    /// The links within the core that are cut. Other nodes relay their frames, except those of the system group.
    links: Vec<(NodeId, NodeId)>,
}

impl LastingOutage {
    fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.links.contains(&(one, other)) || self.links.contains(&(other, one))
    }
    fn describe(&self) -> String {
        let names = Vec::from_iter(self.nodes.iter().map(NodeId::to_string)).join(" and ");
        match self.links[..] {
            [] => format!("the faults of {names} last"),
            [(from, to)] => format!("{to} does not hear {from}"),
            [(one, other), ..] => format!("the link between {one} and {other} is cut"),
        }
    }
}

impl Judge {
    /// Chooses the faults without an end that the cluster can do with, and records the others.
    pub(super) fn choose_core(&self) -> LastingOutage {
        let outage = self.bearable_outage();
        let lasting = self.world.nemesis.lasting_faults().into_iter();
        let others = lasting
            .map(|(fault, _)| fault)
            .filter(|it| !outage.faults.contains(it));
        self.world.record_cut_short(others);
        outage
    }

    fn bearable_outage(&self) -> LastingOutage {
        let world = &self.world;
        let all = BTreeSet::from_iter(world.node_ids());
        let mut outage = LastingOutage::default();
        if world.is_beyond() || !world.may_leave_out_minority(&all) {
            return outage;
        }
        for (fault, struck) in world.nemesis.lasting_faults() {
            let nodes = &outage.nodes | &BTreeSet::from_iter(struck);
            if nodes.is_empty() || !nodes.is_subset(&all) || !world.has_core_beside(&nodes) {
                continue;
            }
            outage.faults.push(fault);
            let is_link = matches!(
                world.plan.faults[fault].what,
                FaultKind::Partition {
                    cut: Cut::Single { .. } | Cut::OneWay { .. }
                }
            );
            // Earlier versions relay nothing.
            if is_link && outage.nodes.is_empty() && world.operator.has_reached_version() {
                outage.links = world.nemesis.links_cut_by(fault);
                break;
            }
            outage.nodes = nodes;
        }
        outage
    }

    /// Checks the services of the core, and then ends the faults that have stayed.
    pub(super) async fn check_core(&self, outage: LastingOutage) -> OracleResult {
        let world = &self.world;
        if outage.faults.is_empty() {
            return Ok(());
        }
        let verdict = self.check_services(&outage).await;
        // A change of members that was on its way may have given a group's majority to the other nodes.
        let is_owed = world.has_failed() || world.has_core_beside(&outage.nodes);
        outage
            .faults
            .iter()
            .for_each(|it| world.nemesis.end_fault(*it));
        verdict.or_else(|violation| if is_owed { Err(violation) } else { Ok(()) })
    }

    /// Checks that each node of the core writes to all shards, lists and watches, and that backups go on.
    async fn check_services(&self, outage: &LastingOutage) -> OracleResult {
        let world = &self.world;
        let text = outage.describe();
        let began_us = world.now_us();
        self.begin_outage(&text).await;
        let is_in_core = |node| {
            let leader = world.group(SHARD, |group| group.leader());
            !outage.nodes.contains(&node) && leader.is_none_or(|it| !outage.is_cut(node, it))
        };
        if outage.links.is_empty() {
            self.check_service(is_in_core).await?;
        }
        for node in world.node_ids().into_iter().filter(|it| is_in_core(*it)) {
            let served = self.check_all_keys(node, &text).await;
            served.or_else(|violation| {
                if is_in_core(node) {
                    Err(violation)
                } else {
                    Ok(())
                }
            })?;
        }
        if !outage.links.is_empty() {
            world.saw("a cluster served while a link stayed cut");
            return Ok(());
        }
        counted(world.backups.await_backup(began_us).await)?;
        let asked = world.node_ids().into_iter().find(|it| is_in_core(*it));
        if let ([fault], [slow], Some(asked)) = (
            &outage.faults[..],
            &Vec::from_iter(&outage.nodes)[..],
            asked,
        ) {
            self.check_slow_node(*fault, **slow, asked).await?;
        }
        self.check_warning(outage, &text).await
    }

    /// Checks that the health shows a cluster that cannot lose another node, if those outside the core certainly store nothing.
    async fn check_warning(&self, outage: &LastingOutage, text: &str) -> OracleResult {
        let world = &self.world;
        use FaultKind::{Crash, Partition, PowerLoss, Stuck};
        let faults = || outage.faults.iter().map(|it| &world.plan.faults[*it].what);
        let stores_nothing = |what: &FaultKind| {
            matches!(
                what,
                Crash { .. }
                    | Stuck { .. }
                    | PowerLoss { .. }
                    | Partition {
                        cut: Cut::Split { .. } | Cut::Mute { .. } | Cut::Deaf { .. }
                    }
            )
        };
        let voters = world.agreed_roster().membership.voters;
        let is_last = voters.len() == 2 * voters.intersection(&outage.nodes).count() + 1;
        if is_last && voters.len() > 1 && faults().all(stores_nothing) {
            self.await_warning(&outage.nodes, text).await?;
        }
        if faults().any(|it| matches!(it.who(), Some(FaultTarget::Zone(_)))) {
            world.saw("a majority served without a zone");
        }
        world.saw("a majority served beside a fault that never ended");
        Ok(())
    }
}
