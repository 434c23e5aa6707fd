//! The distinction between a bad sector and a device that fails as a whole, on the operating system's files.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    fs,
    io::{self, ErrorKind},
    sync::atomic::{AtomicU64, Ordering},
    time::SystemTime,
};

use rustix::io::Errno;

/// The errors of a read for which the medium may be to blame: that of the device, and that of a file system's own checksum.
const MEDIUM_ERRORS: [Errno; 2] = [Errno::IO, Errno::BADMSG];

/// The number of reads that have met a bad sector in this process.
static BAD_READS: AtomicU64 = AtomicU64::new(0);

/// Executes a `read` of the file at `path`, and may sync it. Errors: `InvalidData` for a bad sector.
pub(super) fn classify<T>(
    file: &fs::File,
    path: &str,
    read: impl Fn() -> io::Result<T>,
) -> io::Result<T> {
    let is_of_medium = |error: &io::Error| {
        Errno::from_io_error(error).is_some_and(|errno| MEDIUM_ERRORS.contains(&errno))
    };
    match read() {
        // An outage of a shared storage gives the same errors, on all nodes at once. They must not discard their data for it.
        Err(error) if is_of_medium(&error) && is_device_working(file) => {}
        result => return result,
    }
    read().map_err(|error| {
        if !is_of_medium(&error) {
            return error;
        }
        let count = BAD_READS.fetch_add(1, Ordering::Relaxed) + 1;
        if count.is_power_of_two() {
            tracing::error!(
                "read {path}: {error}; taking the unreadable sectors for damaged data (such reads so far: {count})"
            );
        }
        io::Error::new(ErrorKind::InvalidData, error)
    })
}

/// Returns true if the device stores a change of the file's time of access.
fn is_device_working(file: &fs::File) -> bool {
    let times = fs::FileTimes::new().set_accessed(SystemTime::now());
    file.set_times(times).is_ok() && file.sync_all().is_ok()
}
