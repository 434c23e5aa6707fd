//! `sisyphus salvage`: continues a node whose log is damaged in a copy of its data directory.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;

use super::{ProgramError, force_new_cluster::describe_skipped, run::say, serve::ConfigSource};
use crate::{
    env::{Clock, Disk, DiskError, DiskResult, OsDisk, ReadOnlyDisk},
    lifecycle::StartError,
    node::{self, ForcedCluster},
};

/// The arguments of `salvage`.
#[derive(Debug, Args)]
pub(super) struct SalvageArguments {
    /// Empty or new directory for the copy
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    source: ConfigSource,
}

impl SalvageArguments {
    /// Writes the copy, and prints what it lacks.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let config = self.source.load()?;
        let (from, to) = (&config.data_dir, &self.to);
        let failed = |dir: &Path, error| StartError::Node {
            dir: dir.display().to_string(),
            error,
        };
        let source = open_source(from, to).map_err(|error| failed(from, error.into()))?;
        // Errors concern the original until the copy begins.
        let mut concerned = from;
        let open_target = || {
            concerned = to;
            Ok(Arc::new(OsDisk::open(to)?) as Arc<dyn Disk>)
        };
        let clock = Clock::system();
        let salvaged = node::salvage(Arc::new(source), open_target, &config.limits, &clock).await;
        let salvaged = salvaged.map_err(|error| failed(concerned, error))?;
        say(describe(&salvaged, from, to));
        Ok(())
    }
}

/// Opens the original for reading. Errors: its node runs, or the copy would lie within it.
fn open_source(from: &Path, to: &Path) -> DiskResult<ReadOnlyDisk> {
    let source = ReadOnlyDisk::source_of(from, to).map_err(|error| match error.kind {
        ErrorKind::ResourceBusy => DiskError {
            reason: "the node runs: stop it first".to_owned(),
            ..error
        },
        _ => error,
    })?;
    let reason = "it lies within the data directory: choose another --to";
    let to = to.to_string_lossy();
    source.ok_or_else(|| DiskError::because("create", &to, ErrorKind::InvalidInput, reason))
}

fn describe(salvaged: &ForcedCluster, from: &Path, to: &Path) -> String {
    let recovery = &salvaged.recovery;
    let others = match recovery.others.is_empty() {
        true => "",
        false => " Never start the other members again on their present data.",
    };
    format!(
        "{} has the intact entries up to {}, and {} is unchanged.\n\
         {}\n\
         Start {} on the copy, where it is the only voter.{others}",
        to.display(),
        recovery.last.index,
        from.display(),
        describe_skipped(&salvaged.skipped),
        recovery.node,
    )
}
