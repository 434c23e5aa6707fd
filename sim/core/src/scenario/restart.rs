//! The restart of all nodes at the end of a run. It finds what is wrong on a disk, and right only in memory.

use std::collections::BTreeSet;

use sisyphus::{gateway::SHARD, types::NodeId};

use super::Judge;
use crate::oracle::{OracleResult, Violation};

/// The beginnings of the paths that mark an unfinished repair, a doubt or a dispute.
const MARKS: [&str; 6] = [
    "DAMAGED",
    "damaged/OUTVOTED",
    "damaged/CONFLICT",
    "damaged/UNVERIFIED",
    "damaged/DISPUTED",
    "damaged/UNREPORTED",
];

impl Judge {
    /// Starts the audited nodes again. They must serve and agree without a new alarm, and keep no mark. A repair is a violation
    /// at any time, unless a fault explains it.
    pub(super) async fn check_restart(&self, alarms: BTreeSet<NodeId>) -> OracleResult {
        let world = &self.world;
        world.tell("restart", || "all nodes start again".to_owned());
        world.restart(&world.node_ids());
        self.check_service(|_| true).await?;
        let deadline = world.deadline();
        while let Some((node, mark)) = self.first_mark() {
            let what = format!("{node} keeps the mark `{mark}` after a restart");
            world.pause_owed(deadline, what).await?;
        }
        self.await_agreement(world.deadline()).await?;
        match self.corruption_alarms().difference(&alarms).next() {
            Some(node) if world.impaired().is_empty() => {
                let what = format!("a restart has raised the alarm CORRUPT for {node}");
                Err(Violation::new("QUAR", what))
            }
            _ => Ok(()),
        }
    }

    /// Returns the members for which some node knows the alarm `CORRUPT`.
    pub(super) fn corruption_alarms(&self) -> BTreeSet<NodeId> {
        let readers = self.world.servers().flat_map(|server| server.stale(SHARD));
        readers.flat_map(|it| it.corruption_alarms()).collect()
    }

    fn first_mark(&self) -> Option<(NodeId, String)> {
        let world = &self.world;
        let is_mark = |path: &String| MARKS.iter().any(|mark| path.starts_with(mark));
        let mark_of = |node| Some((node, world.drive(node).paths().into_iter().find(is_mark)?));
        world.node_ids().into_iter().find_map(mark_of)
    }
}
