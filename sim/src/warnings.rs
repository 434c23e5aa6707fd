//! The oracles of the servers' log. Whoever can send messages to a node must not be able to fill its disk with log lines
//! about them (`MEM`), and equal replicas raise no alarm (`SMS`).

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tracing::{
    Event, Level, Metadata, Subscriber,
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
};

use crate::{oracle::Violation, plan::Plan, world::RunOutcome};

/// The most warnings about strangers of each process: ten a minute from each of these modules, and a few that can occur only
/// once.
const PROCESS_WARNINGS_MAX: u64 = 25;

/// The modules that log what strangers send.
const MODULES: [&str; 2] = ["cluster::directory", "node::host"];

/// The module that logs an error if replicas differ.
const CONSISTENCY_MODULE: &str = "replica::consistency_check";

/// Counts the warnings that are logged on a thread. Clones share the numbers.
#[derive(Clone, Debug, Default)]
pub struct WarningCounter {
    /// About strangers.
    count: Arc<AtomicU64>,
    /// About replicas that differ.
    differences: Arc<AtomicU64>,
}

impl WarningCounter {
    /// Adds the number to an outcome. Too many warnings are a violation, if there is no other.
    pub fn check(&self, plan: &Plan, mut outcome: RunOutcome) -> RunOutcome {
        outcome.warnings = self.count.load(Ordering::Relaxed);
        let most = PROCESS_WARNINGS_MAX * outcome.process_starts;
        if outcome.warnings > most && !plan.beyond {
            let what = format!(
                "the servers logged {} warnings about strangers, but at most {most} are allowed for {} processes",
                outcome.warnings, outcome.process_starts
            );
            outcome.violation.get_or_insert(Violation::new("MEM", what));
        }
        if self.differences.load(Ordering::Relaxed) > 0 && !plan.beyond {
            let what = "a server has logged that the replicas differ";
            outcome.violation.get_or_insert(Violation::new("SMS", what));
        }
        outcome
    }
}

impl Subscriber for WarningCounter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let mut modules = MODULES.iter().chain([&CONSISTENCY_MODULE]);
        *metadata.level() <= Level::WARN
            && modules.any(|module| metadata.target().ends_with(module))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::WARN)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let count = match event.metadata().target().ends_with(CONSISTENCY_MODULE) {
            true => &self.differences,
            false => &self.count,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
