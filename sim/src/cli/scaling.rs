//! `cargo sim scaling`: prints the simulated write rate of clusters of several sizes, and the work of their busiest nodes.

use std::{process::ExitCode, thread, time::Duration};

use sisyphus_sim_core::scaling::{
    API_SERVERS, BYTES_PER_SECOND, CLIENTS_PER_NODE, Conditions, SMALL_BYTES, SMALL_WRITERS,
    ScalingLoad, VALUE_BYTES, write_rate_under,
};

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
    /// Send the requests of Kubernetes, with the watches of three API servers, instead of puts.
    #[arg(long)]
    kubernetes: bool,
    /// Have 1,024 clients update small values, with three watches of all of them, instead of large puts.
    #[arg(long, conflicts_with = "kubernetes")]
    small: bool,
    /// Time that a packet takes from one node to another, in milliseconds.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(0..=50))]
    delay_ms: u64,
}

/// Measures each cluster, and prints its rate beside that of the first one with shards.
#[expect(clippy::disallowed_methods, reason = "each run needs a fresh thread")]
pub(super) fn execute(args: ScalingArgs) -> Result<ExitCode, String> {
    let ScalingArgs {
        nodes,
        shards,
        kubernetes,
        small,
        delay_ms,
    } = args;
    let clients = format!("On each, {CLIENTS_PER_NODE} clients");
    let (load, requests) = if kubernetes {
        let requests = format!(
            "{clients} update objects of 2 to 8 KiB, which {API_SERVERS} API servers watch"
        );
        (ScalingLoad::Kubernetes, requests)
    } else if small {
        let requests = format!(
            "{SMALL_WRITERS} clients update values of {SMALL_BYTES} bytes, which {API_SERVERS} nodes watch"
        );
        (ScalingLoad::SmallUpdates, requests)
    } else {
        (
            ScalingLoad::Puts,
            format!("{clients} write {} KiB", VALUE_BYTES >> 10),
        )
    };
    let delay = Duration::from_millis(delay_ms);
    out!(
        "Simulated: each node has {} MB/s for its disk and for each direction of its link. \
         {requests}. A packet takes {delay_ms} ms. CPU time is free, so the work for a write is counted on the busiest node.\n\n",
        BYTES_PER_SECOND / 1_000_000,
    );
    out!(
        "| nodes | shards | writes per simulated second | ratio | busiest disk, sender, receiver | frames | batches of frames | entries | syncs | failed |\n|---|---|---|---|---|---|---|---|---|---|\n"
    );
    let clusters = nodes.iter().map(|nodes| (*nodes, shards));
    let mut first = None;
    for (nodes, shards) in clusters.chain(nodes.first().map(|nodes| (*nodes, 1))) {
        let measured =
            thread::spawn(move || write_rate_under(nodes, shards, Conditions { load, delay }))
                .join();
        let measured = measured.map_err(|_| "the run has panicked")??;
        let (rate, errors, [disk, sender, receiver]) =
            (measured.rate, measured.errors, measured.busiest);
        let work = measured.work.map(|count| format!("{count:.2}")).join(" | ");
        let example = errors.first().map(|error| format!(", such as: {error}"));
        let failed = format!("{}{}", errors.len(), example.unwrap_or_default());
        let ratio = rate / *first.get_or_insert(rate);
        out!(
            "| {nodes} | {shards} | {rate:.0} | {ratio:.2} | {disk}, {sender}, {receiver} % | {work} | {failed} |\n"
        );
    }
    Ok(ExitCode::SUCCESS)
}
