//! The drive of one node. It survives the node's processes.

use std::{collections::BTreeSet, future::pending, io, ops::Range, sync::Arc, time::Duration};

use parking_lot::Mutex;
use sisyphus::{env::Disk, rng::Rng, types::NodeId};
use tokio::sync::Notify;

use super::{
    corruption::NO_FILE,
    handle::SimDisk,
    platter::{DiskFaults, Platter},
    tree::DirEntry,
};
use crate::{
    draw::{Seed, Stream, draw},
    plan::{Corruption, DiskModel},
};

/// An event of a disk, which may trigger a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskEvent {
    /// Bytes were written to the page cache.
    Wrote,
    /// A sync of a file has begun.
    Syncing,
    /// A sync of a file is complete; the caller has not been told.
    Synced,
    /// A name was created.
    Created,
    /// A file was renamed.
    Renamed,
    /// A name was removed.
    Removed,
    /// A sync of a directory is complete; the caller has not been told.
    DirSynced,
}

impl DiskEvent {
    /// The name in a trace.
    pub fn name(self) -> &'static str {
        match self {
            DiskEvent::Wrote => "wrote",
            DiskEvent::Syncing => "syncing",
            DiskEvent::Synced => "synced",
            DiskEvent::Created => "created",
            DiskEvent::Renamed => "renamed",
            DiskEvent::Removed => "removed",
            DiskEvent::DirSynced => "dir-synced",
        }
    }
}

/// A callback for every event, with the path of the file or directory, on the task that caused it. It may end
/// the process by [`Drive::stop`]; the operation then never returns.
pub type Hook = Arc<dyn Fn(DiskEvent, &str) + Send + Sync>;

/// The files of a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Their number.
    pub files: u64,
    /// Their size in bytes, as processes see it.
    pub bytes: u64,
}

/// A node's drive. Clones refer to the same drive.
#[derive(Clone)]
pub struct Drive {
    inner: Arc<DriveInner>,
}

pub(super) struct DriveInner {
    seed: Seed,
    node: NodeId,
    hook: Hook,
    platter: Mutex<Platter>,
    /// Notified when the drive is no longer stuck.
    unstuck: Notify,
    /// The sum of the stalls of reads.
    pub read_stalls: Mutex<Duration>,
}

/// The duration of operations.
const LATENCY: Stream = Stream::new("disk latency");
/// The operations that fail, and their partial effects.
const FAILURE: Stream = Stream::new("disk failure");
/// The results of power losses.
const LOSS: Stream = Stream::new("power loss");
/// Other possible results of a power loss.
const IMAGE: Stream = Stream::new("disk image");
/// The damaged sectors.
const DAMAGE: Stream = Stream::new("damage");
/// The first epochs of logs and manifests.
const EPOCH: Stream = Stream::new("epoch");

impl Drive {
    /// An empty drive for `node`.
    pub fn new(seed: impl Into<Seed>, node: NodeId, model: DiskModel, hook: Hook) -> Self {
        Drive::of(seed.into(), node, hook, Platter::new(model))
    }

    fn of(seed: Seed, node: NodeId, hook: Hook, platter: Platter) -> Self {
        Drive {
            inner: Arc::new(DriveInner {
                seed,
                node,
                hook,
                platter: Mutex::new(platter),
                unstuck: Notify::new(),
                read_stalls: Mutex::default(),
            }),
        }
    }

    /// Returns the time for which reads have stalled so far.
    pub fn read_stalls(&self) -> Duration {
        *self.inner.read_stalls.lock()
    }

    /// Returns the disk for a new process. The handles of earlier processes are dead.
    pub fn boot(&self) -> Arc<dyn Disk> {
        let mut platter = self.inner.platter.lock();
        platter.generation += 1;
        platter.open_files = 0;
        platter.remove_unnamed();
        let generation = platter.generation;
        drop(platter);
        Arc::new(SimDisk::new(self.inner.clone(), generation))
    }

    /// Ends the process: its handles are dead, its writes remain.
    pub fn stop(&self) {
        self.inner.platter.lock().generation += 1;
    }

    /// Ends the process by a power loss, which decides the fate of all unsynced data.
    pub fn lose_power(&self) {
        let mut platter = self.inner.platter.lock();
        platter.generation += 1;
        platter.losses += 1;
        let stream = LOSS.of(self.inner.node);
        let mut rng = draw(self.inner.seed.get(), stream, platter.losses);
        platter.lose_power(&mut rng);
    }

