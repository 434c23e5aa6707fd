//! `sisyphus migrate`: converts a directory of release 0.1.

use std::path::{Path, PathBuf};

use clap::Args;

use super::{ProgramError, run::say};
use crate::{
    cli::progress::ForegroundBar,
    migration::{Migrated, migrate_with_progress},
};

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
        say(describe(&migrated?, &self.from, &self.to));
        Ok(())
    }
}

fn describe(migrated: &Migrated, from: &Path, to: &Path) -> String {
    let (from, to) = (from.display(), to.display());
    match migrated {
        Migrated::Node {
            name,
            keys,
            revision,
            unapplied_entries,
        } => format!(
            "migrated {name}: {keys} keys with their history up to revision {revision}, and {unapplied_entries} later log entries\n\
             Migrate every other member. Then start each with its old flags and --data-dir {to}.\n\
             Once this node has started there, never start it on {from} or migrate that again.\n\
             To keep all revisions as 0.1 did, give every member --history forever, also those that join later: the leader's setting decides."
        ),
        Migrated::Store {
            tables,
            log_records,
        } => format!(
            "migrated an embedded store: {tables} tables and {log_records} log records\n\
             Open {to} instead of {from}."
        ),
    }
}
