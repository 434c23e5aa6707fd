//! The position of each node in the log of the system group, and the revisions that clients have seen.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    types::{NodeId, Revision},
};
use sisyphus_sim_core::oracle::exchange::{Exchange, NodeProgress};

/// The progress of all nodes.
#[derive(Debug, Default)]
pub(super) struct ClusterProgress {
    nodes: BTreeMap<NodeId, NodeProgress>,
    /// The greatest revision in any reply.
    pub replied: Revision,
}

impl ClusterProgress {
    /// Records an event of the replica of the system group on `node`.
    pub fn event(&mut self, node: NodeId, event: &Event<'_>) {
        let progress = self.nodes.entry(node).or_default();
        match *event {
            Event::Restored { applied, .. } => {
                *progress = NodeProgress {
                    starts: progress.starts + 1,
                    applied: applied.index,
                    commit: applied.index,
                    shown: progress.shown,
                };
            }
            Event::Committed { index } => progress.commit = index,
            Event::Installed { at, .. } => progress.applied = progress.applied.max(at.index),
            Event::Applied { at, .. } => progress.applied = at.index,
            _ => {}
        }
    }

    /// Records a reply.
    pub fn reply(&mut self, exchange: &Exchange<'_>) {
        let revision = exchange.reply.revision();
        self.replied = self.replied.max(revision);
        let progress = self.nodes.entry(exchange.node).or_default();
        if progress.starts == exchange.progress.starts {
            progress.shown = progress.shown.max(revision);
        }
    }

    /// Records that `node` has lost everything. Another one may answer in its place, before it knows anything.
    pub fn drive_emptied(&mut self, node: NodeId) {
        let progress = self.nodes.entry(node).or_default();
        *progress = NodeProgress {
            starts: progress.starts + 1,
            ..NodeProgress::default()
        };
    }

    /// Returns the applied and committed positions of `node`.
    pub fn of(&self, node: NodeId) -> NodeProgress {
        self.nodes.get(&node).copied().unwrap_or_default()
    }
}
