//! Files of the user: histories, values in an editor, the lines of the shell. They bypass `env::Disk`, because they exist
//! in production only. New ones are for this user alone: they contain keys and values.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env::Disk is for the store's files; these belong to the user"
)]

use std::{
    fs::{DirBuilder, File, OpenOptions},
    io::{self, BufWriter, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use tempfile::NamedTempFile;

/// Creates a directory, which must not exist.
pub(super) fn create_dir(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    DirBuilder::new().mode(0o700).create(path)
}

/// Creates the directory of a file, if there is none.
pub(super) fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)
}

/// Creates a file that only this user can read in the temporary directory. It stays until it is removed.
pub(super) fn create_temporary(prefix: &str, content: &[u8]) -> io::Result<PathBuf> {
    let mut file = NamedTempFile::with_prefix(prefix)?;
    file.write_all(content)?;
    Ok(file.into_temp_path().keep()?)
}

/// Writes a file in one step, and creates its directory. A link is followed.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let path = &path.canonicalize().unwrap_or(path.to_owned());
    create_parent(path)?;
    let mut new = NamedTempFile::new_in(path.parent().unwrap_or(path))?;
    new.write_all(content)?;
    new.as_file().sync_all()?;
    Ok(new.into_temp_path().persist(path)?)
}

/// Reads a file.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    std::fs::read(path)
}

/// Does the same. Errors: it has more than `most` bytes.
pub(super) fn read_at_most(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    sisyphus_input::read_at_most(File::open(path)?, most)
}

/// Removes a file.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)
}

/// Opens a file to append to it.
pub(super) fn append(path: &Path) -> io::Result<File> {
    private().create(true).append(true).open(path)
}

/// Creates a file whose content is complete after each write; truncates an existing one.
pub(super) fn create_unbuffered(path: &Path) -> io::Result<impl Write + Send + 'static> {
    private().create(true).truncate(true).open(path)
}

/// Creates a file for writing; truncates an existing one.
pub(super) fn create(path: &Path) -> io::Result<impl Write + Send + 'static> {
    let file = private().create(true).truncate(true).open(path);
    file.map(BufWriter::new)
}

/// Returns the options to write a file that only this user can read, if it is new.
fn private() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}
