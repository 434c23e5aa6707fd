//! `sicli backup restore`: founds a cluster with a backup.

use std::{path::Path, sync::Arc};

use clap::Args as ClapArgs;
use serde_json::json;

use super::{
    CommandError, CommandResult,
    backup::{BackupArgs, caveat, find, progress},
    output::Output,
    timestamp::{TypedPoint, restore_point},
};
use crate::{
    backups::{
        BackupError, BackupManifest, BackupReader, BackupStore, RestoreOptions, RestorePoint,
        RestoreResult, RestoreTarget, accept, restore_with, time_text,
    },
    config::Config,
    env::{Disk, File, OsDisk, machine_rng, open_file},
    lifecycle::{founding_member, node_config},
    migration::{import_backup, is_etcd_database},
    node,
    node::NodeConfig,
    server::has_started,
    server_cli::ConfigSource,
};

#[derive(Debug, ClapArgs)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    from: BackupArgs,
    /// Also apply the archived changes after the backup, up to a timestamp such as 2026-12-24T19:00:00+01:00 (UTC if it has no zone), a revision, or
    /// `latest`
    #[arg(long, value_name = "TIMESTAMP", value_parser = restore_point)]
    until: Option<TypedPoint>,
    /// Number of revisions to skip, so that no lost revision is used again. With 0, old revisions stay readable
    /// [default: the revision becomes the time of the first start, as 100,000 for each second since 2020]
    #[arg(long, value_name = "NUMBER")]
    bump_revision: Option<u64>,
    /// Do nothing if the data directory has data, or if this member belongs to a running cluster, which has its data
    #[arg(long)]
    if_needed: bool,
    #[command(flatten)]
    source: ConfigSource,
}

pub(super) async fn run(args: RestoreArgs, output: &Output) -> CommandResult {
    let RestoreArgs {
        from: BackupArgs { place, backup },
        until,
        bump_revision,
        if_needed,
        source,
    } = args;
    if let Some(notice) = until.as_ref().and_then(|typed| typed.notice.as_ref()) {
        eprintln!("sicli: {notice}");
    }
    let until = until.map(|typed| typed.point);
    let config = source.load_with_shards();
    let (config, shards) = config.map_err(|error| CommandError::usage(error.to_string()))?;
    let open_disk = || OsDisk::open(&config.data_dir).map_err(BackupError::from);
    if if_needed {
        let disk = open_disk()?;
        let has_data = node::look(&disk).await.is_ok_and(|owner| owner.is_some());
        let started = has_started(&config).await;
        if has_data || started.map_err(|error| CommandError::usage(error.to_string()))? {
            let text =
                "this member has its data, or receives it from the others: nothing was restored";
            return output.success(text, &json!({ "restored": false }));
        }
    }
    let mut options = RestoreOptions {
        until,
        revisions_ahead: bump_revision.unwrap_or_default(),
        key_hash: None,
    };
    let local = founding_member(&config, &machine_rng());
    let node = node_config(&config, &local);
    let (store, name, manifest);
    let (mut survivor, mut note, mut etcd_file) = (None, String::new(), None);
    let (reader, bytes, source) = if Path::new(&place).is_file() {
        let file = open_file(Path::new(&place))
            .await
            .map_err(BackupError::from)?;
        let bytes = file.length().await.map_err(BackupError::from)?;
        if is_etcd_database(file.as_ref())
            .await
            .map_err(BackupError::from)?
        {
            etcd_file = Some(file.clone());
        }
        (
            BackupReader::file(file, place.clone()),
            bytes,
            place.clone(),
        )
    } else {
        store = BackupStore::open(&place)?;
        (name, manifest) = find(&store, backup.as_deref(), until).await?;
        options.key_hash = Some(manifest.contents.key_hash);
        (survivor, note) = (manifest.survivor().map(|node| node.0), caveat(&manifest));
        if until.is_none() && has_later_entries(&store, &name, &manifest).await {
            eprintln!(
                "sicli: the changes that were archived after {name} are left out; --until latest restores them too"
            );
        }
        let reader = BackupReader::stored(&store, &name, &manifest);
        (reader, manifest.stored_bytes, format!("{place} {name}"))
    };
    if let Some(until) = until {
        // Before the data directory is created.
        reader.log_until(until).await?;
    }
    let disk = Arc::new(open_disk()?);
    let bar = progress(Some(bytes));
    let on_progress = |bytes| bar.set_position(bytes);
    let restored = match etcd_file {
        Some(file) => {
            Box::pin(restore_etcd_file(
                file,
                node,
                disk,
                bump_revision,
                on_progress,
            ))
            .await
        }
        None => {
            let target = RestoreTarget {
                revisions_ahead: bump_revision,
                shards,
            };
            let restored = restore_with(reader, node, disk, options, target, on_progress);
            Box::pin(restored).await.map_err(CommandError::from)
        }
    };
    bar.finish();
    let RestoreResult {
        revision,
        continues_at,
        last_write_ms,
    } = restored?;
    let last_write = last_write_ms.map(time_text);
    let changes = match (&last_write, until) {
        (Some(time), _) => format!(" and the changes until {time}"),
        (None, Some(_)) => ", after which no changes are archived".to_owned(),
        (None, None) => String::new(),
    };
    let continuation = match bump_revision {
        Some(_) => format!("new revisions begin after {continues_at}"),
        None => "the first leader chooses a much higher one".to_owned(),
    };
    let text = format!(
        "restored {source}{changes}: revision {revision}; {continuation}{note}\n{}",
        next_step(&config, &source, until, bump_revision, shards)
    );
    let value = json!({
        "restored": true, "revision": revision, "continues_at": continues_at, "last_write": last_write,
        "survivor": survivor,
    });
    output.success(&text, &value)
}

