//! `sicli shard list`, `split` and `cancel`.

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};

use super::{
    CommandError, CommandResult,
    output::{Output, table},
};
use crate::{
    cli::progress::ForegroundBar,
    client::Client,
    env::task::sleep,
    rpc::proto::shards::{Shard, ShardMap},
};

const HEAD: [&str; 7] = [
    "shard", "slots", "leader", "voters", "learners", "revision", "bytes",
];

/// The interval at which the progress of a split is read.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub(super) enum ShardAction {
    /// List the shards with their slots, leaders and sizes, as one endpoint knows them
    List,
    /// Divide the keys of a cluster with one shard among several while it serves, and wait for the end; this cannot be undone
    Split {
        /// Number of shards
        #[arg(value_parser = clap::value_parser!(u32).range(2..=64))]
        shards: u32,
        /// Confirm that the split cannot be undone
        #[arg(long)]
        confirm: bool,
    },
    /// Cancel a split that is still copying; a node with --shards begins it again at its next start
    Cancel,
}

pub(super) async fn run(
    mut client: Client,
    command: ShardAction,
    output: &Output,
) -> CommandResult {
    let map = match command {
        ShardAction::List => client.shards().await?,
        ShardAction::Split {
            confirm: false,
            shards,
        } => {
            return Err(CommandError::usage(format!(
                "a split cannot be undone: shards never merge, writes take longer, and only a backup restores a cluster \
                 that has lost its majority; save a backup, then run `sicli shard split {shards} --confirm`"
            )));
        }
        ShardAction::Split { shards, .. } => split(&mut client, shards).await?,
        ShardAction::Cancel => client.split(1).await?,
    };
    let mut text = table(&HEAD, &map.groups.iter().map(row).collect::<Vec<_>>());
    if map.splitting_into > 0 {
        let (into, mib) = (map.splitting_into, map.copied_bytes >> 20);
        text += &format!("\nsplitting into {into} shards; this endpoint has copied {mib} MiB");
    }
    let value = json!({
        "shards": map.shards,
        "splitting_into": map.splitting_into,
        "copied_bytes": map.copied_bytes,
        "groups": map.groups.iter().map(json_shard).collect::<Value>(),
    });
    output.answer(&text, &value)?;
    Ok(0)
}

/// Begins a split, or follows the one in progress, until all shards have a leader.
async fn split(client: &mut Client, shards: u32) -> Result<ShardMap, CommandError> {
    let bar = ForegroundBar::new(None, "{spinner} {bytes} copied ({elapsed})");
    loop {
        let map = client.split(shards).await?;
        let led = map.groups.iter().filter(|group| group.leader != 0);
        if map.shards == shards && led.count() > shards as usize {
            bar.finish();
            return Ok(map);
        }
        bar.set_position(map.copied_bytes);
        // Not by further requests for the split, which would undo a cancellation.
        let mut map = map;
        while map.splitting_into == shards {
            sleep(POLL_INTERVAL).await;
            map = client.shards().await?;
            bar.set_position(map.copied_bytes);
        }
        if map.shards == 1 {
            let reason =
                "the split was cancelled, or this endpoint is behind: see `sicli shard list`";
            return Err(CommandError::unknown(reason.to_owned()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn row(shard: &Shard) -> Vec<String> {
    let or_dash = |text: String| {
        if text.is_empty() {
            "-".to_owned()
        } else {
            text
        }
    };
    let ids = |ids: &[u64]| or_dash(Vec::from_iter(ids.iter().map(u64::to_string)).join(","));
    let slots =
        (shard.end_slot > 0).then(|| format!("{}-{}", shard.first_slot, shard.end_slot - 1));
    vec![
        shard.id.to_string(),
        or_dash(slots.unwrap_or_default()),
        ids(Some(shard.leader).filter(|id| *id != 0).as_slice()),
        ids(&shard.voters),
        ids(&shard.learners),
        shard.revision.to_string(),
        shard.bytes.to_string(),
    ]
}

fn json_shard(shard: &Shard) -> Value {
    json!({
        "id": shard.id,
        "first_slot": shard.first_slot,
        "end_slot": shard.end_slot,
        "leader": shard.leader,
        "voters": shard.voters,
        "learners": shard.learners,
        "revision": shard.revision,
        "bytes": shard.bytes,
    })
}
