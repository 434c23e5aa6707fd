//! Verification: every file is read and compared with the manifest, its checksums and its
//! properties.

use std::sync::Arc;

use super::{
    background::{CommittedState, DbState},
    error::{LsmError, Result},
    manifest::{self, Catalog},
    names::{self, Name},
    open::list,
    options::Options,
    shared::Share,
    table::{TableInfo, VerifyReport},
    version::{Files, LEVELS, ObsoleteFiles, Version},
    yielding::Yielder,
};
use crate::env::{Disk, task::watch};

/// Checks the present state of an open database.
pub(crate) async fn verify_open(db: &DbState) -> Result<VerifyReport> {
    let mut report = VerifyReport::default();
    let CommittedState {
        catalog,
        current,
        reread,
    } = db.committed_state().await?;
    let path = db.files.path_of(names::MANIFEST);
    match reread {
        Ok(found) if found == catalog => {}
        Ok(_) => report.find(&path, &not_as_written(&path)),
        Err(error) => report.find(&path, &error),
    }
    if !agrees(&catalog, &current.version) {
        report.find(&path, &not_as_written(&path));
    }
    let mut yielder = Yielder::new(None);
    for table in current.version.tables() {
        table.check(&mut report, &mut yielder).await;
    }
    Ok(report)
}

/// Checks a database that is not open, without changing anything. Errors: the directory cannot be
/// listed; everything else is a finding.
pub async fn verify(disk: Arc<dyn Disk>, dir: &str) -> Result<VerifyReport> {
    let mut report = VerifyReport::default();
    let listing = list(disk.as_ref(), dir).await?;
    let path = names::path(dir, names::MANIFEST);
    let catalog = match manifest::read(disk.as_ref(), &path).await {
        Ok((catalog, _)) => catalog,
        Err(error) => {
            report.find(&path, &error);
            return Ok(report);
        }
    };
    let obsolete_files = Arc::new(ObsoleteFiles::new(watch::Sender::new(())));
    let options = Options {
        cache_bytes: 0,
        ..Options::default()
    };
    let share = Share::alone(&options);
    let files = Files::new(disk, dir, options, share, catalog.next_id, obsolete_files);
    let mut yielder = Yielder::new(None);
    let mut missing = catalog.file_ids();
    missing.retain(|id| !listing.contains(&Name::Table(*id)));
    for id in &missing {
        let file = names::path(dir, &names::table(*id));
        report.find(&file, &LsmError::corrupt(&file, 0, "the file"));
    }
    for (_, info) in catalog.tables.values() {
        let table = files.table(info.clone());
        table.keep();
        if !info.file_ids().any(|id| missing.contains(&id)) {
            table.check(&mut report, &mut yielder).await;
        }
    }
    if overlaps(&catalog) {
        let what = "tables of one level that do not overlap";
        report.find(&path, &LsmError::corrupt(&path, 0, what));
    }
    Ok(report)
}

fn not_as_written(path: &str) -> LsmError {
    LsmError::corrupt(path, 0, "the tables in use and their metadata")
}

/// True if the catalog and the version have the same tables.
fn agrees(catalog: &Catalog, version: &Version) -> bool {
    let of_level = |level: usize| {
        let tables = version.level(level).iter();
        tables.map(move |table| (table.info().id, (level, table.info())))
    };
    let mut tables: Vec<(u64, (usize, &TableInfo))> = (0..LEVELS).flat_map(of_level).collect();
    tables.sort_by_key(|(id, _)| *id);
    let listed = catalog.tables.iter();
    listed
        .map(|(id, (level, info))| (*id, (*level, info)))
        .eq(tables)
}

/// True if tables of one level below 0 overlap.
fn overlaps(catalog: &Catalog) -> bool {
    let tables = catalog.tables.values();
    let mut below: Vec<_> = tables
        .filter(|(level, _)| *level > 0)
        .map(|(level, info)| (*level, &info.properties))
        .collect();
    below.sort_by_key(|(level, properties)| (*level, properties.smallest.clone()));
    below.windows(2).any(|pair| {
        let ((level, first), (next_level, next)) = (pair[0], pair[1]);
        level == next_level && first.end > next.smallest
    })
}
