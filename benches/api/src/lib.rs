//! The common parts of the benchmarks of real processes: clusters, their clients, and meters.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a benchmark needs clocks, files and tasks"
)]

pub mod cluster;
pub mod counts;
#[path = "../../../src/cli/sicli/workload/bare_grpc.rs"]
pub mod grpc;
pub mod load;
pub mod probes;
pub mod signals;
pub mod store;
pub mod usage;

/// Any error ends a workload.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// One figure of a workload. Less is better for those whose unit is not a rate.
#[derive(Clone)]
pub struct Figure {
    /// The name of its row.
    pub name: &'static str,
    /// The unit, which ends in `/s` for a rate.
    pub unit: &'static str,
    /// The measured value.
    pub value: f64,
}

/// Creates a figure.
pub fn figure(name: &'static str, unit: &'static str, value: f64) -> Figure {
    Figure { name, unit, value }
}

impl Figure {
    /// Returns true if more is better.
    pub fn is_rate(&self) -> bool {
        self.unit.ends_with("/s")
    }
}

/// Formats a value for a table; a dash if it is missing.
pub fn text(value: Option<f64>) -> String {
    match value.filter(|it| it.is_finite()) {
        Some(value) if value >= 100.0 => format!("{value:.0}"),
        Some(value) => format!("{value:.2}"),
        None => "-".to_owned(),
    }
}
