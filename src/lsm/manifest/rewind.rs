//! Rewinding a manifest that is ahead of its tables.
//!
//! A tool that copies a database in use lists the directory first, and reads the manifest last. The edits in between name
//! tables that the copy lacks, or has only the beginning of. The catalog before them is one that a crash could have left, so an
//! owner with a log can write the rest again.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{
    Catalog, Manifest,
    recovery::{load, replay, replay_visiting},
};
use crate::{
    env::{Disk, rare},
    lsm::{error::Result, names, open::list},
};

/// The number of the newest tables whose lengths are checked. Older ones were not being written.
const MEASURED_MAX: usize = 64;

/// The ids of the tables in a directory, with the lengths of the newest ones.
struct PresentTables(BTreeMap<u64, Option<u64>>);

/// Replaces a manifest that names absent or incomplete tables by its last catalog without any, durably, if the owner
/// `can_continue` from the metadata of that. Returns true then. Other damage is left for the opening to report.
pub async fn rewind(
    disk: Arc<dyn Disk>,
    dir: &str,
    can_continue: impl FnOnce(&Bytes) -> bool,
) -> Result<bool> {
    let Ok(Some((catalog, epoch))) = earlier_catalog(disk.as_ref(), dir).await else {
        return Ok(false);
    };
    if !can_continue(&catalog.metadata) {
        return Ok(false);
    }
    Manifest::create(disk, dir, catalog, epoch + 1, 0).await?;
    Ok(true)
}

/// Returns the last catalog whose tables are present, and the manifest's epoch. `None` if that is the newest.
async fn earlier_catalog(disk: &dyn Disk, dir: &str) -> Result<Option<(Catalog, u64)>> {
    let path = names::path(dir, names::MANIFEST);
    let bytes = load(disk, &path).await?;
    let (newest, epoch) = replay(&bytes, &path)?;
    let present = PresentTables::read(disk, dir).await?;
    if present.cover(&newest) {
        return Ok(None);
    }
    // A manifest that was rewritten lacks its earlier catalogs, but every database has begun empty.
    let mut last = Catalog::default();
    replay_visiting(&bytes, &path, |catalog| {
        if present.cover(catalog) {
            last = catalog.clone();
        }
    })?;
    let next_id = newest.next_id;
    Ok(Some((Catalog { next_id, ..last }, epoch)))
}

impl PresentTables {
    async fn read(disk: &dyn Disk, dir: &str) -> Result<PresentTables> {
        let listing = list(disk, dir).await?;
        let ids = listing.into_iter().filter_map(names::Name::table);
        let mut tables = BTreeMap::from_iter(ids.map(|id| (id, None)));
        for (id, length) in
            tables
                .iter_mut()
                .rev()
                .take(rare::bound("the measured tables", MEASURED_MAX, 16))
        {
            let file = disk.open(&names::path(dir, &names::table(*id))).await?;
            *length = Some(file.length().await?);
        }
        Ok(PresentTables(tables))
    }

    /// Returns true if all files of a catalog are present and complete.
    fn cover(&self, catalog: &Catalog) -> bool {
        catalog.tables.values().all(|(_, info)| {
            let length = self.0.get(&info.id).copied().flatten();
            length.is_none_or(|length| length >= info.bytes)
                && info.file_ids().all(|id| self.0.contains_key(&id))
        })
    }
}
