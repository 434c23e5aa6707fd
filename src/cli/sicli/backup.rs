//! `sicli backup`: saves, lists, verifies and restores backups.

mod convert;
mod survivors;
mod verify;

use std::{path::PathBuf, sync::Arc, time::Duration};

use clap::{Args as ClapArgs, Subcommand};
use serde_json::json;
use sisyphus_input::count_of;
use tonic::{Code, Streaming, metadata::MetadataValue};

use super::{
    ClusterSession, CommandError, CommandResult, NO, UNKNOWN, USAGE,
    endpoints::{Endpoints, describe_error},
    output::{Output, table},
    restore::{self, RestoreArgs},
};
use crate::{
    api::etcd::{EMPTY_HASH, signed},
    backups::{
        BackupCatalog, BackupError, BackupManifest, BackupReader, BackupStore, BackupWriter,
        CompleteBackup, DefaultBackup, OWN_FORMAT, RestorePoint, SentSnapshot, UnconfirmedBackup,
        time_text,
    },
    cli::progress::ForegroundBar,
    env::{Clock, task::timeout},
    migration::ImportError,
    proto::etcdserverpb::{
        HashKvRequest, SnapshotRequest, SnapshotResponse, maintenance_client::MaintenanceClient,
    },
    types::Revision,
};

/// The time in which a node must send the next part of its state.
const PART_TIMEOUT: Duration = Duration::from_secs(60);

/// The time in which a node must compute the checksum of all keys.
const HASH_TIMEOUT: Duration = Duration::from_secs(600);

/// A node may end a snapshot that was not read for this time, in microseconds.
const STALL_US: u64 = 5_000_000;

/// The number of snapshots that are requested if waiting for the store makes a node end them.
const SNAPSHOTS_MAX: u32 = 3;

#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Save all keys with their revisions, leases and users, while the cluster serves
    Save(SaveArgs),
    /// List the backups, the oldest first
    List(PlaceArgs),
    /// Read a backup back and check all of it
    Verify(BackupArgs),
    /// Write a backup as a snapshot file that etcd's tools restore
    Convert(convert::ConvertArgs),
    /// Bootstrap a cluster with a backup: writes the data directory of this node
    ///
    /// To be repeated on every initial member, with the same backup and the flags of `sisyphus serve`, before the first
    /// of them starts.
    Restore(Box<RestoreArgs>),
}

#[derive(Debug, ClapArgs)]
pub(super) struct PlaceArgs {
    /// Destination of the backups: s3://BUCKET/PATH or a directory
    #[arg(value_name = "DESTINATION")]
    pub place: String,
}

#[derive(Debug, ClapArgs)]
pub(super) struct SaveArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// Transfer everything, including what the latest backup contains
    #[arg(long)]
    full: bool,
    /// Verify the backup, then delete this cluster's oldest backups until this many remain
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Back up the data directory of a stopped node, including its uncommitted log, after the loss of the majority; with shards, repeat it until the nodes have all of them
    #[arg(long, value_name = "DATA_DIR", conflicts_with = "keep")]
    pub survivor: Vec<PathBuf>,
}

#[derive(Debug, ClapArgs)]
pub(super) struct BackupArgs {
    /// Destination of the backups: s3://BUCKET/PATH or a directory; or a file of `etcdctl snapshot save`
    #[arg(value_name = "DESTINATION")]
    pub place: String,
    /// Name of the backup [default: the latest one, if all are of one cluster]
    pub backup: Option<String>,
}

impl From<BackupError> for CommandError {
    fn from(error: BackupError) -> CommandError {
        let code = match error {
            _ if error.is_setting() => USAGE,
            BackupError::Place { .. }
            | BackupError::Node(_)
            | BackupError::Later(_)
            | BackupError::NoLog(_) => USAGE,
            BackupError::Store { .. } | BackupError::Unavailable(_) | BackupError::Stopped => {
                UNKNOWN
            }
            _ => NO,
        };
        CommandError::new(code, error.to_string())
    }
}

impl From<ImportError> for CommandError {
    fn from(error: ImportError) -> CommandError {
        match error {
            ImportError::Node(_) => CommandError::usage(error.to_string()),
            // The usual text names a flag of `sisyphus import`.
            ImportError::NoChecksum => {
                CommandError::new(NO, "the snapshot is incomplete: use another backup")
            }
            _ => CommandError::new(NO, error.to_string()),
        }
    }
}

pub(super) async fn run(
    session: &ClusterSession,
    command: BackupCommand,
    output: &Output,
) -> CommandResult {
    match command {
        BackupCommand::Save(args) => match &args.survivor[..] {
            [] => Box::pin(save(session, &args, output)).await,
            dirs => Box::pin(survivors::save(&args.place.place, dirs, output)).await,
        },
        BackupCommand::List(args) => list(&args, output).await,
        BackupCommand::Verify(args) => verify::run(&args, output).await,
        BackupCommand::Convert(args) => Box::pin(convert::run(&args, output)).await,
        BackupCommand::Restore(args) => Box::pin(restore::run(*args, output)).await,
    }
}

