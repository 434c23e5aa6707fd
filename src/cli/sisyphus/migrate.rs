//! `sisyphus migrate`: converts a directory of release 0.1.

use std::path::PathBuf;

use clap::Args;

use super::{ProgramError, run::say};
use crate::{cli::progress::ForegroundBar, migration::migrate_with_progress};

/// The number of steps of the progress bar.
const STEPS: u64 = 1_000;

/// The arguments of `migrate`.
#[derive(Debug, Args)]
pub(super) struct Migrate {
    /// Data directory of a stopped node, or directory of an embedded store; it is only read
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Empty or new directory for the result
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
}

impl Migrate {
    /// Writes the new directory.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let bar = ForegroundBar::new(STEPS, "{wide_bar} {percent}%");
        let report = |share: f64| bar.set_position((share * STEPS as f64) as u64);
        let migrated = migrate_with_progress(&self.from, &self.to, &report).await;
        bar.finish();
        say(migrated?.describe(&self.from, &self.to));
        Ok(())
    }
}
