//! A disk in memory for unit tests. After a power failure it is in the worst state that the guarantees of
//! [`Disk`] allow: everything that was not synced is lost.

use std::{collections::BTreeMap, io::ErrorKind, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    Disk, DiskError, DiskResult, DiskSpace, File,
    disk::{check_dir, check_path},
    task::yield_now,
};

mod file;
mod space;

/// A disk in memory. Clones share it.
///
/// All state exists twice: as programs see it, and as it would be after a power failure. `sync` copies a
/// file's contents from the first to the second. `sync_dir` copies the names in one directory, without those
/// below it and without the directory's own name.
#[derive(Clone, Debug, Default)]
pub struct MemDisk {
    state: Arc<Mutex<DiskState>>,
}

/// The object that a path refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PathEntry {
    Dir,
    /// A file, by its key in [`DiskState::files`].
    File(u64),
}

#[derive(Clone, Debug, Default)]
struct DiskState {
    /// The contents of all files that have or had a name.
    files: BTreeMap<u64, FileData>,
    /// All paths, as programs see them.
    names: BTreeMap<String, PathEntry>,
    /// All paths, as a power failure would leave them.
    durable: BTreeMap<String, PathEntry>,
    /// The number of mutating operations that were started.
    operations: u64,
    /// The number of operations after which every operation fails.
    operations_max: Option<u64>,
    /// An operation failed because of `operations_max`.
    stopped: bool,
    /// The number of operations after which the disk is full.
    full_from: Option<u64>,
    /// The number of bytes by which files may still grow through `write_at`.
    room: Option<u64>,
    /// The bytes that all files may have together.
    capacity: Option<u64>,
    /// The number of syncs that were started, of files and directories.
    syncs: u64,
    /// The number of the sync that fails.
    failing_sync: Option<u64>,
    /// Syncs let other tasks run before they begin.
    slow: bool,
}

#[derive(Clone, Debug, Default)]
struct FileData {
    data: Vec<u8>,
    /// The contents after a power failure.
    synced: Vec<u8>,
    /// The offset below which both are equal.
    dirty_from: usize,
}

/// An open file. It outlives its name.
#[derive(Debug)]
struct MemFile {
    state: Arc<Mutex<DiskState>>,
    file: u64,
    path: String,
}

impl MemDisk {
    /// Creates an empty disk.
    pub fn new() -> Self {
        MemDisk::default()
    }

    /// Allows `operations` mutating operations, counted from the disk's creation. The next one fails, and
    /// from then on every operation does, reads included.
    pub fn stop_after(&self, operations: u64) {
        self.state.lock().operations_max = Some(operations);
    }

    /// Allows `operations` mutating operations, counted from the disk's creation. Then the disk is full:
    /// operations that need space (create, create_dir, link, append, write_at) fail with `StorageFull`, an
    /// append after half of its bytes.
    pub fn fill_after(&self, operations: u64) {
        self.state.lock().full_from = Some(operations);
    }

    /// Allows files to grow by this many more bytes through `write_at`; writes beyond fail with
    /// `StorageFull`.
    pub fn leave_room(&self, bytes: u64) {
        self.state.lock().room = Some(bytes);
    }

    /// Frees space on the disk.
    pub fn make_room(&self) {
        let mut state = self.state.lock();
        (state.full_from, state.room) = (None, None);
    }

    /// Makes sync number `sync` fail, counted from 1 like [`Self::syncs`]. The data of that file is lost for
    /// good: later syncs treat it as saved.
    pub fn fail_sync(&self, sync: u64) {
        self.state.lock().failing_sync = Some(sync);
    }

    /// Returns the number of syncs that were started, of files and directories.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Lets a sync of a file run other tasks before it begins, from now on.
    pub fn slow_down(&self) {
        self.state.lock().slow = true;
    }

    /// Undoes [`Self::slow_down`].
    pub fn speed_up(&self) {
        self.state.lock().slow = false;
    }

    /// Returns the number of mutating operations that were started: create, create_dir, link, rename, remove,
    /// sync_dir, append, write_at, truncate, sync.
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// Returns the disk after a power failure that keeps nothing unsynced. It works again.
    pub fn restart(&self) -> MemDisk {
        let mut state = self.state.lock().clone();
        let durable = std::mem::take(&mut state.durable);
        // A name in a directory whose own name was lost is lost with it.
        let reachable = |path: &str| ancestors(path).all(|dir| durable.contains_key(dir));
        let names: BTreeMap<_, _> = durable
            .iter()
            .filter(|(path, _)| reachable(path))
            .map(|(path, entry)| (path.clone(), *entry))
            .collect();
        for contents in state.files.values_mut() {
            contents.data = contents.synced.clone();
            contents.dirty_from = contents.data.len();
        }
        state.durable = names.clone();
        state.names = names;
        MemDisk::with(state)
    }

