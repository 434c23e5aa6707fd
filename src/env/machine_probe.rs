//! Measurements of the machine, for `sicli doctor`.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    time::{Duration, Instant},
};

use rustix::process::{Resource, getrlimit};

use super::{machine_rng, platform};

/// The size of a write whose sync is measured, in bytes: that of a small batch of the log.
const WRITE_BYTES: usize = 4 << 10;

/// The files in which Linux shows the memory limit of a container, from new to old.
const MEMORY_LIMITS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// Measures `count` syncs of small writes on the file system of `dir`, shortest first. The file has no name, so
/// nothing is left behind.
pub fn measure_syncs(dir: &Path, count: usize) -> io::Result<Vec<Duration>> {
    let file = unnamed_file(dir)?;
    let bytes = [0x5a; WRITE_BYTES];
    let mut times = Vec::with_capacity(count);
    for number in 0..count {
        let begin = Instant::now();
        file.write_all_at(&bytes, (number * WRITE_BYTES) as u64)?;
        platform::sync(&file)?;
        times.push(begin.elapsed());
    }
    times.sort();
    Ok(times)
}

/// Creates a file on the file system of `dir`, and removes its name. Not every file system has `O_TMPFILE`.
fn unnamed_file(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!(".probe-{:016x}", machine_rng().below(u64::MAX)));
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true).create_new(true).mode(0o600);
    let file = options.open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}

/// Returns the free bytes on the file system of `dir`.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    let system = rustix::fs::statvfs(dir)?;
    Ok(system.f_bavail.saturating_mul(system.f_frsize))
}

/// Returns the highest number of files that a process of this user may open.
pub fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX)
}

/// Returns the memory limit of this container in bytes, or `None` without one.
pub fn memory_limit() -> Option<u64> {
    let texts = MEMORY_LIMITS
        .iter()
        .filter_map(|path| fs::read_to_string(path).ok());
    let mut limits = texts.filter_map(|text| text.trim().parse().ok());
    // The older interface shows a very high number instead of none.
    limits.find(|limit| *limit < 1 << 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncs_are_measured_without_leaving_a_file() {
        let dir = std::env::temp_dir().join(format!("sisyphus-probe-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let times = measure_syncs(&dir, 3).unwrap();
        assert!(times.len() == 3 && times.is_sorted());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        assert!(free_bytes(&dir).unwrap() > 0);
        fs::remove_dir(&dir).unwrap();
    }
}
