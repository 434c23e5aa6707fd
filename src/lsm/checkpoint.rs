//! Checkpoints: a copy of the whole database in another directory, made of hard links.
//!
//! Tables never change, so a copy needs no bytes of its own. The new directory first gets a link to
//! every table of one moment, then a manifest that lists them, which is renamed into place last. A
//! directory with tables but no manifest is an unfinished copy: it does not open, and the next
//! attempt removes it. Later compactions remove the links of their own directory only.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    background::{CommittedState, DbState},
    error::{LsmError, Result},
    manifest::Manifest,
    names::{self, Name},
    open::{create_dir, list},
};
use crate::env::Disk;

/// Copies the durable contents into `dir`, and returns the metadata of the copy. The copy is
/// durable.
pub(crate) async fn checkpoint(db: &DbState, dir: &str) -> Result<Bytes> {
    let disk = db.files.disk();
    prepare(db, disk.as_ref(), dir).await?;
    // `_current` keeps the files in place.
    let CommittedState {
        catalog,
        current: _current,
        ..
    } = db.committed_state().await?;
    for id in catalog.file_ids() {
        let name = names::table(id);
        let from = db.files.path_of(&name);
        disk.link(&from, &names::path(dir, &name)).await?;
    }
    disk.sync_dir(dir).await?;
    let metadata = catalog.metadata.clone();
    let edits_bytes_max = db.files.options().manifest_bytes;
    Manifest::create(
        Arc::clone(disk),
        dir,
        catalog,
        disk.first_epoch(),
        edits_bytes_max,
    )
    .await?;
    Ok(metadata)
}

/// Creates the directory, or removes an unfinished copy from it.
async fn prepare(db: &DbState, disk: &dyn Disk, dir: &str) -> Result<()> {
    let occupied = || LsmError::Occupied {
        dir: dir.to_owned(),
    };
    let inside = db.files.path_of("");
    if dir.is_empty() || dir.starts_with(&inside) {
        return Err(occupied());
    }
    create_dir(disk, dir).await?;
    let listing = list(disk, dir).await?;
    if listing.contains(&Name::Manifest) {
        return Err(occupied());
    }
    for name in listing {
        let name = match name {
            Name::Table(id) => names::table(id),
            Name::Manifest | Name::ManifestNew => names::MANIFEST_NEW.to_owned(),
        };
        disk.remove(&names::path(dir, &name)).await?;
    }
    Ok(())
}
