//! The figures of one mix, and the targets that fail it.

use std::{
    fmt::{self, Display, Formatter},
    ops::RangeBounds,
    time::Duration,
};

use sisyphus_bench_api::{load::p99_ms, text};

use crate::{calm::Calls, greedy::Tally, mix::Group, trial::Phase, watchdog::Observed};

/// The figures of one mix on one server. Those that the end of a node has prevented are `None`.
#[derive(Debug, Default)]
pub struct Report {
    /// The memory budget of each node.
    pub budget_mib: f64,
    /// The peak of memory, and the node that has ended.
    pub memory: Observed,
    /// The last output of that node.
    pub last_log_line: String,
    /// The terms that have begun during the load.
    pub elections: Option<u64>,
    /// The calls of the calm client.
    pub calm: Calls,
    /// The most CPU time for which a probe has waited, or the error of a probe. etcd is not probed.
    pub probe_ms: Option<Result<f64, String>>,
    /// The figures of each group.
    pub groups: Vec<GroupReport>,
    /// The outcome of the large deletion.
    pub deletion: Option<String>,
    /// The error that has kept the mix from being measured.
    pub error: Option<String>,
    /// The duration of the mix, with its set-up.
    pub seconds: f64,
    /// The duration of the set-up.
    pub setup_seconds: f64,
    /// The CPU time of this program during the load.
    pub generator_cpu_s: f64,
    /// The CPU time of all nodes during the load.
    pub nodes_cpu_s: f64,
}

/// The figures of a group of greedy clients.
#[derive(Debug, Default)]
pub struct GroupReport {
    /// True if its rates count for the work of the mix.
    makes_progress: bool,
    /// Its calls in all phases.
    pub tally: Tally,
    /// Its work per second with a tenth of the clients.
    pub capacity: Option<f64>,
    /// Its work per second with all clients.
    pub overloaded: Option<f64>,
}

impl GroupReport {
    /// Creates the report of a group that has not run yet.
    pub fn new(group: &Group) -> GroupReport {
        GroupReport {
            makes_progress: group.makes_progress(),
            ..GroupReport::default()
        }
    }

    fn work_ratio(&self) -> Option<f64> {
        ratio(self.overloaded, self.capacity).filter(|_| self.makes_progress)
    }
}

impl Report {
    /// Describes each reason for which the mix fails.
    pub fn failures(&self) -> Vec<String> {
        let mut failures = Vec::from_iter(self.error.clone());
        if self.is_over_budget() {
            failures.push(format!("{:.0} MiB of memory", self.memory.peak_mib));
        }
        match self.memory.ended {
            Some(node) if self.memory.is_capped => {
                failures.push(format!("node {} was killed at the cap", node + 1))
            }
            Some(node) => failures.push(format!(
                "node {} has ended: {}",
                node + 1,
                self.last_log_line
            )),
            None => {}
        }
        if let Some(elections @ 1..) = self.elections {
            failures.push(format!("elections: {elections}"));
        }
        if let Some(first) = self.calm.failures.first() {
            failures.push(format!(
                "failed calm calls: {}, first a {first}",
                self.calm.failures.len()
            ));
        }
        if self.calm.has_lost_lease {
            failures.push("the calm client has lost its lease".to_owned());
        }
        failures
    }

    /// Returns true if a node has used more memory than its budget.
    pub fn is_over_budget(&self) -> bool {
        self.memory.peak_mib > self.budget_mib
    }

    /// Returns the p99 of the calm gets under overload.
    pub fn get_ms(&self) -> Option<f64> {
        p99_in(&self.calm.gets, Phase::Overload..)
    }

    /// Returns the p99 of the calm puts under overload, before the large deletion.
    pub fn put_ms(&self) -> Option<f64> {
        p99_in(&self.calm.puts, Phase::Overload..Phase::Deletion)
    }

    /// Returns the p99 of the calm puts behind the large deletion.
    pub fn put_behind_deletion_ms(&self) -> Option<f64> {
        p99_in(&self.calm.puts, Phase::Deletion..)
    }

