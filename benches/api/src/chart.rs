//! The chart of the ratios to etcd, as SVG. A bar to the right is in favour of SisyphusDB.

use crate::{
    Figure,
    table::{RoundFigures, WorkloadResult, ratio},
    workloads::Baseline,
};

/// A column of the chart: its title, and the metrics of which it shows the least favourable one.
type ChartPanel = (&'static str, fn(&Figure) -> bool);

const PANELS: [ChartPanel; 3] = [
    ("rate", Figure::is_rate),
    ("CPU time", |it| {
        it.name.starts_with("CPU") && it.name != "CPU until idle"
    }),
    ("peak memory", |it| it.name == "peak memory"),
];

/// Lengths, in pixels.
const NAMES_WIDTH: f64 = 180.0;
const PANEL_WIDTH: f64 = 230.0;
const DOUBLING_WIDTH: f64 = 32.0;
const HEADING_HEIGHT: f64 = 70.0;
const ROW_HEIGHT: f64 = 20.0;
const BARS_HEIGHT: f64 = 14.0;

/// The number of doublings at which a bar is cut.
const DOUBLINGS_MAX: i32 = 3;

const LEGEND: &str = "Times better (blue) or worse (orange) than etcd, cut at 8.";
const SIZES_LEGEND: &str = " Pale bars are for the larger size.";

/// Returns the chart of these results.
pub fn draw(results: &[WorkloadResult]) -> String {
    let results = Vec::from_iter(results.iter().filter(|it| it.baseline == Baseline::Etcd));
    let width = NAMES_WIDTH + PANEL_WIDTH * PANELS.len() as f64;
    let top = |row: usize| HEADING_HEIGHT + ROW_HEIGHT * row as f64;
    let height = top(results.len());
    let mut legend = LEGEND.to_owned();
    if results.iter().any(|it| it.sizes.len() > 1) {
        legend += SIZES_LEGEND;
    }
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="12">"#
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        label(width / 2.0, ROW_HEIGHT, "middle", &legend),
    ];
    for (row, result) in results.iter().enumerate() {
        lines.push(label(
            NAMES_WIDTH,
            top(row) + BARS_HEIGHT / 2.0,
            "end",
            result.workload,
        ));
    }
    for (column, (title, shows)) in PANELS.into_iter().enumerate() {
        let middle = NAMES_WIDTH + PANEL_WIDTH * (column as f64 + 0.5);
        lines.push(label(middle, 2.0 * ROW_HEIGHT, "middle", title));
        for doublings in -DOUBLINGS_MAX..=DOUBLINGS_MAX {
            let x = middle + DOUBLING_WIDTH * f64::from(doublings);
            lines.push(label(
                x,
                3.0 * ROW_HEIGHT,
                "middle",
                &(1 << doublings.abs()).to_string(),
            ));
            lines.push(format!(
                r#"<path d="M{x} {HEADING_HEIGHT}V{height}" stroke="gainsboro"/>"#
            ));
        }
        for (row, result) in results.iter().enumerate() {
            lines.extend(bars(result, shows, middle, top(row)));
        }
    }
    lines.join("\n") + "\n</svg>\n"
}

/// Returns the bars of a workload in one panel, one for each size.
fn bars(
    result: &WorkloadResult,
    shows: fn(&Figure) -> bool,
    middle: f64,
    top: f64,
) -> impl Iterator<Item = String> {
    let height = BARS_HEIGHT / result.sizes.len() as f64;
    let bar = move |(size, rounds): (usize, &Vec<RoundFigures>)| {
        let metrics = result.metrics().filter(|it| shows(it));
        let least = metrics
            .filter_map(|it| advantage(rounds, it))
            .reduce(f64::min)?;
        let width = DOUBLING_WIDTH * least.abs().min(DOUBLINGS_MAX.into());
        let (x, colour) = if least < 0.0 {
            (middle - width, "darkorange")
        } else {
            (middle, "steelblue")
        };
        let y = top + height * size as f64;
        let opacity = if size == 0 { 1.0 } else { 0.5 };
        let area = format!(r#"x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}""#);
        Some(format!(
            r#"<rect {area} fill="{colour}" opacity="{opacity}"/>"#
        ))
    };
    result.sizes.iter().enumerate().filter_map(bar)
}

/// Returns the number of doublings by which SisyphusDB is better.
fn advantage(rounds: &[RoundFigures], metric: &Figure) -> Option<f64> {
    let doublings = ratio(rounds, metric)?.log2();
    Some(if metric.is_rate() {
        doublings
    } else {
        -doublings
    })
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(
        r#"<text x="{x}" y="{y}" text-anchor="{anchor}" dominant-baseline="middle">{text}</text>"#
    )
}
