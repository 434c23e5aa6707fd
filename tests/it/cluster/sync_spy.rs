//! The real syncs of a process, recorded and disturbed by the library in `sync_spy.c`.
//!
//! The library wraps `fsync` and `fdatasync` of the C library. It does not see raw system calls or `O_DSYNC`: data that a
//! program makes durable in such a way counts as not synced, so the tests fail until the library learns it.

#![expect(
    clippy::disallowed_methods,
    reason = "the library is controlled through real files"
)]

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use crate::support::needs;

/// The variable that names the directory of a spy.
const VARIABLE: &str = "SYNC_SPY";

/// The file name of the library in that directory.
const LIBRARY: &str = "sync_spy.so";

/// A spy on the syncs of the processes that start with its [variables](Self::variables).
pub struct SyncSpy {
    /// The directory with the library, its orders and its records.
    dir: PathBuf,
}

/// Compiles a source file of this folder to a library for `LD_PRELOAD`, in a new directory. `None` if the test is skipped.
pub fn compile_library(source: &str, library: &Path) -> Option<()> {
    if !needs::linux("LD_PRELOAD and /proc") {
        return None;
    }
    let mut compiler = Command::new(needs::tool(&needs::CC)?);
    fs::create_dir(library.parent().unwrap()).unwrap();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/cluster");
    compiler.args(["-shared", "-fPIC", "-o"]);
    let output = compiler.arg(library).arg(folder.join(source)).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(())
}

impl SyncSpy {
    /// Compiles the library into a new directory. `None` if the test is skipped.
    pub fn build(dir: PathBuf) -> Option<SyncSpy> {
        compile_library("sync_spy.c", &dir.join(LIBRARY))?;
        Some(SyncSpy { dir })
    }

    /// Returns the spy on this process. `None` if it has started without one.
    pub fn of_this_process() -> Option<SyncSpy> {
        std::env::var_os(VARIABLE).map(|dir| SyncSpy { dir: dir.into() })
    }

    /// Returns the environment variables that load the library.
    pub fn variables(&self) -> [(&'static str, PathBuf); 2] {
        [
            ("LD_PRELOAD", self.dir.join(LIBRARY)),
            (VARIABLE, self.dir.clone()),
        ]
    }

    /// Returns a shell script that exports the [variables](Self::variables).
    pub fn exports(&self) -> String {
        let export =
            |(name, path): (&str, PathBuf)| format!("export {name}='{}'\n", path.display());
        self.variables().map(export).concat()
    }

    /// Fails the syncs of files that contain `text`, and of directories that have it in a name. It replaces an earlier text.
    pub fn fail_syncs_of(&self, text: &str) {
        // A running process must not read half of the text.
        let staged = self.dir.join("staged");
        fs::write(&staged, text).unwrap();
        fs::rename(staged, self.dir.join("failing")).unwrap();
    }

    /// Makes further syncs slow, or as fast as the disk.
    pub fn set_slow(&self, is_slow: bool) {
        let order = self.dir.join("slow");
        if is_slow {
            fs::write(order, "").unwrap();
        } else if order.exists() {
            fs::remove_file(order).unwrap();
        }
    }

    /// Returns all that successful syncs of a path have covered: the bytes of a file, or the names in a directory as lines.
    pub fn synced(&self, path: &Path) -> String {
        let record = |file: fs::Metadata| fs::read(self.dir.join(file.ino().to_string()));
        let bytes = fs::metadata(path).and_then(record).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns true if a file in `dir` would have `text` after a power loss: both the text and the file's name were synced.
    pub fn is_durable(&self, dir: &Path, text: &str) -> bool {
        let has_text = |name: &str| self.synced(&dir.join(name)).contains(text);
        let names = self.synced(dir);
        // Each sync of the directory repeats its names.
        BTreeSet::from_iter(names.lines()).into_iter().any(has_text)
    }
}
