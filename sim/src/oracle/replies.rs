//! The checks of every reply that a client receives.

use std::collections::BTreeMap;

use sisyphus::{
    machine::Txn,
    node::Event,
    types::{NodeId, RequestId, Revision},
};
use sisyphus_sim_core::oracle::{
    OracleResult, Violation,
    exchange::{ClientReply, ClientRequest, Exchange, Freshness, NodeProgress},
};

use super::{
    exactly_once::ExactlyOnce, linearizability::RevisionOrder, reference::ReferenceStore,
    snapshot_reads, staleness,
};

/// The oracles of replies: XO, SNAP, STALE, and LIN by revision. They support one shard.
#[derive(Debug, Default)]
pub(super) struct ReplyOracles {
    reference: ReferenceStore,
    exactly_once: ExactlyOnce,
    revision_order: RevisionOrder,
    progress: BTreeMap<NodeId, NodeProgress>,
}

impl ReplyOracles {
    /// The oracles of a cluster that begins with this store.
    pub fn continuing(reference: ReferenceStore) -> Self {
        ReplyOracles {
            reference,
            ..ReplyOracles::default()
        }
    }

    /// Updates the reference store and the progress of `node`.
    pub fn event(&mut self, node: NodeId, event: &Event<'_>) -> OracleResult {
        let progress = self.progress.entry(node).or_default();
        match *event {
            Event::Restored { applied, .. } => {
                let starts = progress.starts + 1;
                *progress = NodeProgress {
                    starts,
                    applied: applied.index,
                    commit: applied.index,
                    shown: progress.shown,
                };
            }
            Event::Committed { index } => progress.commit = index,
            Event::Installed { at, .. } => progress.applied = progress.applied.max(at.index),
            Event::Applied { at, data, .. } => {
                progress.applied = at.index;
                let applied = self.reference.apply(at, data);
                return applied.map_err(|what| Violation::new("XO", what));
            }
            _ => {}
        }
        Ok(())
    }

    /// Records that `node` has lost everything. Another one may answer in its place, before it knows anything.
    pub fn drive_emptied(&mut self, node: NodeId) {
        let progress = self.progress.entry(node).or_default();
        *progress = NodeProgress {
            starts: progress.starts + 1,
            ..NodeProgress::default()
        };
    }

    /// Returns the store that the applied commands lead to.
    pub fn reference(&self) -> &ReferenceStore {
        &self.reference
    }

    /// Returns the greatest revision in any reply so far.
    pub fn revision_replied(&self) -> Revision {
        self.revision_order.floor()
    }

    /// Returns the applied and committed positions of `node`.
    pub fn progress(&self, node: NodeId) -> NodeProgress {
        self.progress.get(&node).copied().unwrap_or_default()
    }

    /// Checks a reply.
    pub fn reply(&mut self, exchange: &Exchange<'_>) -> OracleResult {
        let reference = &self.reference;
        let made = match (exchange.request, exchange.reply) {
            (
                ClientRequest::Read {
                    query,
                    freshness,
                    arrangement,
                },
                ClientReply::Read {
                    page,
                    revision,
                    age,
                },
            ) => {
                let asked = (query, arrangement);
                snapshot_reads::check_arranged(reference, exchange.node, asked, *revision, page)?;
                if *freshness != Freshness::Linearizable {
                    let now = self.progress(exchange.node);
                    staleness::check_age(reference, exchange, *freshness, *revision, *age, now)?;
                }
                false
            }
            (ClientRequest::Write(txn), ClientReply::Write(reply)) => {
                ExactlyOnce::check_reply(reference, exchange, txn, reply)?;
                let change = reference.change(reply.revision);
                change.is_some_and(|change| change.is(txn, exchange.id, reply))
            }
            (request, reply) => unreachable!("{request} answered by {reply}"),
        };
        let progress = self.progress.entry(exchange.node).or_default();
        if progress.starts == exchange.progress.starts {
            progress.shown = progress.shown.max(exchange.reply.revision());
        }
        self.revision_order.reply(exchange, made)
    }

    /// Records that a client was told that a write has no effect and never will have.
    pub fn rejected(&mut self, txn: &Txn, request: Option<RequestId>) {
        self.exactly_once.rejected(txn, request);
    }

    /// Checks that no rejected write took effect. The history must be complete.
    pub fn check_rejected(&self) -> OracleResult {
        self.exactly_once.check_rejected(&self.reference)
    }
}
