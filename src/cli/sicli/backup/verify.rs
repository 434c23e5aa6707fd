//! `sicli backup verify`: reads a backup back.

use std::{path::Path, sync::Arc};

use serde_json::json;
use sisyphus_input::count_of;

use super::{BackupArgs, CommandResult, Output, caveat, check, find};
use crate::{
    backups::{BackupError, BackupReader, BackupStore, time_text},
    env::{File, open_file},
    migration::{self, is_etcd_database},
};

pub(super) async fn run(args: &BackupArgs, output: &Output) -> CommandResult {
    let (mut changes_until, mut survivor, mut note) = (None, None, String::new());
    let (name, contents) = if Path::new(&args.place).is_file() {
        let file = open_file(Path::new(&args.place)).await;
        let file = file.map_err(BackupError::from)?;
        if is_etcd_database(file.as_ref())
            .await
            .map_err(BackupError::from)?
        {
            return etcd_file(file, &args.place, output).await;
        }
        let reader = BackupReader::file(file, args.place.clone());
        (args.place.clone(), reader.verify(|_| ()).await?)
    } else {
        let store = BackupStore::open(&args.place)?;
        let (name, manifest) = find(&store, args.backup.as_deref(), None).await?;
        check(&store, &name, &manifest).await?;
        let mut log = store.log(&name, manifest.contents.at).await?;
        while log.next().await?.is_some() {}
        changes_until = log.proven_ms().map(time_text);
        (survivor, note) = (manifest.survivor().map(|node| node.0), caveat(&manifest));
        (name, manifest.contents)
    };
    let mut text = format!(
        "{name} is intact: {} at revision {} with the checksum {:08x}",
        count_of(contents.keys, "key"),
        contents.revision,
        contents.key_hash
    );
    if let Some(until) = &changes_until {
        text.push_str(&format!(", and all changes until {until}"));
    }
    text.push_str(&note);
    let value = json!({
        "name": name, "contents": contents, "changes_until": changes_until, "survivor": survivor,
    });
    output.success(&text, &value)
}

/// Verifies a file in etcd's format. It has its keys in no order, so their number and their checksum are unknown.
async fn etcd_file(file: Arc<dyn File>, name: &str, output: &Output) -> CommandResult {
    let found = migration::verify(file).await?;
    let text = format!(
        "{name} is intact: {} versions of keys up to revision {}, in etcd's format",
        found.versions, found.revision
    );
    let contents = json!({
        "revision": found.revision, "compacted": found.compacted, "versions": found.versions,
        "leases": found.leases, "users": found.users,
    });
    let value =
        json!({ "name": name, "contents": contents, "changes_until": null, "survivor": null });
    output.success(&text, &value)
}
