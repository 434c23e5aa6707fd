//! `sisyphus force-new-cluster`: restores service from one survivor after permanent loss of the majority.

use std::sync::Arc;

use clap::Args;

use super::{ProgramError, run::say, serve::ConfigSource};
use crate::{
    env::{Clock, OsDisk},
    node::{Recovery, force_new_cluster},
    service::StartError,
};

/// The arguments of `force-new-cluster`.
#[derive(Debug, Args)]
#[command(alias = "recover")]
pub(super) struct ForceNewCluster {
    /// Apply the change; without this flag only its consequences are printed
    #[arg(long, alias = "discard-the-others")]
    discard_other_members: bool,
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
        let done = force_new_cluster(disk, &config.limits, &Clock::system(), confirmed).await;
        for recovery in done.map_err(failed)? {
            say(describe(&recovery, confirmed));
        }
        Ok(())
    }
}

fn describe(recovery: &Recovery, confirmed: bool) -> String {
    let Recovery {
        shard,
        node,
        last,
        applied,
        others,
    } = recovery;
    let shard = shard.0;
    let others: Vec<String> = others.iter().map(ToString::to_string).collect();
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
         Removed voters: {}. Never start them again on their present data: empty their data directories.\n\
         Lost writes: those acknowledged after entry {} of term {}, the last entry that {node} received.\n\
         Writes that become committed, though perhaps no majority had them: entries {} to {}.\n\
         The change is recorded in the file RECOVERED in the data directory.",
        others.join(", "),
        last.index,
        last.term,
        applied + 1,
        last.index,
    )
}