    /// Returns another possible result of a power loss at this moment, as a drive without faults or delays.
    /// `number` distinguishes the images of one moment.
    pub fn image(&self, number: u64) -> Drive {
        let (seed, node) = (self.inner.seed.clone(), self.inner.node);
        let mut platter = self.inner.platter.lock().clone();
        let stream = IMAGE.of(node).at(platter.operations);
        platter.lose_power(&mut draw(seed.get(), stream, number));
        platter.faults = DiskFaults::default();
        platter.stuck = (0, 0);
        platter.model = DiskModel::IDEAL;
        Drive::of(seed, node, Arc::new(|_, _| {}), platter)
    }

    /// Replaces the contents by those of a drive that has just lost power. The process must have ended.
    pub fn load(&self, other: &Drive) {
        let mut loaded = other.inner.platter.lock().clone();
        let mut platter = self.inner.platter.lock();
        (loaded.faults, loaded.stuck, loaded.model) =
            (platter.faults, platter.stuck, platter.model);
        (loaded.generation, loaded.operations) = (platter.generation + 1, platter.operations);
        *platter = loaded;
    }

    /// Returns the paths of all files and directories that a process finds, in the order of their names.
    pub fn paths(&self) -> Vec<String> {
        self.inner.platter.lock().tree.paths()
    }

    /// Durably copies what a process finds at a path of another drive. False if nothing is there.
    pub fn copy_from(&self, other: &Drive, path: &str) -> bool {
        let mut source = other.inner.platter.lock();
        let mut platter = self.inner.platter.lock();
        let entry = match source.tree.get(path) {
            Ok(DirEntry::File(number)) => {
                let copy = platter.new_inode();
                *platter.inode(copy) = source.inode(number).copied();
                DirEntry::File(copy)
            }
            Ok(DirEntry::Dir) => DirEntry::Dir,
            Err(_) => return false,
        };
        platter.tree.insert(path, entry);
        true
    }

    /// Records all files and directories as damaged.
    pub fn count_as_damaged(&self) {
        let paths = self.paths().into_iter().map(|path| (path, NO_FILE));
        self.inner.platter.lock().damaged.extend(paths);
    }

    /// Changes the speed of the drive.
    pub fn set_model(&self, model: DiskModel) {
        self.inner.platter.lock().model = model;
    }

    /// Returns whether operations on the drive may fail.
    pub fn has_faults(&self) -> bool {
        self.inner.platter.lock().faults != DiskFaults::default()
    }

    /// Makes operations fail at these rates from now on.
    pub fn set_faults(&self, faults: DiskFaults) {
        self.inner.platter.lock().faults = faults;
    }

    /// Has the drive report so many free bytes, as if other programs filled a large one; `None` ends that. No write fails.
    pub fn crowd(&self, free_bytes: Option<u64>) {
        self.inner.platter.lock().crowded = free_bytes;
    }

    /// Stops all operations from returning, or syncs alone. Calls are counted.
    pub fn stick(&self, syncs_only: bool) {
        let mut platter = self.inner.platter.lock();
        platter.stuck.0 += u32::from(!syncs_only);
        platter.stuck.1 += u32::from(syncs_only);
    }

    /// Undoes one call of [`Self::stick`].
    pub fn unstick(&self, syncs_only: bool) {
        let mut platter = self.inner.platter.lock();
        let (all, syncs) = platter.stuck;
        platter.stuck = match syncs_only {
            true => (all, syncs.saturating_sub(1)),
            false => (all.saturating_sub(1), syncs),
        };
        drop(platter);
        self.inner.unstuck.notify_waiters();
    }

    /// Damages synced data of a file whose path begins with `prefix`; `number` distinguishes the draws of
    /// several calls. Returns the damaged files, none if there is nothing to damage in this way.
    pub fn damage(&self, how: Corruption, prefix: &str, number: u64) -> Vec<String> {
        let mut platter = self.inner.platter.lock();
        let mut rng = draw(self.inner.seed.get(), DAMAGE.of(self.inner.node), number);
        platter.damage(how, prefix, &mut rng)
    }

    /// Damages these synced bytes of a file.
    pub fn invert(&self, path: &str, range: Range<usize>) {
        self.inner.platter.lock().invert(path, range);
    }

    /// Damages the `nth` of the sectors that were synced last, in the last file whose path begins with `prefix`.
    pub fn invert_latest(&self, prefix: &str, nth: usize) {
        self.inner.platter.lock().invert_latest(prefix, nth);
    }

    /// Changes a value in the files whose paths begin with `prefix`, under valid checksums. Returns true if one has it. That does
    /// not count as damage, because nothing on this drive shows it.
    pub fn falsify(&self, prefix: &str, value: &[u8]) -> bool {
        self.inner.platter.lock().falsify(prefix, value)
    }

