//! Writing the manifest.

use std::{io::ErrorKind, sync::Arc};

use super::{
    catalog::Catalog,
    edit::Edit,
    frame::{PLAIN_VERSION, VERSION, put_frame, put_header},
    recovery::read,
};
use crate::{
    env::{Disk, File},
    lsm::{error::Result, names},
};

/// The size of the edits, in multiples of the first frame, below which a manifest is not rewritten.
/// Otherwise a database of many tables would rewrite their list at every edit.
const GROWTH_FACTOR: u64 = 2;

/// The manifest in use. It has one writer.
pub(crate) struct Manifest {
    disk: Arc<dyn Disk>,
    dir: String,
    /// The result of all edits, including one whose durability is unknown.
    catalog: Catalog,
    epoch: u64,
    /// The version of the format in the header of the file.
    version: u32,
    file: Arc<dyn File>,
    /// The length of the file, all of it durable.
    length: u64,
    /// The length at which it is rewritten.
    length_max: u64,
    edits_bytes_max: u64,
    /// True after a failed operation on the file: nothing may be appended to it any more.
    is_broken: bool,
}

impl Manifest {
    /// Writes the manifest of `epoch` with the contents of `catalog`, and replaces an existing one.
    /// It is rewritten after about `edits_bytes_max` bytes of edits.
    pub(crate) async fn create(
        disk: Arc<dyn Disk>,
        dir: &str,
        catalog: Catalog,
        epoch: u64,
        edits_bytes_max: usize,
    ) -> Result<Manifest> {
        let bytes = beginning(&catalog, epoch);
        let file = replace(disk.as_ref(), dir, &bytes).await?;
        let mut manifest = Manifest {
            disk,
            dir: dir.to_owned(),
            catalog,
            epoch,
            file,
            version: 0,
            length: 0,
            length_max: 0,
            edits_bytes_max: edits_bytes_max as u64,
            is_broken: false,
        };
        manifest.begin(bytes.len() as u64);
        Ok(manifest)
    }

    /// The catalog that was written.
    pub(crate) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Reads the catalog back from the file.
    pub(crate) async fn reread(&self) -> Result<Catalog> {
        let path = names::path(&self.dir, names::MANIFEST);
        let (catalog, _) = read(self.disk.as_ref(), &path).await?;
        Ok(catalog)
    }

    /// Makes an edit durable. After an error its durability is unknown, and [`Self::rewrite`] must
    /// succeed before the next append.
    pub(crate) async fn append(&mut self, edit: &Edit) -> Result<()> {
        assert!(!self.is_broken, "nothing is appended after a failure");
        let applied = self.catalog.apply(edit);
        assert_eq!(applied, Ok(()), "an edit applies to the present tables");
        let done = match self.length > self.length_max || self.version < version_for(&self.catalog)
        {
            // The new file contains the edit already.
            true => self.rewrite().await,
            false => self.append_frames(&edit.encode()).await,
        };
        self.is_broken = done.is_err();
        done
    }

    /// Replaces the file by a new one of the next epoch. It contains all edits, including one that
    /// failed. May be repeated after an error.
    pub(crate) async fn rewrite(&mut self) -> Result<()> {
        self.epoch += 1;
        let bytes = beginning(&self.catalog, self.epoch);
        self.file = replace(self.disk.as_ref(), &self.dir, &bytes).await?;
        self.begin(bytes.len() as u64);
        self.is_broken = false;
        Ok(())
    }

    /// Records that a new file of this length was written.
    fn begin(&mut self, length: u64) {
        self.version = version_for(&self.catalog);
        self.length = length;
        self.length_max = length + self.edits_bytes_max.max(GROWTH_FACTOR * length);
    }

    /// Appends the edit, and then the mark that it is durable.
    async fn append_frames(&mut self, edit: &[u8]) -> Result<()> {
        for payload in [edit, &[]] {
            let mut frame = Vec::new();
            put_frame(&mut frame, self.epoch, self.length, self.length, payload);
            self.write(&frame).await?;
        }
        Ok(())
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let offset = self.file.append(bytes).await?;
        assert_eq!(offset, self.length, "the manifest has one writer");
        self.file.sync().await?;
        self.length += bytes.len() as u64;
        Ok(())
    }
}

/// The oldest version of the format that can describe a catalog.
fn version_for(catalog: &Catalog) -> u32 {
    match catalog
        .tables
        .values()
        .all(|(_, info)| info.values.is_empty())
    {
        true => PLAIN_VERSION,
        false => VERSION,
    }
}

/// The bytes of a new manifest with the contents of `catalog`.
pub(super) fn beginning(catalog: &Catalog, epoch: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_header(&mut bytes, version_for(catalog), epoch);
    let at = bytes.len() as u64;
    put_frame(&mut bytes, epoch, at, 0, &catalog.to_edit().encode());
    bytes
}

/// Replaces the manifest by a file with these bytes, durably.
async fn replace(disk: &dyn Disk, dir: &str, bytes: &[u8]) -> Result<Arc<dyn File>> {
    let new = names::path(dir, names::MANIFEST_NEW);
    let file = match disk.create(&new).await {
        // An earlier attempt failed, so its contents are unknown.
        Err(error) if error.kind == ErrorKind::AlreadyExists => {
            disk.remove(&new).await?;
            disk.create(&new).await?
        }
        created => created?,
    };
    file.append(bytes).await?;
    file.sync().await?;
    disk.rename(&new, &names::path(dir, names::MANIFEST))
        .await?;
    disk.sync_dir(dir).await?;
    Ok(file)
}
