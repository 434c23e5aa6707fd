//! `sisyphus force-new-cluster`: restores service from one survivor after permanent loss of the majority.

use std::{ops::RangeInclusive, sync::Arc};

use clap::Args;

use super::{ProgramError, run::say, serve::ConfigSource};
use crate::{
    env::{Clock, OsDisk},
    lifecycle::StartError,
    node::{ForceOptions, Recovery, force_with},
    types::Index,
};

/// The arguments of `force-new-cluster`.
#[derive(Debug, Args)]
#[command(alias = "recover")]
pub(super) struct ForceNewCluster {
    /// Apply the change; without this flag only its consequences are printed
    #[arg(long, alias = "discard-the-others")]
    discard_other_members: bool,
    /// Accept a damaged log: keep all its intact entries, and lose the writes in the others
    #[arg(long)]
    skip_damaged_entries: bool,
    #[command(flatten)]
    source: ConfigSource,
}

impl ForceNewCluster {
    /// Makes this node the only voter, or prints the consequences of doing so.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let confirmed = self.discard_other_members;
        let config = self.source.load()?;
        let dir = config.data_dir.display().to_string();
        let failed = |error| StartError::Node {
            dir: dir.clone(),
            error,
        };
        let opened = OsDisk::open(&config.data_dir);
        let disk = Arc::new(opened.map_err(|error| failed(error.into()))?);
        let options = ForceOptions {
            is_confirmed: confirmed,
            skips_damage: self.skip_damaged_entries,
        };
        let forced = force_with(disk, &config.limits, &Clock::system(), options).await;
        let forced = forced.map_err(failed)?;
        say(describe(&forced.recovery, confirmed));
        if options.skips_damage {
            say(describe_skipped(&forced.skipped));
        }
        Ok(())
    }
}

/// Describes the entries that a damaged log has lost.
pub(super) fn describe_skipped(skipped: &[RangeInclusive<Index>]) -> String {
    if skipped.is_empty() {
        return "Damaged entries: none before the last intact one. If the log has lost its end, the writes there are lost.".to_owned();
    }
    let describe = |range: &RangeInclusive<Index>| match (range.start(), range.end()) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first} to {last}"),
    };
    let ranges: Vec<String> = skipped.iter().map(describe).collect();
    format!(
        "Damaged entries, whose writes are lost: {}. Later writes can get other revisions and outcomes than their clients saw.",
        ranges.join(", ")
    )
}

fn describe(recovery: &Recovery, confirmed: bool) -> String {
    let Recovery { node, last, .. } = recovery;
    let shard = recovery.shard.0;
    let others: Vec<String> = recovery.others.iter().map(ToString::to_string).collect();
    let others = if others.is_empty() {
        "none".to_owned()
    } else {
        format!(
            "{}. Never start them again on their present data: empty their data directories",
            others.join(", ")
        )
    };
    let summary = match confirmed {
        true => {
            format!(
                "shard {shard}: {node} is now the only voter. Start it, then add new nodes with --join."
            )
        }
        false => format!(
            "shard {shard}: dry run, nothing was changed. With --discard-other-members {node} becomes the only voter."
        ),
    };
    format!(
        "{summary}\n\
         Removed voters: {others}.\n\
         Lost writes: those acknowledged after entry {} of term {}, the last entry that {node} received.\n\
         Writes that become committed, though perhaps no majority had them: entries {} to {}.\n\
         The change is recorded in the file RECOVERED in the data directory.",
        last.index,
        last.term,
        recovery.applied + 1,
        last.index,
    )
}
