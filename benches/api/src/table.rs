//! The table of results.

use sisyphus_bench_api::text;

use crate::{Figure, workloads::Baseline};

/// The figures of one round: SisyphusDB's, and the baseline's. Those of a run that has failed or was left out are empty.
pub type RoundFigures = [Vec<Figure>; 2];

/// The results of a workload beside one baseline.
pub struct WorkloadResult {
    pub workload: &'static str,
    pub baseline: Baseline,
    /// The rounds of each size.
    pub sizes: Vec<Vec<RoundFigures>>,
}

impl WorkloadResult {
    /// Returns one figure for each row.
    pub fn metrics(&self) -> impl Iterator<Item = &Figure> {
        let rounds = || self.sizes.iter().flatten();
        let longest_of = |side: usize| {
            let runs = rounds().map(|round| &round[side]);
            runs.filter(|it| !it.is_empty()).max_by_key(|it| it.len())
        };
        let side = usize::from(self.baseline != Baseline::Etcd);
        let longest = longest_of(side).or_else(|| longest_of(1 - side));
        let has_elections = rounds()
            .flatten()
            .flatten()
            .any(|it| it.name == "elections" && it.value > 0.0);
        longest
            .into_iter()
            .flatten()
            .filter(move |it| it.name != "elections" || has_elections)
    }

    /// Returns its lines of the table.
    pub fn rows(&self) -> String {
        let mut title = match self.baseline {
            Baseline::Etcd => vec![self.workload.to_owned()],
            other => vec![
                self.workload.to_owned(),
                format!("  beside {}", other.name()),
            ],
        }
        .into_iter();
        let line = |metric: &Figure| {
            let cells = self.sizes.iter().map(|rounds| {
                let [ours, other] = medians(rounds, metric);
                [
                    ours,
                    other,
                    ratio(rounds, metric),
                    worst_ratio(rounds, metric),
                ]
                .map(text)
            });
            let name = format!("{} {}", metric.name, metric.unit);
            row(&title.next().unwrap_or_default(), &name, cells)
        };
        self.metrics().map(line).collect()
    }
}

/// Returns the names of the columns.
pub fn heading(scales: &[usize]) -> String {
    let cells = |scale| [&format!("ours {scale}x"), "theirs", "ratio", "worst"].map(str::to_owned);
    row("workload", "metric", scales.iter().map(cells))
}

/// Returns the ratio of SisyphusDB's median to the baseline's.
pub fn ratio(rounds: &[RoundFigures], metric: &Figure) -> Option<f64> {
    let [ours, other] = medians(rounds, metric);
    Some(ours? / other?).filter(|it| it.is_finite())
}

/// Returns the ratio of the round that is least favourable to SisyphusDB.
fn worst_ratio(rounds: &[RoundFigures], metric: &Figure) -> Option<f64> {
    let ratios = rounds.chunks(1).filter_map(|round| ratio(round, metric));
    ratios.reduce(if metric.is_rate() { f64::min } else { f64::max })
}

/// Returns the medians of both sides, the higher one of an even number.
fn medians(rounds: &[RoundFigures], metric: &Figure) -> [Option<f64>; 2] {
    [0, 1].map(|side| {
        let figures = rounds.iter().flat_map(|round| &round[side]);
        let same = figures.filter(|it| (it.name, it.unit) == (metric.name, metric.unit));
        let mut values = Vec::from_iter(same.map(|it| it.value));
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied()
    })
}

fn row(workload: &str, metric: &str, sizes: impl Iterator<Item = [String; 4]>) -> String {
    let mut row = format!("{workload:<25} {metric:<23}");
    for [ours, other, ratio, worst] in sizes {
        row += &format!(" {ours:>9} {other:>7} {ratio:>5} {worst:>5}");
    }
    row + "\n"
}
