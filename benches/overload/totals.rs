//! The figures of all mixes beside their targets, and their ratios to etcd's.

use std::fmt::{self, Display, Formatter};

use sisyphus_bench_api::text;

use crate::report::{Report, ratio};

/// A figure of a mix; `None` if it was not measured.
type Measure = fn(&Report) -> Option<f64>;

/// The target of a figure.
#[derive(Clone, Copy)]
enum Bound {
    AtMost(f64),
    AtLeast(f64),
    /// The figure is only reported, and less is better.
    None,
}

/// The rows of the table. The first five fail a run.
const TARGETS: [(&str, Bound, Measure); 10] = [
    ("peak memory / budget", Bound::AtMost(1.0), |it| {
        Some(it.memory.peak_mib / it.budget_mib)
    }),
    ("nodes ended", Bound::AtMost(0.0), |it| {
        Some(it.memory.ended.is_some().into())
    }),
    ("elections", Bound::AtMost(0.0), |it| {
        Some(it.elections? as f64)
    }),
    ("calm leases lost", Bound::AtMost(0.0), |it| {
        Some(it.calm.has_lost_lease.into())
    }),
    ("calm calls failed", Bound::AtMost(0.0), |it| {
        Some(it.calm.failures.len() as f64)
    }),
    (
        "calm gets, p99 / baseline",
        Bound::AtMost(10.0),
        Report::get_slowdown,
    ),
    (
        "calm puts, p99 / baseline",
        Bound::AtMost(10.0),
        Report::put_slowdown,
    ),
    (
        "puts behind deletion, p99 ms",
        Bound::None,
        Report::put_behind_deletion_ms,
    ),
    (
        "probe delay, CPU ms",
        Bound::AtMost(20.0),
        Report::probe_delay_ms,
    ),
    ("work / capacity", Bound::AtLeast(0.8), Report::work_ratio),
];

/// The figures that are compared with etcd's.
const COMPARED: [(&str, Measure); 4] = [
    ("peak memory", |it| Some(it.memory.peak_mib)),
    ("p99 of gets", Report::get_ms),
    ("p99 of puts", Report::put_ms),
    ("work of group 1", Report::first_rate),
];

/// The results of a run.
#[derive(Default)]
pub struct Totals {
    /// The report of each mix, with its number.
    reports: Vec<(u64, Report)>,
    /// The ratios to etcd, in the order of [`COMPARED`].
    ratios: [Vec<f64>; COMPARED.len()],
}

impl Totals {
    /// Adds the report of a mix.
    pub fn add(&mut self, number: u64, report: Report) {
        self.reports.push((number, report));
    }

    /// Returns the numbers of the mixes that have failed.
    pub fn failed(&self) -> Vec<u64> {
        let failed = self
            .reports
            .iter()
            .filter(|(_, it)| !it.failures().is_empty());
        failed.map(|(number, _)| *number).collect()
    }

    /// Adds the ratios of a mix to etcd. Returns their lines.
    pub fn compare(&mut self, ours: &Report, etcd: &Report) -> String {
        let mut cells = Vec::new();
        for ((name, measure), ratios) in COMPARED.iter().zip(&mut self.ratios) {
            // A mix that has ended early has only a lower bound of each figure.
            let is_complete = |it: &Report| it.memory.ended.is_none() && it.error.is_none();
            let ratio = ratio(measure(ours), measure(etcd))
                .filter(|_| is_complete(ours) && is_complete(etcd));
            ratios.extend(ratio);
            cells.push(format!("{name} {}", text(ratio)));
        }
        let lines = etcd.to_string();
        let errors = etcd.error.iter().map(String::as_str);
        let lines = lines
            .lines()
            .chain(errors)
            .map(|line| format!("  etcd: {}\n", line.trim()));
        format!(
            "{}  ours / etcd: {}",
            String::from_iter(lines),
            cells.join(", ")
        )
    }

    fn write_row(
        &self,
        f: &mut Formatter,
        (name, bound, measure): (&str, Bound, Measure),
    ) -> fmt::Result {
        let measured = self
            .reports
            .iter()
            .filter_map(|(number, it)| Some((*number, measure(it)?)));
        let mut figures = Vec::from_iter(measured);
        // The worst figure comes first.
        figures.sort_by(|(_, left), (_, right)| right.total_cmp(left));
        if let Bound::AtLeast(_) = bound {
            figures.reverse();
        }
        let [worst, median] =
            [0, figures.len() / 2].map(|at| text(figures.get(at).map(|(_, it)| *it)));
        let missed = figures
            .iter()
            .filter(|(_, figure)| bound.is_missed_by(*figure));
        let missed = Vec::from_iter(missed.map(|(number, _)| *number));
        let target = bound.to_string();
        let counts = format!("{}/{}", missed.len(), figures.len());
        writeln!(
            f,
            "{name:<29} {target:>7} {median:>7} {worst:>7} {counts:>7}  {}",
            list(&missed)
        )
    }
}

impl Bound {
    fn is_missed_by(self, figure: f64) -> bool {
        match self {
            Bound::AtMost(limit) => figure > limit,
            Bound::AtLeast(limit) => figure < limit,
            Bound::None => false,
        }
    }
}

impl Display for Bound {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        match self {
            Bound::AtMost(limit) => write!(f, "<= {limit}"),
            Bound::AtLeast(limit) => write!(f, ">= {limit}"),
            Bound::None => write!(f, "-"),
        }
    }
}

impl Display for Totals {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let failed = self.failed();
        writeln!(
            f,
            "{} of {} mixes have failed {}",
            failed.len(),
            self.reports.len(),
            list(&failed)
        )?;
        writeln!(
            f,
            "{:<29}  target  median   worst  missed  mixes, the worst first",
            "figure"
        )?;
        TARGETS
            .into_iter()
            .try_for_each(|row| self.write_row(f, row))?;
        let groups = || self.reports.iter().flat_map(|(_, it)| &it.groups);
        writeln!(
            f,
            "greedy calls: done {}, refused {}, errors {}",
            groups().map(|it| it.tally.done).sum::<u64>(),
            groups().map(|it| it.tally.refused).sum::<u64>(),
            groups().map(|it| it.tally.errors).sum::<u64>(),
        )?;
        for ((name, _), ratios) in COMPARED.iter().zip(&self.ratios) {
            let mut sorted = ratios.clone();
            sorted.sort_by(f64::total_cmp);
            if let Some(median) = sorted.get(sorted.len() / 2) {
                writeln!(
                    f,
                    "ours / etcd, median of {} mixes: {name} {median:.2}",
                    sorted.len()
                )?;
            }
        }
        Ok(())
    }
}

/// Formats numbers of mixes as `--mix` takes them.
fn list(numbers: &[u64]) -> String {
    Vec::from_iter(numbers.iter().map(u64::to_string)).join(",")
}
