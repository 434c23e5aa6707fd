//! Backups in a directory, which only their owner can read.
//!
//! The file system of `object_store` would do, except that it creates files for everybody to read, and leaves empty folders
//! and half-written files behind. All functions block.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env::Disk is for a data directory, which one process locks; many share this one"
)]

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use super::names::STAGED;
use crate::env::machine_rng;

const FOLDER_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// Returns the names of the folders, or of the files, in a folder that may not exist.
pub(super) fn names(folder: &Path, of_folders: bool) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.path().is_dir() == of_folders {
            // A name that is not text is not ours.
            names.extend(entry.file_name().into_string().ok());
        }
    }
    Ok(names)
}

/// Reads a file, or its first `bytes_max` bytes.
pub(super) fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Creates or replaces a file, durably and in one step.
pub(super) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    publish(path, |staged| {
        let mut options = File::options();
        let options = options.write(true).create_new(true).mode(FILE_MODE);
        let mut file = options.open(staged)?;
        file.write_all(bytes)?;
        file.sync_all()
    })
}

/// Gives a file a second name, durably and in one step.
pub(super) fn link(from: &Path, to: &Path) -> io::Result<()> {
    publish(to, |staged| fs::hard_link(from, staged))
}

/// Removes a file.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

/// Removes a folder if it is empty.
pub(super) fn remove_if_empty(folder: &Path) {
    // The system refuses otherwise.
    let _ = fs::remove_dir(folder);
}

/// Has `create` create a file under another name, and renames it.
fn publish(path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    create_folder(folder)?;
    let mut staged = path.as_os_str().to_owned();
    staged.push(format!("{STAGED}{}", machine_rng().next_u64()));
    let staged = PathBuf::from(staged);
    let published = create(&staged).and_then(|()| {
        set_mode(&staged, FILE_MODE);
        fs::rename(&staged, path)
    });
    // It remains after an error, and if both names were links to one file.
    let _ = fs::remove_file(&staged);
    published.and_then(|()| sync_folder(folder))
}

/// Creates a folder and those above it, durably. Existing ones keep their modes.
fn create_folder(folder: &Path) -> io::Result<()> {
    let missing = folder.ancestors().take_while(|above| !above.exists());
    for new in missing.collect::<Vec<_>>().into_iter().rev() {
        match DirBuilder::new().mode(FOLDER_MODE).create(new) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => continue,
            created => created?,
        }
        set_mode(new, FOLDER_MODE);
        new.parent().map_or(Ok(()), sync_folder)?;
    }
    Ok(())
}

/// Sets the mode regardless of the umask, and of the mode that a linked file had.
fn set_mode(path: &Path, mode: u32) {
    // Some network file systems have no modes.
    let _ = fs::set_permissions(path, Permissions::from_mode(mode));
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}