/// Returns true if a backup has a readable log after it.
async fn has_later_entries(store: &BackupStore, name: &str, manifest: &BackupManifest) -> bool {
    match store.log(name, manifest.contents.at).await {
        Ok(mut log) => matches!(log.next().await, Ok(Some(_))),
        Err(_) => false,
    }
}

/// Restores a file in etcd's format, with the same revisions as one in ours.
async fn restore_etcd_file(
    file: Arc<dyn File>,
    node: NodeConfig,
    disk: Arc<dyn Disk>,
    revisions_ahead: Option<u64>,
    on_progress: impl Fn(u64) + Sync,
) -> Result<RestoreResult, CommandError> {
    // The file is read twice.
    let restored = import_backup(file, node, disk, &|bytes| on_progress(bytes / 2)).await?;
    Ok(accept(restored, revisions_ahead, None).await?)
}

fn next_step(
    config: &Config,
    source: &str,
    until: Option<RestorePoint>,
    bump: Option<u64>,
    shards: u32,
) -> String {
    let own = config.member().name;
    let others = config.members.iter().filter(|member| member.name != own);
    let others: Vec<&str> = others.map(|member| &member.name[..]).collect();
    match others.is_empty() {
        true => "Start this node with `sisyphus serve` and the same flags.".to_owned(),
        false => {
            let until = match until {
                Some(RestorePoint::Revision(revision)) => format!(" --until {revision}"),
                Some(RestorePoint::Time(time_ms)) => format!(" --until {}", time_text(time_ms)),
                Some(RestorePoint::Latest) => " --until latest".to_owned(),
                None => String::new(),
            };
            let bump = bump
                .map(|bump| format!(" --bump-revision {bump}"))
                .unwrap_or_default();
            let shards = (shards > 1).then(|| format!(" --shards {shards}"));
            let shards = shards.unwrap_or_default();
            format!(
                "Restore the same on {} before you start any node: `sicli backup restore {source}{until}{bump}{shards}` \
                 and the flags of that node. Then start all with `sisyphus serve{shards}`.",
                others.join(", ")
            )
        }
    }
}
