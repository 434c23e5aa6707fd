//! `sisyphus import`: founds a cluster with the data of an etcd.

use std::{path::PathBuf, sync::Arc};

use clap::Args;
use sisyphus_input::count_of;

use super::{ProgramError, run::say, serve::ConfigSource};
use crate::{
    cli::progress::ForegroundBar,
    config::Config,
    env::{Clock, OsDisk, machine_rng, open_file},
    lifecycle::{founding_member, node_config},
    migration::{ImportError, ImportSource, ImportSummary, import},
    node,
};

/// The arguments of `import`.
#[derive(Debug, Args)]
pub(super) struct Import {
    /// Snapshot of an etcd, written by `etcdctl snapshot save`
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Accept a file without checksum: a copy of etcd's member/snap/db
    #[arg(long)]
    skip_hash_check: bool,
    /// Do nothing if the data directory has data already
    #[arg(long)]
    if_empty: bool,
    #[command(flatten)]
    source: ConfigSource,
}

impl Import {
    /// Writes the data directory of this node.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let config = self.source.load()?;
        let clock = Clock::system();
        let disk = OsDisk::open(&config.data_dir).map_err(ImportError::from)?;
        if self.if_empty && node::look(&disk).await.is_ok_and(|owner| owner.is_some()) {
            say("the data directory has data already: nothing was imported");
            return Ok(());
        }
        let file = open_file(&self.from).await.map_err(ImportError::from)?;
        let length = file.length().await.map_err(ImportError::from)?;
        let bar = ForegroundBar::new(2 * length, "{wide_bar} {percent}%");
        let source = ImportSource {
            file,
            is_copy: self.skip_hash_check,
        };
        let local = founding_member(&config, &machine_rng());
        let on_progress = |bytes| bar.set_position(bytes);
        let imported = import(
            source,
            node_config(&config, &local),
            Arc::new(disk),
            &on_progress,
        )
        .await;
        bar.finish();
        say(describe(&imported?, &config, clock.now_us()));
        Ok(())
    }
}

fn describe(summary: &ImportSummary, config: &Config, took_us: u64) -> String {
    let ImportSummary {
        keys,
        revision,
        compacted,
        leases,
        users,
    } = summary;
    let own = config.member().name;
    let others = config.members.iter().filter(|member| member.name != own);
    let others: Vec<&str> = others.map(|member| &member.name[..]).collect();
    let next = match others.is_empty() {
        true => "Start this node with `sisyphus serve` and the same flags.".to_owned(),
        false => format!(
            "Import the same file on {} before you start any node. Then start all with `sisyphus serve` and the same flags.",
            others.join(", ")
        ),
    };
    format!(
        "imported {}, {}, {} and the revisions {compacted} to {revision} in {:.1} s\n{next}",
        count_of(keys, "key"),
        count_of(leases, "lease"),
        count_of(users, "user"),
        took_us as f64 / 1e6
    )
}
