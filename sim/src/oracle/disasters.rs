//! The oracles of backups and disasters as parts of the set, and the set with which the next cluster begins.

use sisyphus::{
    machine::{KeyRange, KeyValue},
    node::Event,
    types::{Index, NodeId, Revision, ShardId},
};
use sisyphus_sim_core::{
    oracle::{
        OracleResult, Oracles, Violation,
        ablation::counted,
        backups::{BackupEvent, DisasterOracles, Inheritance, RestoredImage, WantedState},
        place::PlaceContents,
    },
    plan::Plan,
};

use super::{
    EventOracle, OracleSet,
    backups::BackupPromises,
    entry_times::EntryTimes,
    pruning::Pruning,
    quarantine::QuarantineRules,
    reference::ReferenceStore,
    restores::{check_image, with_tail},
    rising_terms::RisingTerms,
};

/// The state of BAK, PRUN, REST and QUAR.
pub(super) struct DisasterChecks {
    pub times: EntryTimes,
    backups: BackupPromises,
    pruning: Pruning,
    quarantine: QuarantineRules,
    terms: RisingTerms,
}

impl DisasterChecks {
    /// The oracles of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        DisasterChecks {
            times: EntryTimes::new(plan),
            backups: BackupPromises::new(plan),
            pruning: Pruning::new(plan),
            quarantine: QuarantineRules::default(),
            terms: RisingTerms::new(plan),
        }
    }
}

impl OracleSet {
    /// Shows an event of a replica of the system group to these oracles, before all others.
    pub(super) fn disaster_event(
        &mut self,
        now_us: u64,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        self.disasters.times.event(now_us, event);
        counted(self.disasters.terms.event(node, event))?;
        counted(self.disasters.quarantine.event(node, shard, event))
    }
}

impl DisasterOracles for OracleSet {
    fn backup(
        &mut self,
        now_us: u64,
        author: NodeId,
        place: &PlaceContents,
        event: BackupEvent<'_>,
    ) -> OracleResult {
        let checks = &mut self.disasters;
        let promises = (checks.backups).check((now_us, &checks.times), author, place, event);
        counted(promises).and(counted(checks.pruning.check(now_us, author, place, event)))
    }

    fn check_restored(
        &self,
        wanted: &WantedState,
        image: &RestoredImage,
    ) -> Result<Index, Violation> {
        let truth = (&self.timeline.reference, &self.disasters.times);
        check_image(truth, wanted, image).map_err(|what| {
            Violation::new("REST", format!("restoring {}: {what}", wanted.description))
        })
    }

    fn acknowledged(&self) -> Index {
        self.disasters.times.acknowledged()
    }

    fn revision_after(&self, index: Index) -> Revision {
        self.timeline.reference.at(index).revision()
    }

    fn latest_keys(&self) -> Vec<KeyValue> {
        let reference = &self.timeline.reference;
        let keys = reference.range(&KeyRange::all(), reference.latest());
        keys.cloned().collect()
    }

    fn successor(&self, plan: &Plan, inheritance: Option<&Inheritance>) -> Box<dyn Oracles> {
        let reference = inheritance.map_or_else(ReferenceStore::default, |inheritance| {
            let (through, tail) = (inheritance.through, &inheritance.tail);
            let mut store = with_tail(&self.timeline.reference, through, tail);
            if let Some((image, _)) = &inheritance.restored {
                store.end_at(image.revision);
            }
            match &inheritance.restored {
                None => store,
                Some((image, ahead)) if image.index.is_some() => store.restored(image.base, *ahead),
                Some((image, ahead)) => store.imported().restored(image.base, *ahead),
            }
        });
        let mut next = OracleSet::beginning_with(plan, reference);
        if inheritance.is_some_and(|inheritance| inheritance.restored.is_some()) {
            next.disasters.terms.follow(&self.disasters.terms);
        }
        Box::new(next)
    }

    fn diverged(&mut self) {
        self.state_machine_safety.ignore_hashes();
        self.lineage.is_falsified = true;
    }

    fn quarantined(&mut self, node: NodeId) {
        self.disasters.quarantine.quarantined.insert(node);
    }

    fn check_converged(&self, nodes: &[NodeId]) -> OracleResult {
        counted(self.disasters.quarantine.check_converged(nodes))
    }
}
