//! File operations on the real disk. Errors name the file.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "mutants, scratch trees, scores and findings lie on the real disk"
)]

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// Reads a file as text.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| named(path, &error))
}

/// Reads a file as text; `None` if it does not exist.
pub(crate) fn read_if_present(path: &Path) -> Result<Option<String>, String> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(named(path, &error)),
    }
}

/// Reads a file that a user may have edited, in any encoding and with any line ends.
pub(crate) fn read_typed(path: &Path) -> Result<String, String> {
    let text = |bytes: Vec<u8>| sisyphus_input::text(&bytes).map_err(io::Error::other);
    (fs::read(path).and_then(text)).map_err(|error| named(path, &error))
}

/// Reads a file; `None` if it cannot be read.
pub(crate) fn bytes(path: &Path) -> Option<Vec<u8>> {
    fs::read(path).ok()
}

/// Writes a file and creates its parent directories. A file with the same content keeps its modification time.
pub(crate) fn write(path: &Path, content: &[u8]) -> Result<(), String> {
    if bytes(path).is_some_and(|before| before == content) {
        return Ok(());
    }
    let above = path.parent().unwrap_or(Path::new(""));
    let written = fs::create_dir_all(above).and_then(|()| fs::write(path, content));
    written.map_err(|error| named(path, &error))
}

/// Writes a file that can be executed.
pub(crate) fn write_script(path: &Path, text: &str) -> Result<(), String> {
    write(path, text.as_bytes())?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
        .map_err(|error| named(path, &error))
}

/// Writes a file in one step: readers see the old or the new content.
pub(crate) fn replace(path: &Path, content: &[u8]) -> Result<(), String> {
    let new = path.with_extension("new");
    write(&new, content)?;
    fs::rename(&new, path).map_err(|error| named(path, &error))
}

/// Copies a file with its permissions, and creates the parent directories.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let above = to.parent().unwrap_or(Path::new(""));
    let copied = fs::create_dir_all(above).and_then(|()| fs::copy(from, to));
    copied.map(drop).map_err(|error| named(from, &error))
}

/// Gives a file the permissions of another one.
pub(crate) fn copy_permissions(from: &Path, to: &Path) -> Result<(), String> {
    let known = fs::metadata(from).map_err(|error| named(from, &error))?;
    fs::set_permissions(to, known.permissions()).map_err(|error| named(to, &error))
}

/// Copies a file with its modification time.
pub(crate) fn copy_with_time(from: &Path, to: &Path) -> Result<(), String> {
    copy(from, to)?;
    let time = fs::metadata(from).and_then(|known| known.modified());
    let file = fs::File::open(to);
    let timed = time.and_then(|time| file?.set_modified(time));
    timed.map_err(|error| named(to, &error))
}

/// Creates a hard link, or copies the file if links are not possible.
pub(crate) fn link(from: &Path, to: &Path) -> Result<(), String> {
    let above = to.parent().unwrap_or(Path::new(""));
    let linked = fs::create_dir_all(above).and_then(|()| fs::hard_link(from, to));
    linked.or_else(|_| copy_with_time(from, to))
}

/// Removes a file, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(named(path, &error)),
        _ => Ok(()),
    }
}

/// Returns the files in a directory with this extension, sorted.
pub(crate) fn with_extension(dir: &Path, extension: &str) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(dir).map_err(|error| named(dir, &error))?;
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let paths: io::Result<Vec<PathBuf>> = paths.collect();
    let mut paths = paths.map_err(|error| named(dir, &error))?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    Ok(paths)
}

/// Returns all files below a directory, as relative paths; empty if it does not exist.
pub(crate) fn below(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let (mut found, mut folders) = (Vec::new(), vec![dir.to_owned()]);
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else {
            continue;
        };
        for entry in entries {
            let path = entry.map_err(|error| named(&folder, &error))?.path();
            match path.is_dir() {
                true => folders.push(path),
                false => found.extend(path.strip_prefix(dir).map(Path::to_owned)),
            }
        }
    }
    Ok(found)
}

fn named(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}
