//! The disk, which concurrent tests share.

use std::{
    cell::RefCell,
    fs,
    path::{Path, PathBuf},
};

use sisyphus::env::free_bytes;

/// The free space that a test with servers needs: their reserve, below which they refuse puts, and room for its data.
const FREE_BYTES_MIN: u64 = 2 << 30;

/// The file system in memory that Linux has.
const MEMORY: &str = "/dev/shm";

/// Returns an empty directory for the servers of a test.
pub fn empty_dir(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).unwrap();
    require_free_space(&dir);
    dir
}

/// Fails the test if the disk of a directory is too full for servers.
fn require_free_space(dir: &Path) {
    let free_mib = free_bytes(dir).unwrap() >> 20;
    let needed_mib = FREE_BYTES_MIN >> 20;
    assert!(
        free_mib >= needed_mib,
        "the disk of {} has {free_mib} MiB free, and the test needs {needed_mib}: free space, for example with `cargo clean`",
        dir.display()
    );
}

/// A directory that is removed when this is dropped.
pub struct TempDir(PathBuf);

impl TempDir {
    pub fn new() -> Self {
        let dir = tempfile::TempDir::with_prefix_in("temp-", env!("CARGO_TARGET_TMPDIR")).unwrap();
        require_free_space(dir.path());
        TempDir(dir.keep())
    }

    /// Creates one for servers that must be healthy. A shared disk can be slow, which is a finding for minutes. So this is in
    /// memory, if the machine has room there.
    pub fn never_slow() -> Self {
        match free_bytes(Path::new(MEMORY)) {
            Ok(bytes) if bytes >= FREE_BYTES_MIN => {
                let dir = tempfile::TempDir::with_prefix_in("sisyphus-test-", MEMORY);
                TempDir(dir.unwrap().keep())
            }
            _ => TempDir::new(),
        }
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Removes the data of a stopped server when the test ends, which may read it until then. A failure keeps it.
pub fn remove_after_test(dir: PathBuf) {
    thread_local! {
        static LEFTOVERS: RefCell<Vec<TempDir>> = const { RefCell::new(Vec::new()) };
    }
    if !std::thread::panicking() {
        LEFTOVERS.with_borrow_mut(|leftovers| leftovers.push(TempDir(dir)));
    }
}
