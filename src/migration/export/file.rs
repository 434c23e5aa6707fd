//! An export into a file, as `etcdctl snapshot save` writes it: the database, followed by its SHA-256.

use ring::digest::{Context, SHA256};

use super::{ExportError, ScratchSpace, SortingExport};
use crate::{env::File, machine::Snapshot};

/// Writes a snapshot into an empty file, durably. Returns the length of the file.
pub async fn export_to_file(
    snapshot: Snapshot,
    scratch: &ScratchSpace,
    file: &dyn File,
) -> Result<u64, ExportError> {
    let mut export = SortingExport::new(snapshot, scratch);
    while export.step().await? {}
    let export = export.finish();
    let mut trial = export.pages().await?;
    while trial.next().await?.is_some() {}

    let mut hash = Context::new(&SHA256);
    let (mut layout, mut next) = (export.pages().await?, Some(trial.first));
    while let Some(pages) = next {
        hash.update(&pages);
        file.append(&pages).await?;
        next = layout.next().await?;
    }
    file.append(hash.finish().as_ref()).await?;
    file.sync().await?;
    Ok(file.length().await?)
}