    /// Returns the disk after a crash of the process: everything written is there, and no more of it is
    /// durable than before. It works again.
    pub fn restart_keeping_unsynced(&self) -> MemDisk {
        let state = self.state.lock().clone();
        MemDisk::with(state)
    }

    /// Returns a working disk with this state. Files without a name are removed.
    fn with(mut state: DiskState) -> MemDisk {
        let named: Vec<PathEntry> = [&state.names, &state.durable]
            .into_iter()
            .flat_map(|names| names.values().copied())
            .collect();
        state
            .files
            .retain(|file, _| named.contains(&PathEntry::File(*file)));
        (state.operations, state.operations_max, state.stopped) = (0, None, false);
        (state.full_from, state.syncs, state.failing_sync) = (None, 0, None);
        state.room = None;
        MemDisk {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Inverts the lowest bit of the byte at `offset` durably, as bit rot does. Panics if there is no such
    /// byte.
    pub fn flip_bit(&self, path: &str, offset: usize) {
        assert!(
            offset < self.contents(path).len(),
            "the offset is beyond the end"
        );
        self.damage(path, |bytes| {
            // The durable contents may be shorter.
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 1;
            }
        });
    }

    /// Truncates a file to `length` bytes durably. Panics if there is no such file.
    pub fn truncate_file(&self, path: &str, length: usize) {
        self.damage(path, |bytes| bytes.truncate(length));
    }

    /// Returns the contents of a file as programs see them. Panics if there is no such file.
    pub fn contents(&self, path: &str) -> Vec<u8> {
        let state = self.state.lock();
        let file = state.file("read", path).expect("the file exists");
        state.files[&file].data.clone()
    }

    /// Changes both the visible and the durable contents of a file.
    fn damage(&self, path: &str, change: impl Fn(&mut Vec<u8>)) {
        let mut state = self.state.lock();
        let file = state.file("damage", path).expect("the file exists");
        let contents = state.contents(file);
        change(&mut contents.data);
        change(&mut contents.synced);
        contents.dirty_from = 0;
    }

    fn file(&self, path: &str, file: u64) -> Arc<dyn File> {
        Arc::new(MemFile {
            state: self.state.clone(),
            file,
            path: path.to_owned(),
        })
    }
}

impl DiskState {
    /// Counts a mutating operation. Errors: the disk was stopped.
    fn begin(&mut self, op: &'static str, path: &str) -> DiskResult<()> {
        self.stopped |= self
            .operations_max
            .is_some_and(|max| self.operations >= max);
        self.check_running(op, path)?;
        self.operations += 1;
        Ok(())
    }

    /// Does the same as [`Self::begin`] for an operation that needs space.
    fn begin_growth(&mut self, op: &'static str, path: &str) -> DiskResult<()> {
        let is_full = self.full_from.is_some_and(|from| self.operations >= from);
        self.begin(op, path)?;
        match is_full {
            true => Err(fail(op, path, ErrorKind::StorageFull, "the disk is full")),
            false => Ok(()),
        }
    }

    /// Takes `bytes` of the space that is left. Errors: there is too little.
    fn take_room(&mut self, path: &str, bytes: u64) -> DiskResult<()> {
        let Some(room) = &mut self.room else {
            return Ok(());
        };
        *room = room
            .checked_sub(bytes)
            .ok_or_else(|| fail("write", path, ErrorKind::StorageFull, "the disk is full"))?;
        Ok(())
    }

    /// Does the same as [`Self::begin`] for a sync.
    fn begin_sync(&mut self, op: &'static str, path: &str) -> DiskResult<()> {
        self.begin(op, path)?;
        self.syncs += 1;
        match self.failing_sync == Some(self.syncs) {
            true => Err(fail(
                op,
                path,
                ErrorKind::Other,
                "this sync fails by request",
            )),
            false => Ok(()),
        }
    }

    fn check_running(&self, op: &'static str, path: &str) -> DiskResult<()> {
        if self.stopped {
            return Err(fail(op, path, ErrorKind::Other, "the disk was stopped"));
        }
        Ok(())
    }

    fn contents(&mut self, file: u64) -> &mut FileData {
        let contents = self.files.get_mut(&file);
        contents.expect("an open file has contents")
    }

