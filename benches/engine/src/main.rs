//! Benchmark of the storage engine. It runs the same workloads with the same settings on RocksDB and fjall,
//! if they are built in.
//!
//! ```text
//! cargo run --release -p sisyphus-bench                                  our engine only
//! cargo run --release -p sisyphus-bench --features rocksdb,fjall         all three
//!     -- --entries 1000000,5000000 --only read --rounds 1 --dir /mnt/nvme
//! ```
//! These variables link the system's RocksDB instead of building it, which takes half an hour (Debian and
//! Ubuntu: `apt-get install librocksdb-dev libclang-dev`):
//! ```text
//! export ROCKSDB_LIB_DIR=/usr/lib/x86_64-linux-gnu ROCKSDB_INCLUDE_DIR=/usr/include
//! export LIBCLANG_PATH=/usr/lib/llvm-14/lib          # or wherever libclang.so is
//! ```
//! Every workload of every engine runs in its own process, so that memory is measured separately. The
//! engines take turns, so that a disturbance of the machine affects all of them.
//!
//! # Reasons for ratios below 1
//! * Write amplification: each record of the log has a header of 40 bytes, which tells a torn tail from
//!   corruption. A group of writers shares one header, and a single writer does not.
//! * Bytes on disk: RocksDB erases version numbers in its last level. Here they are the revisions that
//!   clients see.
//! * Peak memory: it consists of a full cache and the memtables, which keep a node of a skip list beside each
//!   key and value.
//! * Absent keys and scans: they consult every table of level 0. A lower `level0_tables_max` trades that for
//!   more writes.
//! * Opening: it writes and syncs the unsynced part of the log again, so that recovered records cannot be lost
//!   later.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a benchmark needs clocks, threads, files and processes"
)]

mod child;
mod data;
mod engines;
mod machine;
mod parent;
mod table;

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;

/// Compares the storage engine with RocksDB and fjall.
#[derive(Clone, Debug, Parser)]
#[command(about)]
struct Options {
    /// Numbers of entries, each with a key of 16 bytes and a value of 100. Prints one table per number.
    #[arg(long, value_delimiter = ',', default_value = "1000000")]
    entries: Vec<u64>,
    /// Runs only the workloads with this text in a row's name.
    #[arg(long)]
    only: Option<String>,
    /// Number of runs of each workload. The table shows the median.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Folder for the data. Its disk is measured.
    #[arg(long, default_value = "target/bench")]
    dir: PathBuf,
    /// Runs one workload of one engine. The program starts itself in this way.
    #[arg(long, hide = true, num_args = 2)]
    child: Option<Vec<String>>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let done = match options.child.as_deref() {
        Some([engine, work]) => child::run(engine, work, &options),
        _ => parent::run(&options),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sisyphus-bench: {error}");
            ExitCode::FAILURE
        }
    }
}
