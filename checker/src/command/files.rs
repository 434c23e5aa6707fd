//! The input file with a progress bar.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    path::{Path, PathBuf},
};

use indicatif::{ProgressBar, ProgressStyle};

/// Opens a file for reading; `-` is standard input.
pub(super) fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    if path.as_os_str() == "-" {
        return Ok(Box::new(io::stdin().lock()));
    }
    if path.is_dir() {
        return open_report(path);
    }
    let file = File::open(path)?;
    let bar = ProgressBar::new(file.metadata()?.len());
    if let Ok(style) = ProgressStyle::with_template("{wide_bar} {bytes} of {total_bytes} read") {
        bar.set_style(style);
    }
    Ok(Box::new(BufReader::new(bar.wrap_read(file))))
}

/// Joins the records of all clients in a report of etcd's robustness tests.
fn open_report(directory: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut paths = Vec::new();
    for entry in directory.read_dir()? {
        let entry = entry?;
        let path = entry.path().join("operations.json");
        // A client that only watched has no such file.
        if entry.file_name().to_string_lossy().starts_with("client-") && path.try_exists()? {
            paths.push(path);
        }
    }
    if paths.is_empty() {
        return Err(io::Error::other(
            "is a directory without client-*/operations.json; name the file of the history",
        ));
    }
    paths.sort_unstable_by(|one, other| other.cmp(one));
    Ok(Box::new(BufReader::new(JoinedFiles { paths, open: None })))
}

/// Files that are read one after another.
struct JoinedFiles {
    /// The unread files, the next one last.
    paths: Vec<PathBuf>,
    open: Option<File>,
}

impl Read for JoinedFiles {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.open.as_mut().map_or(Ok(0), |file| file.read(buffer))?;
            match self.paths.pop_if(|_| read == 0 && !buffer.is_empty()) {
                Some(path) => self.open = Some(File::open(path)?),
                None => return Ok(read),
            }
        }
    }
}

/// Returns true if both paths lead to one existing file, through any link. It opens neither, since a pipe would block.
pub(super) fn are_same(one: &Path, other: &Path) -> bool {
    #[cfg(unix)]
    let identify = |path: &Path| {
        use std::os::unix::fs::MetadataExt;
        path.metadata().map(|found| (found.dev(), found.ino()))
    };
    #[cfg(not(unix))]
    let identify = Path::canonicalize;
    matches!((identify(one), identify(other)), (Ok(one), Ok(other)) if one == other)
}

/// Writes a page.
pub(super) fn write(path: &Path, page: &str) -> io::Result<()> {
    std::fs::write(path, page)
}
