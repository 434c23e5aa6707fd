//! Opening a database: the manifest is read, leftovers are removed, and the background work starts.

use std::sync::Arc;

use super::{
    background::{DbState, start},
    error::{LsmError, Result},
    manifest::{self, Catalog, Manifest},
    names::{self, Name},
    options::Options,
    shared::SharedResources,
    version::{Files, LiveTable, ObsoleteFiles, Version},
};
use crate::env::{
    Disk,
    task::{Tasks, watch},
};

/// Opens the database in `dir`, or creates an empty one. Returns its state and its background
/// tasks.
pub(crate) async fn open(
    disk: Arc<dyn Disk>,
    dir: &str,
    options: Options,
    resources: &SharedResources,
) -> Result<(Arc<DbState>, Tasks)> {
    create_dir(disk.as_ref(), dir).await?;
    let listing = list(disk.as_ref(), dir).await?;
    let (mut catalog, epoch) = read_manifest(disk.as_ref(), dir, &listing).await?;
    // The id of a file whose removal may be undone by a crash is not used again.
    let next_id = listing.iter().filter_map(|name| name.table()).max();
    catalog.next_id = catalog.next_id.max(next_id.map_or(1, |id| id + 1));

    let changes = watch::Sender::new(());
    let obsolete_files = Arc::new(ObsoleteFiles::new(changes.clone()));
    let edits_bytes_max = options.manifest_bytes;
    let share = resources.join(&options);
    let files = Files::new(
        Arc::clone(&disk),
        dir,
        options,
        share,
        catalog.next_id,
        obsolete_files,
    );
    let version = known_tables(&files, dir, &catalog, &listing)?;
    let orphans = orphans(&listing, &catalog);
    let metadata = catalog.metadata.clone();
    // A crashed process may have left an edit that can be read but is not durable. It is durable in
    // the new manifest, so that the files that it replaced can be removed.
    let manifest = Manifest::create(disk, dir, catalog, epoch + 1, edits_bytes_max).await?;
    files.discard(orphans);
    files.remove_obsolete().await;
    Ok(start(files, version, manifest, changes, metadata))
}

/// Creates the directory durably: a lost directory entry would take its contents along.
pub(crate) async fn create_dir(disk: &dyn Disk, dir: &str) -> Result<()> {
    if dir.is_empty() {
        return Ok(());
    }
    disk.create_dir(dir).await?;
    let mut path = dir;
    while let Some((parent, _)) = path.rsplit_once('/') {
        disk.sync_dir(parent).await?;
        path = parent;
    }
    Ok(disk.sync_dir("").await?)
}

/// Lists the directory. Errors: [`LsmError::Foreign`] for a file that does not belong to the
/// engine.
pub(crate) async fn list(disk: &dyn Disk, dir: &str) -> Result<Vec<Name>> {
    let names = disk.list(dir).await?;
    let parse = |name: &String| {
        names::parse(name).ok_or_else(|| LsmError::Foreign {
            file: names::path(dir, name),
        })
    };
    names.iter().map(parse).collect()
}

/// Reads the manifest: the catalog and its epoch. Removes a manifest that was not renamed.
async fn read_manifest(disk: &dyn Disk, dir: &str, listing: &[Name]) -> Result<(Catalog, u64)> {
    let path = names::path(dir, names::MANIFEST);
    let read = if listing.contains(&Name::Manifest) {
        manifest::read(disk, &path).await?
    } else if listing.iter().any(|name| name.table().is_some()) {
        return Err(LsmError::corrupt(&path, 0, "a manifest beside the tables"));
    } else {
        (Catalog::default(), disk.first_epoch() - 1)
    };
    if listing.contains(&Name::ManifestNew) {
        disk.remove(&names::path(dir, names::MANIFEST_NEW)).await?;
    }
    Ok(read)
}

/// Returns the version of the tables that the manifest lists. Only the existence of their files is
/// checked: the first read opens a file, so that the time to open a database does not grow with its
/// size.
fn known_tables(files: &Files, dir: &str, catalog: &Catalog, listing: &[Name]) -> Result<Version> {
    let mut tables: Vec<(usize, Arc<LiveTable>)> = Vec::new();
    for id in catalog.file_ids() {
        if !listing.contains(&Name::Table(id)) {
            return Err(LsmError::Missing {
                table: names::path(dir, &names::table(id)),
                manifest: names::path(dir, names::MANIFEST),
            });
        }
    }
    for (level, info) in catalog.tables.values() {
        let table = files.table(info.clone());
        table.keep();
        tables.push((*level, table));
    }
    let overlap = "tables of one level that do not overlap";
    Version::of(tables)
        .ok_or_else(|| LsmError::corrupt(&names::path(dir, names::MANIFEST), 0, overlap))
}

/// The tables that the manifest does not list: leftovers of unfinished work.
fn orphans(listing: &[Name], catalog: &Catalog) -> Vec<u64> {
    let ids = listing.iter().filter_map(|name| name.table());
    let needed = catalog.file_ids();
    ids.filter(|id| !needed.contains(id)).collect()
}
