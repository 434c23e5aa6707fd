//! Totals over the runs of a campaign.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    plan::{Plan, Trigger, kind},
    seed::SeedOutcome,
    side_run::SideKind,
    world::OperationCounts,
};

/// Totals over runs.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// The number of runs.
    pub seeds: u64,
    /// The number of failed runs by oracle.
    pub failed: BTreeMap<&'static str, u64>,
    operations: OperationCounts,
    /// Injected faults by kind.
    injected: BTreeMap<String, u64>,
    /// Faults by kind of trigger: (planned, injected).
    triggers: BTreeMap<&'static str, (u64, u64)>,
    simulated_ms: u64,
    /// The CPU time of all runs, side runs included.
    cpu_us: u64,
    /// The side runs by kind: (number, CPU time in microseconds).
    sides: BTreeMap<SideKind, (u64, u64)>,
    events: u64,
}

impl Totals {
    /// Adds one seed.
    pub fn add(&mut self, plan: &Plan, seed: &SeedOutcome) {
        for (side, outcome) in &seed.sides {
            let (runs, cpu_us) = self.sides.entry(side.kind()).or_default();
            *runs += 1;
            *cpu_us += outcome.cpu_us;
        }
        let outcome = &seed.cluster;
        self.seeds += 1;
        self.simulated_ms += outcome.simulated_ms;
        self.cpu_us += seed.cpu_us();
        self.events += outcome.events;
        if let Some(violation) = seed.violation() {
            *self.failed.entry(violation.oracle).or_default() += 1;
        }
        for fault in &plan.faults {
            self.triggers.entry(trigger(&fault.when)).or_default().0 += 1;
        }
        for strike in &outcome.strikes {
            let fault = &plan.faults[strike.place];
            *self.injected.entry(kind(&fault.what)).or_default() += 1;
            self.triggers.entry(trigger(&fault.when)).or_default().1 += 1;
        }
        let OperationCounts {
            done,
            failed,
            unknown,
        } = outcome.operations;
        self.operations.done += done;
        self.operations.failed += failed;
        self.operations.unknown += unknown;
    }

    /// The number of failed runs.
    pub fn failures(&self) -> u64 {
        self.failed.values().sum()
    }

    /// The mean CPU time per seed with its side runs, in milliseconds.
    pub fn cpu_ms_per_seed(&self) -> f64 {
        self.cpu_us as f64 / 1_000.0 / self.seeds.max(1) as f64
    }

    /// The simulated time of all runs, in seconds.
    pub fn simulated_s(&self) -> f64 {
        self.simulated_ms as f64 / 1_000.0
    }

    /// Simulated time divided by CPU time.
    pub fn speedup(&self) -> f64 {
        self.simulated_s() * 1e6 / self.cpu_us.max(1) as f64
    }

    /// The progress after the wall time `elapsed`, in one line.
    pub fn progress_line(&self, elapsed: Duration) -> String {
        let failed = match self.failures() {
            0 => "0 failed".to_owned(),
            failures => format!("{failures} failed ({})", counts(&self.failed)),
        };
        let seconds = elapsed.as_secs_f64();
        format!(
            "{:.1} seeds/s, simulated time {:.0} × wall time, {failed}",
            self.seeds as f64 / seconds,
            self.simulated_s() / seconds,
        )
    }

    /// The summary of a campaign that took `elapsed` with so many parallel jobs.
    pub fn summary(&self, elapsed: Duration, jobs: usize) -> String {
        let OperationCounts {
            done,
            failed,
            unknown,
        } = self.operations;
        let seeds = self.seeds.max(1) as f64;
        format!(
            "{} seeds in {:.1} s with {jobs} jobs: {}\n\
             mean per seed: {:.0} ms CPU for {:.1} s simulated time ({:.0} ×), {:.0} events, {:.1} faults\n\
             side runs, included in that CPU time: {}\n\
             client operations: {done} done, {failed} not done, {unknown} unknown\n\
             faults injected: {}\n\
             injected of planned, by trigger: {}",
            self.seeds,
            elapsed.as_secs_f64(),
            self.progress_line(elapsed),
            self.cpu_ms_per_seed(),
            self.simulated_s() / seeds,
            self.speedup(),
            self.events as f64 / seeds,
            self.injected.values().sum::<u64>() as f64 / seeds,
            self.sides_text(),
            counts(&self.injected),
            self.triggers_text(),
        )
    }

    /// The totals as a line of JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::json!({
            "seeds": self.seeds,
            "failed": self.failed,
            "cpu_ms_per_seed": self.cpu_ms_per_seed(),
            "simulated_s": self.simulated_s(),
            "operations": {
                "done": self.operations.done,
                "not_done": self.operations.failed,
                "unknown": self.operations.unknown,
            },
            "faults": self.injected,
        })
    }

    fn sides_text(&self) -> String {
        let texts = self.sides.iter().map(|(kind, (runs, cpu_us))| {
            let ms = *cpu_us as f64 / 1_000.0 / self.seeds.max(1) as f64;
            format!("{runs} {} ({ms:.1} ms per seed)", kind.name())
        });
        texts.collect::<Vec<_>>().join(", ")
    }

    fn triggers_text(&self) -> String {
        let triggers = self.triggers.iter();
        let texts =
            triggers.map(|(name, (planned, injected))| format!("{name} {injected} of {planned}"));
        texts.collect::<Vec<_>>().join(", ")
    }
}

/// The kind of trigger that a fault waits for.
fn trigger(when: &Trigger) -> &'static str {
    match when {
        Trigger::At { .. } => "time",
        Trigger::Event { .. } => "event",
        Trigger::State { .. } => "condition",
        Trigger::Healing | Trigger::Settled | Trigger::Audited => "phase",
    }
}

fn counts<K: std::fmt::Display>(counts: &BTreeMap<K, u64>) -> String {
    let texts: Vec<String> = counts.iter().map(|(k, n)| format!("{n} {k}")).collect();
    match texts.is_empty() {
        true => "none".to_owned(),
        false => texts.join(", "),
    }
}
