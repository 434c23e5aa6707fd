//! The checks that need the reference store, in the order of their events.
//!
//! A shard may answer a write while another one has not used an earlier revision yet, so the reference store cannot follow at once.
//! Everything that happens after an incomplete entry of the system group therefore waits here, and is judged as if all writes at
//! the revisions of that entry had taken effect when it was applied. Without shards nothing waits.

use std::collections::VecDeque;

use sisyphus_sim_core::{
    oracle::{OracleResult, Violation, ablation::counted},
    plan::Plan,
};

use super::{
    api::ApiOracles,
    reference::{OrderedEntry, ReferenceStore},
    shard_order::{MergedOrder, OpenEntry},
};

/// The reference store, and the oracles that follow it.
pub(super) struct OracleTimeline {
    pub reference: ReferenceStore,
    pub api: ApiOracles,
    pub order: MergedOrder,
    /// It begins with an incomplete entry.
    waiting: VecDeque<TimelineStep>,
}

/// A check that waits.
type DeferredCheck = Box<dyn FnOnce(&ReferenceStore, &mut ApiOracles) -> OracleResult + Send>;

enum TimelineStep {
    /// An entry of the system group, and the time at which it was first applied, in microseconds.
    Entry(OpenEntry, u64),
    Check(DeferredCheck),
}

impl OracleTimeline {
    /// The timeline of a run of `plan` whose cluster begins with this store.
    pub fn new(plan: &Plan, reference: ReferenceStore) -> Self {
        OracleTimeline {
            reference,
            api: ApiOracles::new(plan),
            order: MergedOrder::default(),
            waiting: VecDeque::new(),
        }
    }

    /// Returns true if nothing waits.
    pub fn is_up_to_date(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Makes a check as soon as all that has happened before is judged.
    pub fn in_turn(
        &mut self,
        check: impl FnOnce(&ReferenceStore, &mut ApiOracles) -> OracleResult + Send + 'static,
    ) -> OracleResult {
        if self.is_up_to_date() {
            return check(&self.reference, &mut self.api);
        }
        self.waiting.push_back(TimelineStep::Check(Box::new(check)));
        Ok(())
    }

    /// Adds an entry of the system group.
    pub fn push(&mut self, entry: OpenEntry, now_us: u64) {
        self.waiting.push_back(TimelineStep::Entry(entry, now_us));
    }

    /// Judges what waits, up to the first incomplete entry. If the cluster `is_lost`, no entry waits for anything.
    pub fn advance(&mut self, is_lost: bool) -> OracleResult {
        while let Some(step) = self.waiting.pop_front() {
            match step {
                TimelineStep::Check(check) => counted(check(&self.reference, &mut self.api))?,
                TimelineStep::Entry(open, applied_us)
                    if is_lost || self.order.is_complete(&open) =>
                {
                    let entry = self.order.merge(open);
                    counted(self.apply(entry, applied_us))?;
                }
                incomplete => {
                    self.waiting.push_front(incomplete);
                    break;
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, entry: OrderedEntry, applied_us: u64) -> OracleResult {
        let at = entry.at;
        let data = entry.command.data.clone();
        if at.index <= self.reference.applied() {
            return Ok(());
        }
        let mut checked = Ok(());
        let applied = self.reference.apply_entry(entry, |reference, command| {
            checked = checked
                .clone()
                .and(self.api.executed(reference, at, command, applied_us));
        });
        applied.map_err(|what| Violation::new("XO", what))?;
        checked.and(self.api.applied(&self.reference, at, &data, applied_us))
    }
}
