//! The servers' log in a run. It is printed on request, and has two oracles: whoever can send messages to a node must not be able
//! to fill its disk with log lines about them (`MEM`), and equal replicas raise no alarm (`SMS`).

use std::{
    fmt::{Debug, Write as _},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use madsim::time::TimeHandle;
use parking_lot::Mutex;
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::Field,
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
};

use crate::{
    coverage::WRITES_LOST,
    oracle::Violation,
    output::outln,
    plan::{FaultKind, Plan},
    world::RunOutcome,
};

/// The most warnings about strangers of each process: ten a minute from each of these modules, and a few that can occur only
/// once.
const PROCESS_WARNINGS_MAX: u64 = 25;

/// The modules that log what strangers send.
const MODULES: [&str; 3] = [
    "cluster::directory",
    "cluster::directory::dismissal",
    "node::host::inbound",
];

/// The module that logs an error if replicas differ.
const CONSISTENCY_MODULE: &str = "node::replica::repair::consistency_check";

/// The module that logs an error if a shard disagrees with the system group.
const ORDER_MODULE: &str = "node::replica::data_shard::order_check";

/// True if the runs of this process print their log.
static IS_PRINTED: AtomicBool = AtomicBool::new(false);

/// Makes all later runs print what servers log by default, with the simulated time and the machine.
pub(crate) fn print() {
    IS_PRINTED.store(true, Ordering::Relaxed);
}

fn is_printed() -> bool {
    IS_PRINTED.load(Ordering::Relaxed)
}

/// Receives what is logged on a thread. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerLog {
    /// The number of warnings about strangers.
    warnings: Arc<AtomicU64>,
    /// The number of errors about replicas that differ.
    differences: Arc<AtomicU64>,
    /// The number of errors about shards that disagree with the system group.
    disagreements: Arc<AtomicU64>,
    machines: Arc<Mutex<MachineSpans>>,
}

/// The spans in which madsim polls tasks. The id of a task's span is that of its machine.
#[derive(Debug, Default)]
struct MachineSpans {
    /// The names of the machines, from id 1 on.
    names: Vec<String>,
    entered: Option<Id>,
}

impl ServerLog {
    /// Runs `work` on this thread, and receives its log.
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        tracing::subscriber::with_default(self.clone(), work)
    }

    /// Adds the number of warnings to an outcome. Too many are a violation, if there is no other.
    pub fn check(&self, plan: &Plan, mut outcome: RunOutcome) -> RunOutcome {
        outcome.warnings = self.warnings.load(Ordering::Relaxed);
        let most = PROCESS_WARNINGS_MAX * outcome.process_starts;
        let is_beyond = plan.beyond || outcome.coverage.runs(WRITES_LOST) > 0;
        if outcome.warnings > most && !is_beyond {
            let what = format!(
                "the servers logged {} warnings about strangers, but at most {most} are allowed for {} processes",
                outcome.warnings, outcome.process_starts
            );
            outcome.violation.get_or_insert(Violation::new("MEM", what));
        }
        let may_disagree = is_beyond || plan.has_fault(|what| *what == FaultKind::Disagreement);
        if self.disagreements.load(Ordering::Relaxed) > 0 && !may_disagree {
            let what = "a server has logged that a shard disagrees with shard 0";
            outcome.violation.get_or_insert(Violation::new("SMS", what));
        }
        let may_differ = may_disagree
            || plan.has_fault(|what| {
                use FaultKind::{Diverge, Divergence, WrongValue};
                matches!(what, Diverge { .. } | Divergence | WrongValue { .. })
            });
        if self.differences.load(Ordering::Relaxed) > 0 && !may_differ {
            let what = "a server has logged that the replicas differ";
            outcome.violation.get_or_insert(Violation::new("SMS", what));
        }
        outcome
    }

    /// Returns the counter of such events; `None` if no oracle counts them.
    fn counter(&self, metadata: &Metadata<'_>) -> Option<&AtomicU64> {
        let is_in = |module: &&str| metadata.target().ends_with(module);
        match *metadata.level() <= Level::WARN {
            true if is_in(&CONSISTENCY_MODULE) => Some(&self.differences),
            true if is_in(&ORDER_MODULE) => Some(&self.disagreements),
            true if MODULES.iter().any(is_in) => Some(&self.warnings),
            _ => None,
        }
    }

    fn line(&self, event: &Event<'_>) -> String {
        let ms = TimeHandle::try_current().map_or(0, |clock| clock.elapsed().as_millis());
        let machines = self.machines.lock();
        let entered = machines.entered.as_ref();
        let machine = entered.map_or("", |id| &machines.names[id.into_u64() as usize - 1]);
        let mut line = format!("{ms:>7} ms  {machine}: {}", event.metadata().level());
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        line
    }
}

impl Subscriber for ServerLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let is_simulators = metadata.target().starts_with("madsim");
        match metadata.is_span() {
            true => is_printed() && is_simulators,
            false => is_printed() && !is_simulators || self.counter(metadata).is_some(),
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match is_printed() {
            true => LevelFilter::INFO,
            false => LevelFilter::WARN,
        })
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        if let Some(machine) = span.parent() {
            return machine.clone();
        }
        let mut name = String::new();
        span.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "name" {
                name = format!("{value:?}").replace('"', "");
            }
        });
        let names = &mut self.machines.lock().names;
        names.push(name);
        Id::from_u64(names.len() as u64)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        if let Some(counter) = self.counter(event.metadata()) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        if is_printed() {
            outln!("{}", self.line(event));
        }
    }

    fn enter(&self, machine: &Id) {
        self.machines.lock().entered = Some(machine.clone());
    }

    fn exit(&self, _: &Id) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An oracle that watches a module which has moved would never fail.
    #[test]
    fn the_watched_modules_log() {
        for module in MODULES.iter().chain(&[CONSISTENCY_MODULE, ORDER_MODULE]) {
            let path = module.replace("::", "/");
            let path = format!("{}/../src/{path}.rs", env!("CARGO_MANIFEST_DIR"));
            let source = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(source.contains("tracing::"), "{path} logs nothing");
        }
    }
}
