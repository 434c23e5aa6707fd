//! `sicli backup convert`: writes a backup as a snapshot in etcd's format.

use std::{
    fmt::Display,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args as ClapArgs;
use serde_json::json;

use super::{BackupArgs, CommandError, CommandResult, NO, Output, find, progress};
use crate::{
    backups::{BackupError, BackupReader, BackupStore},
    config::Limits,
    env::{Disk, OsDisk, open_file},
    machine::{RestoredState, StateRestore},
    migration::{ScratchSpace, export_to_file, is_etcd_database},
};

/// The name of the result in the temporary directory.
const RESULT: &str = "snapshot.db";

#[derive(Debug, ClapArgs)]
pub(in super::super) struct ConvertArgs {
    #[command(flatten)]
    from: BackupArgs,
    /// File to create. Its directory needs free space of about three times the data
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
}

pub(super) async fn run(args: &ConvertArgs, output: &Output) -> CommandResult {
    let (place, target) = (&args.from.place, &args.to);
    let unusable = |error: &dyn Display| {
        CommandError::usage(format!("cannot write {}: {error}", target.display()))
    };
    if target.exists() {
        return Err(unusable(&"it exists; name another file"));
    }
    if target == Path::new("-") {
        return Err(unusable(&"the result is no stream; name a file"));
    }
    if !place.contains("://") && !Path::new(place).exists() {
        let text = format!("{place} does not exist: name a file or a destination of backups");
        return Err(CommandError::usage(text));
    }
    let (store, name, manifest);
    let (reader, bytes) = if Path::new(place).is_file() {
        file_reader(place).await?
    } else {
        store = BackupStore::open(place)?;
        (name, manifest) = find(&store, args.from.backup.as_deref(), None).await?;
        (
            BackupReader::stored(&store, &name, &manifest),
            manifest.stored_bytes,
        )
    };
    // The result gets its name only when it is complete, which needs the same file system.
    let parent = target.parent().filter(|it| !it.as_os_str().is_empty());
    let work =
        tempfile::tempdir_in(parent.unwrap_or(Path::new("."))).map_err(|it| unusable(&it))?;
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::open(work.path()).map_err(|it| unusable(&it))?);
    let state = load(reader, bytes, disk.clone()).await?;
    let file = disk.create(RESULT).await.map_err(|it| unusable(&it))?;
    let scratch = ScratchSpace::new(disk, 0);
    let written = export_to_file(state.snapshot(), &scratch, file.as_ref()).await;
    let bytes = written.map_err(|it| unusable(&it))?;
    let result = tempfile::TempPath::try_from_path(work.path().join(RESULT));
    let result = result.map_err(|it| unusable(&it))?;
    result
        .persist_noclobber(target)
        .map_err(|it| unusable(&it))?;
    let revision = state.revision();
    let text = format!(
        "wrote {}: revision {revision} in etcd's format, {bytes} bytes; restore it with `etcdutl snapshot restore`",
        target.display()
    );
    output.success(
        &text,
        &json!({ "file": target, "revision": revision, "bytes": bytes }),
    )
}

/// Returns the reader of a file in our format, and its length.
async fn file_reader(path: &str) -> Result<(BackupReader<'static>, u64), CommandError> {
    let file = open_file(Path::new(path))
        .await
        .map_err(BackupError::from)?;
    if is_etcd_database(file.as_ref())
        .await
        .map_err(BackupError::from)?
    {
        return Err(CommandError::usage(format!(
            "{path} has etcd's format already"
        )));
    }
    let bytes = file.length().await.map_err(BackupError::from)?;
    Ok((BackupReader::file(file, path.to_owned()), bytes))
}

/// Reads a backup of so many bytes into a state machine on `disk`.
async fn load(
    mut backup: BackupReader<'_>,
    bytes: u64,
    disk: Arc<dyn Disk>,
) -> Result<RestoredState, CommandError> {
    let failed = |error| CommandError::new(NO, format!("the backup cannot be converted: {error}"));
    let restore = StateRestore::begin(disk, "state", &Limits::default()).await;
    let mut restore = restore.map_err(failed)?;
    let bar = progress(Some(bytes));
    while let Some(piece) = backup.next_piece().await? {
        restore.add_piece(&piece).await.map_err(failed)?;
        bar.set_position(backup.read_bytes());
    }
    bar.finish();
    restore.finish().await.map_err(failed)
}