async fn save(session: &ClusterSession, args: &SaveArgs, output: &Output) -> CommandResult {
    let store = BackupStore::open(&args.place.place)?;
    let mut endpoints = Endpoints::new(session);
    let mut snapshots = 1;
    let (backup, cluster) = loop {
        let mut waited_us = 0;
        match transfer(&mut endpoints, &store, args.full, &mut waited_us).await {
            Err(BackupError::Unavailable(_))
                if waited_us >= STALL_US && snapshots < SNAPSHOTS_MAX =>
            {
                snapshots += 1;
            }
            transferred => break transferred?,
        }
    };
    let key_hash = key_hash(&mut endpoints, backup.revision()).await;
    let (name, manifest) = backup.commit(cluster, key_hash).await?;
    let mut text = format!("saved {name}: {}", describe(&manifest));
    if let Some(keep) = args.keep {
        let bar = progress(Some(manifest.stored_bytes));
        let verified = store.verify_or_remove(&name, &manifest, |bytes| bar.set_position(bytes));
        let verified = verified.await;
        bar.finish();
        verified?;
        let deleted = store.prune(&name, keep as usize).await?;
        text.push_str(&format!(
            "; verified, {} deleted",
            count_of(deleted, "older one")
        ));
    }
    output.success(&text, &json!({ "name": name, "manifest": manifest }))
}

/// Writes the parts of a backup. Returns it, and the id of the cluster. Sets `waited_us` to the longest wait for the store.
async fn transfer<'a>(
    endpoints: &mut Endpoints<'_>,
    store: &'a BackupStore,
    full: bool,
    waited_us: &mut u64,
) -> Result<(UnconfirmedBackup<'a>, u64), BackupError> {
    let mut responses = request_snapshot(endpoints).await?;
    let clock = Clock::system();
    let mut read_us = clock.now_us();
    let mut writer = BackupWriter::begin(store, &clock, full).await?;
    let (mut snapshot, mut cluster) = (SentSnapshot::default(), 0);
    let bar = progress(None);
    let failure = loop {
        *waited_us = (clock.now_us() - read_us).max(*waited_us);
        let response = match timeout(PART_TIMEOUT, responses.message()).await {
            Ok(Ok(Some(response))) => response,
            Ok(Ok(None)) if snapshot.is_intact() => break None,
            Ok(Ok(None)) => {
                break Some("the snapshot was damaged or cut off on the way".to_owned());
            }
            Ok(Err(status)) => break Some(describe_error(&status)),
            Err(_) => break Some(format!("nothing arrived for {PART_TIMEOUT:?}")),
        };
        read_us = clock.now_us();
        cluster = response.header.map_or(cluster, |header| header.cluster_id);
        bar.advance(response.blob.len() as u64);
        snapshot.push(&response.blob);
        while let Some(piece) = snapshot.next_piece()? {
            writer.add_piece(piece).await?;
        }
    };
    bar.finish();
    if let Some(reason) = failure {
        // After an error, pruning deletes the rest.
        let _ = writer.abandon().await;
        return Err(BackupError::Unavailable(reason));
    }
    Ok((writer.finish().await?, cluster))
}

/// Returns the snapshot of the first node that sends one.
async fn request_snapshot(
    endpoints: &mut Endpoints<'_>,
) -> Result<Streaming<SnapshotResponse>, BackupError> {
    let mut failures = Vec::new();
    // A node that answers says itself when a survivor is the remedy.
    let mut is_all_down = true;
    loop {
        let sent = endpoints.call(SnapshotRequest {}, |channel, mut request| async move {
            let (name, format) = (OWN_FORMAT.0, MetadataValue::from_static(OWN_FORMAT.1));
            request.metadata_mut().insert(name, format);
            MaintenanceClient::new(channel).snapshot(request).await
        });
        match sent.await {
            Ok(responses) => return Ok(responses),
            Err(status) => {
                is_all_down &= status.code() == Code::Unavailable;
                failures.push(format!(
                    "{}: {}",
                    endpoints.address(),
                    describe_error(&status)
                ));
            }
        }
        if failures.len() == endpoints.len() {
            let last_resort =
                "if the majority is lost, save the data of one node with --survivor DATA_DIR";
            failures.extend(is_all_down.then(|| last_resort.to_owned()));
            return Err(BackupError::Unavailable(failures.join("; ")));
        }
        endpoints.advance().await;
    }
}

/// Returns the checksum of all keys at a revision, if possible of another node than the one that has sent its state.
async fn key_hash(endpoints: &mut Endpoints<'_>, revision: Revision) -> Option<u32> {
    let revision = signed(revision);
    for _ in 0..endpoints.len() {
        endpoints.advance().await;
        let request = HashKvRequest { revision };
        let hashed = endpoints.call(request, |channel, request| async move {
            MaintenanceClient::new(channel).hash_kv(request).await
        });
        if let Ok(Ok(response)) = timeout(HASH_TIMEOUT, hashed).await {
            // A node with etcd's settings does not report 0.
            return Some(
                Some(response.hash)
                    .filter(|hash| *hash != EMPTY_HASH)
                    .unwrap_or(0),
            );
        }
    }
    None
}

