//! The table of results.

use crate::Figure;

/// The figures of all rounds of one workload on one store.
#[derive(Default)]
pub struct RoundFigures(Vec<Vec<Figure>>);

impl RoundFigures {
    /// Adds a round.
    pub fn add(&mut self, figures: Vec<Figure>) {
        self.0.push(figures);
    }

    /// Returns the median of a figure, the higher one of an even number; `None` if no round has it.
    fn median(&self, of: &Figure) -> Option<f64> {
        let same = (self.0.iter().flatten()).filter(|it| (it.name, it.unit) == (of.name, of.unit));
        let mut values = Vec::from_iter(same.map(|it| it.value));
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied()
    }
}

/// Prints the names of the columns. Each ratio is that of SisyphusDB to the column before it.
pub fn print_heading() {
    let columns = ["sisyphus", "etcd", "ratio", "floor", "ratio"];
    print_row("workload", "size", "metric", columns.map(str::to_owned));
}

/// Prints the rows of a workload, from the rounds of SisyphusDB and of etcd, and those of its floor.
pub fn print_rows(name: &str, scale: usize, stores: &[RoundFigures; 2], floors: &RoundFigures) {
    let rounds = stores.iter().flat_map(|it| &it.0);
    let longest = rounds.max_by_key(|figures| figures.len());
    for (row, figure) in longest.into_iter().flatten().enumerate() {
        let [ours, etcd] = stores.each_ref().map(|it| it.median(figure));
        if figure.name == "elections" && ours.unwrap_or(0.0) + etcd.unwrap_or(0.0) == 0.0 {
            continue;
        }
        let floor = floors.median(figure);
        let ratio = |other: Option<f64>| Some(ours? / other?);
        let mut columns = [ours, etcd, ratio(etcd), floor, ratio(floor)].map(text);
        if floor.is_none() {
            columns[3..].fill(String::new());
        }
        let metric = format!("{} {}", figure.name, figure.unit);
        match row {
            0 => print_row(name, &format!("{scale}x"), &metric, columns),
            _ => print_row("", "", &metric, columns),
        }
    }
}

fn text(value: Option<f64>) -> String {
    match value.filter(|it| it.is_finite()) {
        Some(value) if value >= 100.0 => format!("{value:.0}"),
        Some(value) => format!("{value:.2}"),
        None => "-".to_owned(),
    }
}

fn print_row(workload: &str, size: &str, metric: &str, columns: [String; 5]) {
    let [ours, etcd, to_etcd, floor, to_floor] = columns;
    let row = format!(
        "{workload:<25} {size:>4}  {metric:<24} {ours:>9} {etcd:>9} {to_etcd:>6} {floor:>9} {to_floor:>6}"
    );
    println!("{}", row.trim_end());
}