    fn file(&self, op: &'static str, path: &str) -> DiskResult<u64> {
        check_path(op, path)?;
        match self.names.get(path) {
            Some(PathEntry::File(file)) => Ok(*file),
            Some(PathEntry::Dir) => Err(fail(op, path, ErrorKind::IsADirectory, "a directory")),
            None => Err(fail(op, path, ErrorKind::NotFound, "no such file")),
        }
    }

    fn check_dir(&self, op: &'static str, dir: &str) -> DiskResult<()> {
        check_dir(op, dir)?;
        match self.names.get(dir) {
            _ if dir.is_empty() => Ok(()),
            Some(PathEntry::Dir) => Ok(()),
            Some(PathEntry::File(_)) => Err(fail(op, dir, ErrorKind::NotADirectory, "a file")),
            None => Err(fail(op, dir, ErrorKind::NotFound, "no such directory")),
        }
    }

    /// Checks that `path` may name a file: its directory exists, and it is no directory itself.
    fn check_target(&self, op: &'static str, path: &str) -> DiskResult<()> {
        check_path(op, path)?;
        self.check_dir(op, parent(path))
            .map_err(|error| fail(op, path, error.kind, "the directory of this file"))?;
        match self.names.get(path) {
            Some(PathEntry::Dir) => Err(fail(op, path, ErrorKind::IsADirectory, "a directory")),
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl Disk for MemDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let state = self.state.lock();
        state.check_running("open", path)?;
        Ok(self.file(path, state.file("open", path)?))
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let mut state = self.state.lock();
        state.begin_growth("create", path)?;
        check_path("create", path)?;
        if state.names.contains_key(path) {
            return Err(fail("create", path, ErrorKind::AlreadyExists, "exists"));
        }
        state.check_target("create", path)?;
        let file = state.files.last_key_value().map_or(0, |(last, _)| last + 1);
        state.files.insert(file, FileData::default());
        state.names.insert(path.to_owned(), PathEntry::File(file));
        Ok(self.file(path, file))
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        let mut state = self.state.lock();
        state.begin_growth("create_dir", path)?;
        check_dir("create_dir", path)?;
        for dir in ancestors(path).chain([path]).filter(|dir| !dir.is_empty()) {
            let entry = state.names.entry(dir.to_owned()).or_insert(PathEntry::Dir);
            if *entry != PathEntry::Dir {
                return Err(fail("create_dir", dir, ErrorKind::NotADirectory, "a file"));
            }
        }
        Ok(())
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        let state = self.state.lock();
        state.check_running("list", dir)?;
        state.check_dir("list", dir)?;
        let children = state.names.iter().filter(|(path, _)| parent(path) == dir);
        let mut names: Vec<String> = children
            .map(|(path, entry)| match entry {
                PathEntry::Dir => format!("{}/", name(path)),
                PathEntry::File(_) => name(path).to_owned(),
            })
            .collect();
        names.sort();
        Ok(names)
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        let mut state = self.state.lock();
        state.begin_growth("link", from)?;
        let file = state.file("link", from)?;
        state.check_target("link", to)?;
        if state.names.contains_key(to) {
            return Err(fail("link", to, ErrorKind::AlreadyExists, "exists"));
        }
        state.names.insert(to.to_owned(), PathEntry::File(file));
        Ok(())
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        let mut state = self.state.lock();
        state.begin("rename", from)?;
        let file = state.file("rename", from)?;
        state.check_target("rename", to)?;
        state.names.remove(from);
        state.names.insert(to.to_owned(), PathEntry::File(file));
        Ok(())
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        let mut state = self.state.lock();
        state.begin("remove", path)?;
        state.file("remove", path)?;
        state.names.remove(path);
        Ok(())
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        let mut state = self.state.lock();
        state.begin_sync("sync_dir", dir)?;
        state.check_dir("sync_dir", dir)?;
        let state = &mut *state;
        state.durable.retain(|path, _| parent(path) != dir);
        let children = state.names.iter().filter(|(path, _)| parent(path) == dir);
        state
            .durable
            .extend(children.map(|(path, entry)| (path.clone(), *entry)));
        Ok(())
    }

    /// This disk never exposes the blocks of a removed file.
    fn first_epoch(&self) -> u64 {
        1
    }

    async fn space(&self) -> Option<DiskSpace> {
        self.state.lock().space()
    }
}

fn fail(op: &'static str, path: &str, kind: ErrorKind, reason: &str) -> DiskError {
    DiskError::because(op, path, kind, reason)
}

/// Returns the directory of a path; the empty path is the root.
fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// Returns the last name of a path.
fn name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Returns the directories above a path from the top, without the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[..at])
}
