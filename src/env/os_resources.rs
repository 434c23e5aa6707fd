//! Resources of the operating system besides the data directory.

#![allow(
    clippy::disallowed_methods,
    reason = "env is the access to the environment"
)]

use std::{io, path::Path};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncReadExt;

/// Maximum size of a file that [`read_file`] reads.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The limit of open files that macOS always grants. It reports no maximum, but may refuse a higher one.
const OPEN_MAX: u64 = 10_240;

/// Raises the number of files that this process may open to the highest permitted one, and returns it.
pub fn raise_open_files() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raises = |wanted: &Option<u64>| {
        let raised = Rlimit {
            current: *wanted,
            maximum,
        };
        wanted.unwrap_or(u64::MAX) > current.unwrap_or(u64::MAX)
            && setrlimit(Resource::Nofile, raised).is_ok()
    };
    let mut candidates = [maximum, Some(OPEN_MAX)].into_iter();
    let limit = candidates.find(raises).unwrap_or(current);
    limit.unwrap_or(u64::MAX)
}

/// Reads a small file outside the data directory, such as a certificate. Errors: it cannot be read, or has more than
/// 1 MiB.
pub async fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let file = tokio::fs::File::open(path).await?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .await?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let problem = format!("it has more than {FILE_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}