    /// Removes everything, and forgets all damage. The process must have ended.
    pub fn wipe(&self) {
        let mut platter = self.inner.platter.lock();
        platter.tree.wipe("");
        platter.remove_unnamed();
        platter.damaged.clear();
    }

    /// Removes an empty directory, which the interface of disks cannot. That is durable after a sync of its parent.
    pub fn remove_empty_dir(&self, dir: &str) {
        self.inner.platter.lock().tree.remove_dir(dir);
    }

    /// Returns true if a process would find a file at this path.
    pub fn has_file(&self, path: &str) -> bool {
        self.inner.platter.lock().tree.file(path).is_ok()
    }

    /// Returns the paths of all files that were ever damaged.
    pub fn damaged(&self) -> BTreeSet<String> {
        self.inner.platter.lock().damaged()
    }

    /// Returns the paths of the operations that a fault has failed.
    pub fn failed(&self) -> BTreeSet<String> {
        self.inner.platter.lock().failed.clone()
    }

    /// Forgets those.
    pub fn forget_failures(&self) {
        self.inner.platter.lock().failed.clear();
    }

    /// Returns the bytes of all files.
    pub fn used_bytes(&self) -> u64 {
        self.inner.platter.lock().used_bytes()
    }

    /// Returns the number and size of the files in `dir`, without its subdirectories.
    pub fn usage(&self, dir: &str) -> Usage {
        let platter = self.inner.platter.lock();
        let mut usage = Usage::default();
        for (_, entry) in platter.tree.live_in(dir) {
            if let DirEntry::File(number) = entry {
                let inode = platter.inodes.get(number);
                usage.files += 1;
                usage.bytes += inode.map_or(0, |inode| inode.length() as u64);
            }
        }
        usage
    }

    /// Returns the number of files that the process has open.
    pub fn open_files(&self) -> u64 {
        self.inner.platter.lock().open_files
    }

    /// Returns whether a power loss at this moment could lose anything.
    pub fn is_dirty(&self) -> bool {
        self.inner.platter.lock().is_dirty()
    }
}

impl DriveInner {
    /// Draws the first epoch of a new log or manifest.
    pub(super) fn first_epoch(&self) -> u64 {
        let operations = self.platter.lock().operations;
        draw(self.seed.get(), EPOCH.of(self.node), operations).between(1, 1 << 48)
    }

    /// Runs `work` on the platter. Returns `None` if the process `generation` has ended.
    pub fn with<T>(
        &self,
        generation: u64,
        work: impl FnOnce(&mut Platter) -> Result<T, io::ErrorKind>,
    ) -> Option<Result<T, io::ErrorKind>> {
        let mut platter = self.platter.lock();
        (platter.generation == generation).then(|| work(&mut platter))
    }

    /// Calls the hook.
    pub fn notify(&self, event: DiskEvent, path: &str) {
        (self.hook)(event, path);
    }

    /// Returns the randomness of the next operation's latency, and the speed of the drive.
    pub fn next_operation(&self) -> (Rng, DiskModel) {
        let mut platter = self.platter.lock();
        platter.operations += 1;
        let stream = LATENCY.of(self.node);
        (
            draw(self.seed.get(), stream, platter.operations),
            platter.model,
        )
    }

    /// Waits while the drive is stuck; `is_sync` says whether the operation is a sync.
    pub async fn wait_while_stuck(&self, generation: u64, is_sync: bool) {
        loop {
            // Registered before the check, so that no notification is missed.
            let unstuck = self.unstuck.notified();
            match self.is_stuck(generation, is_sync) {
                Some(true) => unstuck.await,
                Some(false) => return,
                None => pending().await,
            }
        }
    }

    /// Returns whether the drive is stuck, or `None` to a process that has ended.
    fn is_stuck(&self, generation: u64, is_sync: bool) -> Option<bool> {
        let platter = self.platter.lock();
        let (all, syncs) = platter.stuck;
        let is_alive = platter.generation == generation;
        is_alive.then_some(all > 0 || (is_sync && syncs > 0))
    }

    /// Returns the randomness of the partial effect of an operation that fails, or `None` if the operation
    /// succeeds. `rate` selects the failure rate in millionths.
    pub fn next_failure(&self, path: &str, rate: impl Fn(&DiskFaults) -> u32) -> Option<Rng> {
        let mut platter = self.platter.lock();
        let rate = rate(&platter.faults);
        if rate == 0 || !platter.faults.files.includes(path) {
            return None;
        }
        let stream = FAILURE.of(self.node);
        let mut rng = draw(self.seed.get(), stream, platter.operations);
        (rng.below(1_000_000) < u64::from(rate)).then(|| {
            platter.failed.insert(path.to_owned());
            rng
        })
    }
}
