//! The mutable state of a drive: names, contents, speed and faults.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use sisyphus::{env::DiskSpace, rng::Rng};

use super::{free_sectors::FreeSectors, inode::Inode, power_loss::PowerLoss, tree::Tree};
use crate::plan::{DiskModel, FileKind};

/// The state of a drive.
#[derive(Clone)]
pub(super) struct Platter {
    pub tree: Tree,
    pub inodes: BTreeMap<u64, Inode>,
    /// Sectors of removed and truncated files.
    pub free: FreeSectors,
    pub model: DiskModel,
    pub faults: DiskFaults,
    /// The number of faults that block all operations, and of those that block syncs alone.
    pub stuck: (u32, u32),
    /// The free bytes that it reports whatever it stores.
    pub crowded: Option<u64>,
    /// The process that may use the drive; the handles of others are dead.
    pub generation: u64,
    next_inode: u64,
    pub operations: u64,
    pub losses: u64,
    /// The number of files that the process has open.
    pub open_files: u64,
    /// Damaged files by their paths at that time and their numbers.
    pub damaged: BTreeSet<(String, u64)>,
    /// The paths of the operations that a fault has failed.
    pub failed: BTreeSet<String>,
}

/// The failure rates of a drive, and its capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// The failure rate of syncs of files and directories, in millionths.
    pub failed_sync_ppm: u32,
    /// Keeps pages dirty after a failed sync. If false, the page cache treats them as clean, as Linux does
    /// (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
    pub keeps_dirty: bool,
    /// The failure rate of writes and changes of names, in millionths. A failed write may have written a prefix.
    pub failed_write_ppm: u32,
    /// The failure rate of reads, in millionths.
    pub failed_read_ppm: u32,
    /// The files whose operations fail.
    pub files: FileKind,
    /// The capacity in bytes, or `None` for no limit. A write beyond it writes only the prefix that fits.
    pub capacity_bytes: Option<u64>,
}

impl Platter {
    /// An empty drive.
    pub fn new(model: DiskModel) -> Self {
        Platter {
            tree: Tree::default(),
            inodes: BTreeMap::new(),
            free: FreeSectors::default(),
            model,
            faults: DiskFaults::default(),
            stuck: (0, 0),
            crowded: None,
            generation: 0,
            next_inode: 0,
            operations: 0,
            losses: 0,
            open_files: 0,
            damaged: BTreeSet::new(),
            failed: BTreeSet::new(),
        }
    }

    /// Creates a file without a name.
    pub fn new_inode(&mut self) -> u64 {
        self.next_inode += 1;
        self.inodes.insert(self.next_inode, Inode::default());
        self.next_inode
    }

    /// Writes at `offset`, or at the end, as much as fits. Returns the offset.
    pub fn write(
        &mut self,
        number: u64,
        offset: Option<u64>,
        bytes: &[u8],
    ) -> Result<u64, io::ErrorKind> {
        let length = self.inode(number).length() as u64;
        let offset = offset.unwrap_or(length);
        let growth = (offset + bytes.len() as u64).saturating_sub(length);
        let lacking = growth.saturating_sub(self.room()).min(bytes.len() as u64);
        let fits = bytes.len() - lacking as usize;
        let inode = self.inode(number);
        inode.write(offset as usize, &bytes[..fits]);
        match lacking {
            0 => Ok(offset),
            _ => Err(io::ErrorKind::StorageFull),
        }
    }

    /// Returns the free capacity in bytes.
    pub fn room(&self) -> u64 {
        let capacity = self.faults.capacity_bytes;
        capacity.map_or(u64::MAX, |max| max.saturating_sub(self.used_bytes()))
    }

    /// Returns the capacity and its free part; `None` if there is no limit.
    pub fn space(&self) -> Option<DiskSpace> {
        let crowded = self.crowded.map(|free_bytes| (free_bytes, u64::MAX));
        let limited = || Some((self.room(), self.faults.capacity_bytes?));
        let (free_bytes, total_bytes) = crowded.or_else(limited)?;
        Some(DiskSpace {
            free_bytes,
            total_bytes,
        })
    }

    /// Returns the bytes of all files. A removed file frees its space at once, even if a process has it open.
    pub fn used_bytes(&self) -> u64 {
        let named = self.tree.live_files();
        let inodes = named.iter().filter_map(|number| self.inodes.get(number));
        inodes.map(|inode| inode.length() as u64).sum()
    }

    /// Returns the file of an open handle. It exists as long as the process.
    pub fn inode(&mut self, number: u64) -> &mut Inode {
        let found = self.inodes.get_mut(&number);
        found.expect("an open file exists as long as its process")
    }

    /// Returns the file, and the store of truncated sectors.
    pub fn inode_and_free(&mut self, number: u64) -> (&mut Inode, &mut FreeSectors) {
        let found = self.inodes.get_mut(&number);
        let inode = found.expect("an open file exists as long as its process");
        (inode, &mut self.free)
    }

    /// Returns the files whose names are durable and begin with `prefix`, by name.
    pub fn durable_files(&self, prefix: &str) -> Vec<(String, u64)> {
        let files = self.tree.durable_files();
        let files = files
            .filter(|(path, number)| path.starts_with(prefix) && self.inodes.contains_key(number));
        files
            .map(|(path, number)| (path.to_owned(), number))
            .collect()
    }

    /// Applies a power loss to names and contents.
    pub fn lose_power(&mut self, rng: &mut Rng) {
        let loss = PowerLoss::draw(rng);
        self.tree.lose_power(&loss, &mut rng.fork("names"));
        self.remove_unnamed();
        for (number, inode) in &mut self.inodes {
            let rng = rng.fork("contents");
            inode.lose_power(&loss, &self.free, &mut rng.fork(&number.to_string()));
        }
    }

    /// Removes files without names, and frees their sectors.
    pub fn remove_unnamed(&mut self) {
        let named: BTreeSet<u64> = self.tree.files().collect();
        let free = &mut self.free;
        self.inodes.retain(|number, inode| {
            let stays = named.contains(number);
            if !stays {
                free.add(0, inode.durable());
            }
            stays
        });
    }

    /// Returns whether a power loss could lose anything.
    pub fn is_dirty(&self) -> bool {
        self.tree.is_dirty() || self.inodes.values().any(Inode::is_dirty)
    }
}