    /// Returns the p99 of the calm gets as a multiple of that beside one greedy client.
    pub fn get_slowdown(&self) -> Option<f64> {
        ratio(self.get_ms(), p99_in(&self.calm.gets, ..=Phase::Baseline))
    }

    /// Returns the p99 of the calm puts as a multiple of that beside one greedy client.
    pub fn put_slowdown(&self) -> Option<f64> {
        ratio(self.put_ms(), p99_in(&self.calm.puts, ..=Phase::Baseline))
    }

    /// Returns the most CPU time for which a probe has waited, if none has failed.
    pub fn probe_delay_ms(&self) -> Option<f64> {
        self.probe_ms.clone()?.ok()
    }

    /// Returns the work under overload as a part of the capacity. The groups' work has different units, so it is the mean of
    /// their ratios.
    pub fn work_ratio(&self) -> Option<f64> {
        let ratios = Vec::from_iter(self.groups.iter().filter_map(GroupReport::work_ratio));
        ratio(Some(ratios.iter().sum()), Some(ratios.len() as f64))
    }

    /// Returns the work per second of the first group under overload.
    pub fn first_rate(&self) -> Option<f64> {
        self.groups.first()?.overloaded
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        writeln!(
            f,
            "  nodes     peak {:.0} of {:.0} MiB; ended {}; elections {}",
            self.memory.peak_mib,
            self.budget_mib,
            u8::from(self.memory.ended.is_some()),
            self.elections
                .map_or("-".to_owned(), |count| count.to_string()),
        )?;
        writeln!(
            f,
            "  calm      failed {} of {}; leases lost {}; p99 of gets {} ms ({} x baseline), of puts {} ms ({} x)",
            self.calm.failures.len(),
            self.calm.gets.len() + self.calm.puts.len(),
            u8::from(self.calm.has_lost_lease),
            text(self.get_ms()),
            text(self.get_slowdown()),
            text(self.put_ms()),
            text(self.put_slowdown()),
        )?;
        if let Some(outcome) = &self.deletion {
            writeln!(
                f,
                "  deletion  {outcome}; p99 of calm puts behind it {} ms",
                text(self.put_behind_deletion_ms())
            )?;
        }
        match &self.probe_ms {
            Some(Ok(ms)) => writeln!(f, "  probes    waited for at most {ms:.1} ms of CPU time")?,
            Some(Err(error)) => writeln!(
                f,
                "  probes    failed: {}",
                error.lines().next().unwrap_or_default()
            )?,
            None => {}
        }
        writeln!(f, "  work      {} of the capacity", text(self.work_ratio()))?;
        writeln!(
            f,
            "  time      set-up {:.1} s; then CPU time of the nodes {:.1} s, of the generator {:.1} s",
            self.setup_seconds, self.nodes_cpu_s, self.generator_cpu_s,
        )?;
        (1..)
            .zip(&self.groups)
            .try_for_each(|(number, group)| writeln!(f, "  group {number}   {group}"))
    }
}

impl Display for GroupReport {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let Tally {
            done,
            refused,
            denied,
            errors,
            first_error,
            received,
        } = &self.tally;
        let read_mb = *received as f64 / 1e6;
        write!(
            f,
            "work {}; read {read_mb:.1} MB; ",
            text(self.work_ratio())
        )?;
        write!(
            f,
            "done {done}, refused {refused}, denied {denied}, errors {errors}"
        )?;
        first_error
            .iter()
            .try_for_each(|error| write!(f, ", first {error}"))
    }
}

/// Returns the p99 of the calls that ended in these phases, in milliseconds; `None` if there are none.
fn p99_in(calls: &[(Phase, Duration)], phases: impl RangeBounds<Phase>) -> Option<f64> {
    let chosen = calls.iter().filter(|(phase, _)| phases.contains(phase));
    Some(p99_ms(chosen.map(|(_, latency)| *latency).collect())).filter(|ms| ms.is_finite())
}

/// Divides two figures; `None` if one is missing, or the divisor is 0.
pub fn ratio(figure: Option<f64>, divisor: Option<f64>) -> Option<f64> {
    Some(figure? / divisor?).filter(|it| it.is_finite())
}