async fn list(args: &PlaceArgs, output: &Output) -> CommandResult {
    let store = BackupStore::open(&args.place)?;
    let backups = store.list().await?;
    let (mut rows, mut values) = (Vec::new(), Vec::new());
    for backup in backups {
        let (mut figures, mut changes_until) = (<[String; 4]>::default(), None);
        let state = match &backup.manifest {
            Ok(manifest) => {
                let contents = &manifest.contents;
                let numbers = [
                    contents.revision,
                    contents.keys,
                    manifest.bytes,
                    manifest.stored_bytes,
                ];
                figures = numbers.map(|number| number.to_string());
                changes_until = store.log_time_ms(&backup.name).await?.map(time_text);
                match manifest.survivor() {
                    Some(node) => format!("survivor: node {} alone, not confirmed", node.0),
                    None => "complete".to_owned(),
                }
            }
            Err(BackupError::Incomplete(_)) => "incomplete: interrupted or in progress".to_owned(),
            Err(error) => error.to_string(),
        };
        values.push(json!({
            "name": backup.name, "state": state, "changes_until": changes_until, "manifest": backup.manifest.ok(),
        }));
        let until = changes_until.unwrap_or_default();
        rows.push([vec![backup.name], figures.to_vec(), vec![until, state]].concat());
    }
    let head = [
        "name",
        "revision",
        "keys",
        "bytes",
        "stored bytes",
        "changes until",
        "state",
    ];
    output.success(&table(&head, &rows), &values.into())
}

async fn check(
    store: &BackupStore,
    name: &str,
    manifest: &BackupManifest,
) -> Result<(), BackupError> {
    let bar = progress(Some(manifest.stored_bytes));
    let reader = BackupReader::stored(store, name, manifest);
    let checked = reader.verify(|bytes| bar.set_position(bytes)).await;
    bar.finish();
    checked.map(drop)
}

/// Returns a backup by its name, or the latest one that has no later data than `until`. Errors: several clusters have one.
pub(super) async fn find(
    store: &BackupStore,
    name: Option<&str>,
    until: Option<RestorePoint>,
) -> Result<(String, BackupManifest), CommandError> {
    if let Some(name) = name {
        return Ok((name.to_owned(), store.manifest(name).await?));
    }
    match BackupCatalog::read(store)
        .await?
        .choose(store, until)
        .await?
    {
        DefaultBackup::One(backup) => Ok((backup.name.clone(), backup.manifest.clone())),
        DefaultBackup::Several(clusters) => Err(CommandError::usage(ask(store, &clusters).await?)),
    }
}

/// Returns the request to name the backup of one of these clusters.
async fn ask(
    store: &BackupStore,
    clusters: &[(usize, Arc<CompleteBackup>)],
) -> Result<String, BackupError> {
    let mut rows = Vec::new();
    for (backups, best) in clusters {
        let contents = &best.manifest.contents;
        let (revision, time_ms) = store.last_restorable(&best.name, &best.manifest).await?;
        let numbers = [contents.revision, contents.keys, *backups as u64, revision];
        let mut row = vec![best.name.clone()];
        row.extend(numbers.map(|it| it.to_string()));
        row.push(time_text(time_ms));
        rows.push(row);
    }
    let head = [
        "name",
        "revision",
        "keys",
        "backups of its cluster",
        "last revision",
        "last time",
    ];
    Ok(format!(
        "{} has backups of {} clusters, for example because one was restored or began on empty disks. Name a backup \
         after the destination. These are the best of each cluster, with the point that --until latest reaches at least:\n{}",
        store.place(),
        clusters.len(),
        table(&head, &rows)
    ))
}

/// Returns a further line for the backup of a survivor, and nothing for others.
pub(super) fn caveat(manifest: &BackupManifest) -> String {
    manifest.survivor().map_or_else(String::new, |node| {
        format!(
            "\nThis is the data of a lone survivor, node {}. It may lack the last acknowledged writes, and contain some that \
             were never acknowledged.",
            node.0
        )
    })
}

fn describe(manifest: &BackupManifest) -> String {
    let BackupManifest {
        contents,
        stored_bytes,
        unchanged_bytes,
        confirmed,
        ..
    } = manifest;
    let confirmed = match confirmed {
        true => "as the cluster confirms",
        false if manifest.survivor().is_some() => "which no cluster has confirmed",
        false => {
            "which the cluster could not confirm, because a shard did not answer or the revision was compacted"
        }
    };
    format!(
        "{} at revision {} with the checksum {:08x}, {confirmed}; {stored_bytes} bytes, of which {} are new",
        count_of(contents.keys, "key"),
        contents.revision,
        contents.key_hash,
        stored_bytes - unchanged_bytes
    )
}

/// Returns a progress bar over this number of bytes.
pub(super) fn progress(bytes: Option<u64>) -> ForegroundBar {
    let template = match bytes {
        Some(_) => "{wide_bar} {percent}%",
        None => "{bytes} ({bytes_per_sec})",
    };
    ForegroundBar::new(bytes, template)
}
