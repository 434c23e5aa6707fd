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

/// Returns the memory limit of this process's control group in bytes, or `None` without one. The limit at which the kernel
/// throttles counts like that at which it kills.
pub fn memory_limit() -> Option<u64> {
    let groups = platform::control_groups()?;
    memory_limit_below(Path::new("/sys/fs/cgroup"), &groups)
}

/// Returns the lowest limit of the listed control groups and of those above them. A container may see only the last ones.
fn memory_limit_below(root: &Path, groups: &str) -> Option<u64> {
    let hierarchies = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        match controllers {
            "" => Some((root.to_owned(), group, &["memory.max", "memory.high"][..])),
            _ if controllers.split(',').any(|name| name == "memory") => {
                Some((root.join("memory"), group, &["memory.limit_in_bytes"]))
            }
            _ => None,
        }
    });
    let files = hierarchies.flat_map(|(mount, group, files)| {
        let groups = Path::new(group).ancestors().map(move |it| mount.join(it));
        groups.flat_map(|group| files.iter().map(move |file| group.join(file)))
    });
    let limits = files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    // The older interface shows a very high number instead of none.
    limits.filter(|limit| *limit < 1 << 60).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_is_the_lowest_one_above_the_process() {
        let scratch = tempfile::tempdir().unwrap();
        let root = scratch.path();
        for (file, limit) in [
            ("system.slice/memory.max", "2000\n"),
            ("system.slice/sisyphus.service/memory.max", "max\n"),
            ("system.slice/other.service/memory.max", "1000\n"),
            ("system.slice/other.service/memory.high", "max\n"),
            ("system.slice/throttled.service/memory.max", "1000\n"),
            ("system.slice/throttled.service/memory.high", "500\n"),
            ("memory/memory.limit_in_bytes", "3000\n"),
            ("memory/free/memory.limit_in_bytes", "9223372036854771712\n"),
        ] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), limit).unwrap();
        }
        for (groups, limit) in [
            ("0::/system.slice/sisyphus.service\n", Some(2000)),
            ("0::/system.slice/other.service\n", Some(1000)),
            ("0::/system.slice/throttled.service\n", Some(500)),
            ("0::/\n", None),
            ("5:cpu:/\n4:memory:/free\n0::/\n", Some(3000)),
            ("4:memory:/docker/unseen\n", Some(3000)),
        ] {
            assert_eq!(memory_limit_below(root, groups), limit, "{groups}");
        }
    }

    #[test]
    fn syncs_are_measured_without_leaving_a_file() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let times = measure_syncs(dir, 3).unwrap();
        assert!(times.len() == 3 && times.is_sorted());
        assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
        assert!(free_bytes(dir).unwrap() > 0);
    }
}
