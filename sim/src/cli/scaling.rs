//! `cargo sim scaling`: prints the simulated write rate of clusters of several sizes.

use std::{process::ExitCode, thread};

use sisyphus_sim_core::scaling::{BYTES_PER_SECOND, CLIENTS_PER_NODE, VALUE_BYTES, write_rate};

use crate::output::out;

/// The arguments of `cargo sim scaling`.
#[derive(Debug, clap::Args)]
pub(super) struct ScalingArgs {
    /// Numbers of nodes. The first is also measured with one shard.
    #[arg(long, value_delimiter = ',', default_value = "3,6,12", value_parser = clap::value_parser!(u64).range(1..=16))]
    nodes: Vec<u64>,
    /// Number of shards.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(2..=64))]
    shards: u32,
}

/// Measures each cluster, and prints its rate beside that of the first one with shards.
#[expect(clippy::disallowed_methods, reason = "each run needs a fresh thread")]
pub(super) fn execute(ScalingArgs { nodes, shards }: ScalingArgs) -> Result<ExitCode, String> {
    out!(
        "Simulated: each node has {} MB/s for its disk and for each direction of its link, and {CLIENTS_PER_NODE} clients that \
         write {} KiB. CPU time is free.\n\n",
        BYTES_PER_SECOND / 1_000_000,
        VALUE_BYTES >> 10
    );
    out!(
        "| nodes | shards | writes per simulated second | ratio | failed |\n|---|---|---|---|---|\n"
    );
    let clusters = nodes.iter().map(|nodes| (*nodes, shards));
    let mut first = None;
    for (nodes, shards) in clusters.chain(nodes.first().map(|nodes| (*nodes, 1))) {
        let measured = thread::spawn(move || write_rate(nodes, shards)).join();
        let (rate, errors) = measured.map_err(|_| "the run has panicked")??;
        let example = errors.first().map(|error| format!(", such as: {error}"));
        let failed = format!("{}{}", errors.len(), example.unwrap_or_default());
        let ratio = rate / *first.get_or_insert(rate);
        out!("| {nodes} | {shards} | {rate:.0} | {ratio:.2} | {failed} |\n");
    }
    Ok(ExitCode::SUCCESS)
}
