//! Writes a history of a set, a counter, a bank, a queue or of transactions to standard output, for `benches/checker.sh`.

use std::io::{self, BufWriter, Write};

use clap::Parser;
use sisyphus_checker::generate::{WorkloadKind, WorkloadShape, write_workload};

#[derive(Parser)]
struct WorkloadArguments {
    workload: WorkloadKind,
    operations: usize,
    #[arg(long, default_value_t = 10)]
    clients: usize,
    /// Operations whose outcome is unknown, per mille
    #[arg(long, default_value_t = 50)]
    unknown: u32,
    /// Plant one anomaly
    #[arg(long)]
    mistake: bool,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

fn main() -> io::Result<()> {
    let args = WorkloadArguments::parse();
    let shape = WorkloadShape {
        workload: args.workload,
        operations: args.operations,
        clients: args.clients,
        unknown_per_mille: args.unknown,
        has_mistake: args.mistake,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    write_workload(shape, args.seed, &mut out)?;
    out.flush()
}
