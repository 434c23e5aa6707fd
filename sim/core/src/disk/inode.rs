//! The contents of one file: the view of processes, the durable one, and the sectors that differ.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use sisyphus::rng::Rng;

use super::{
    free_sectors::FreeSectors,
    power_loss::{PowerLoss, SectorOutcome},
};

/// The unit of writes: a power loss decides sector by sector.
pub const SECTOR_BYTES: usize = 512;

/// The number of recently written sectors whose previous contents are kept.
const PREVIOUS_MAX: usize = 16;

/// The number of writes whose places are kept.
const WRITES_MAX: usize = 32;

/// One file's bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    /// The view of reads: the page cache over the medium.
    live: Vec<u8>,
    /// The contents of the medium.
    durable: Vec<u8>,
    /// Sectors that were changed since their last sync, with the number of the change.
    dirty: BTreeMap<usize, u64>,
    /// Sectors whose reads fail. None of them is dirty.
    unreadable: BTreeSet<usize>,
    /// The number of changes: a sync does not cover later ones.
    changes: u64,
    /// The latest synced sectors, with their previous contents.
    previous: VecDeque<(usize, Vec<u8>)>,
    /// The places of the latest writes.
    writes: VecDeque<Range<usize>>,
}

/// The dirty sectors as they were at the start of a sync.
#[derive(Debug)]
pub(super) struct PendingSync {
    length: usize,
    sectors: Vec<(usize, Vec<u8>)>,
    changes: u64,
}

impl Inode {
    /// Returns the length that processes see.
    pub fn length(&self) -> usize {
        self.live.len()
    }

    /// Returns a synced file with the contents that processes see.
    pub fn copied(&self) -> Inode {
        Inode {
            live: self.live.clone(),
            durable: self.live.clone(),
            ..Inode::default()
        }
    }

    /// Returns up to `length` bytes from `offset`.
    pub fn read(&self, offset: u64, length: usize) -> &[u8] {
        let start = self.live.len().min(offset as usize);
        let end = self.live.len().min(start.saturating_add(length));
        &self.live[start..end]
    }

    /// Returns true if a read of `length` bytes from `offset` meets an unreadable sector.
    pub fn is_unreadable(&self, offset: u64, length: usize) -> bool {
        let length = self.read(offset, length).len();
        let start = offset as usize;
        let sectors = start / SECTOR_BYTES..(start + length).div_ceil(SECTOR_BYTES);
        length > 0 && self.unreadable.range(sectors).next().is_some()
    }

    /// Makes the reads of a sector fail until it is written again, unless the page cache has newer contents.
    pub fn make_unreadable(&mut self, sector: usize) {
        if !self.dirty.contains_key(&sector) {
            self.unreadable.insert(sector);
        }
    }

    /// Returns the contents of the medium.
    pub fn durable(&self) -> &[u8] {
        &self.durable
    }

    /// Writes `bytes` at `offset`. The file grows as needed; a gap is filled with zeros.
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        let grown_from = self.live.len().min(offset);
        if end > self.live.len() {
            self.live.resize(end, 0);
        }
        self.live[offset..end].copy_from_slice(bytes);
        if self.writes.len() == WRITES_MAX {
            self.writes.pop_front();
        }
        self.writes.push_back(offset..end);
        self.touch(grown_from..end);
    }

    /// Truncates or extends the file.
    pub fn truncate(&mut self, length: usize) {
        let old = self.live.len();
        self.live.resize(length, 0);
        self.touch(old.min(length)..old.max(length));
    }

    /// Cuts the file off before a sector, in the page cache and on the medium.
    pub fn lose_end(&mut self, sector: usize) {
        let length = sector * SECTOR_BYTES;
        self.live.truncate(length);
        self.durable.truncate(length);
        self.dirty.split_off(&sector);
        self.previous.retain(|(kept, _)| *kept < sector);
        self.writes.retain(|write| write.end <= length);
    }

    fn touch(&mut self, bytes: Range<usize>) {
        self.changes += 1;
        if bytes.is_empty() {
            return;
        }
        for sector in bytes.start / SECTOR_BYTES..=(bytes.end - 1) / SECTOR_BYTES {
            self.dirty.insert(sector, self.changes);
            self.unreadable.remove(&sector);
        }
    }

    /// Begins a sync. Returns the data that it covers.
    pub fn begin_sync(&self) -> PendingSync {
        let sectors = self.dirty.keys().map(|sector| {
            let bytes = self.read((sector * SECTOR_BYTES) as u64, SECTOR_BYTES);
            (*sector, bytes.to_vec())
        });
        PendingSync {
            length: self.live.len(),
            sectors: sectors.collect(),
            changes: self.changes,
        }
    }

    /// Completes a sync: the data that it covers is durable, later writes are not. Truncated sectors go to `free`.
    pub fn end_sync(&mut self, pending: PendingSync, free: &mut FreeSectors) {
        self.resize(pending.length, free);
        for (sector, bytes) in pending.sectors {
            self.put(sector, bytes);
        }
        self.dirty.retain(|_, change| *change > pending.changes);
    }

    /// Fails a sync: each covered sector may have become durable, but mostly none has, because the device
    /// rejected the whole request. The page cache treats all of them as clean, so no later sync writes them,
    /// unless it `keeps_dirty` what it could not write.
    pub fn fail_sync(
        &mut self,
        pending: PendingSync,
        keeps_dirty: bool,
        free: &mut FreeSectors,
        rng: &mut Rng,
    ) {
        if rng.chance(0.5) {
            self.resize(pending.length, free);
        }
        let reaches = *rng.pick(&[0.0, 0.0, 0.5, 0.9]);
        for (sector, bytes) in pending.sectors {
            if rng.chance(reaches) {
                self.put(sector, bytes);
            }
        }
        if !keeps_dirty {
            self.dirty.retain(|_, change| *change > pending.changes);
        }
    }

    fn resize(&mut self, length: usize, free: &mut FreeSectors) {
        let first = length.div_ceil(SECTOR_BYTES);
        if let Some(cut) = self.durable.get(first * SECTOR_BYTES..) {
            free.add(first, cut);
        }
        self.durable.resize(length, 0);
    }

    /// Makes a sector durable. A sector beyond the end was truncated meanwhile, and is dropped.
    fn put(&mut self, sector: usize, mut bytes: Vec<u8>) {
        let start = sector * SECTOR_BYTES;
        let Some(place) = self.durable.get_mut(start..start + bytes.len()) else {
            return;
        };
        if *place != bytes[..] {
            place.swap_with_slice(&mut bytes);
            if self.previous.len() == PREVIOUS_MAX {
                self.previous.pop_front();
            }
            self.previous.push_back((sector, bytes));
        }
    }

    /// Applies a power loss to both views.
    pub fn lose_power(&mut self, loss: &PowerLoss, free: &FreeSectors, rng: &mut Rng) {
        let length = loss.length(self.durable.len(), self.live.len(), rng);
        let mut image = self.durable.clone();
        image.resize(length, 0);
        let dirty = std::mem::take(&mut self.dirty);
        for (sector, outcome) in loss.outcomes(dirty.keys().copied(), rng) {
            let start = (sector * SECTOR_BYTES).min(length);
            let end = (start + SECTOR_BYTES).min(length);
            let kept = self.durable.len();
            // Only a sector that is new to the file shows the contents of another one.
            let left = match outcome {
                SectorOutcome::Stale if start >= kept => free.show(sector, rng),
                _ => [0; SECTOR_BYTES],
            };
            let new = self.live.get(start..).unwrap_or_default();
            let place = image[start..end].iter_mut().enumerate();
            let fresh = new.iter().copied().chain(std::iter::repeat(0));
            for ((at, byte), new) in place.zip(fresh) {
                // Bytes that a write does not change are never at risk.
                if *byte != new || start + at >= kept {
                    *byte = match outcome {
                        SectorOutcome::Stale => left[at],
                        _ => outcome.byte(*byte, new, at, rng),
                    };
                }
            }
        }
        self.live.clone_from(&image);
        self.durable = image;
    }

    /// Returns whether a power loss could lose anything.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || self.live.len() != self.durable.len()
    }

    /// Returns the latest synced sectors with their previous contents.
    pub fn previous(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let last = self.durable.len() / SECTOR_BYTES;
        let previous = self
            .previous
            .iter()
            .filter(move |(sector, _)| *sector <= last);
        previous.map(|(sector, bytes)| (*sector, bytes.as_slice()))
    }

    /// Returns the places of the latest writes that are on the medium.
    pub fn latest_writes(&self) -> impl Iterator<Item = Range<usize>> {
        let length = self.durable.len();
        let writes = self.writes.iter().cloned();
        writes.filter(move |write| !write.is_empty() && write.end <= length)
    }

    /// Overwrites durable bytes silently. Returns the first sector.
    pub fn corrupt_bytes(&mut self, start: usize, bytes: &[u8]) -> usize {
        let end = start + bytes.len();
        let first = start / SECTOR_BYTES;
        for sector in first..end.div_ceil(SECTOR_BYTES) {
            let from = sector * SECTOR_BYTES;
            let to = (from + SECTOR_BYTES).min(self.durable.len());
            let mut contents = self.durable[from..to].to_vec();
            let (low, high) = (start.max(from), end.min(to));
            contents[low - from..high - from].copy_from_slice(&bytes[low - start..high - start]);
            self.corrupt(sector, &contents);
        }
        first
    }

    /// Overwrites a durable sector silently, up to the end of the file. The page cache evicts the sector,
    /// unless it is dirty. Returns the previous contents.
    pub fn corrupt(&mut self, sector: usize, bytes: &[u8]) -> Vec<u8> {
        let start = (sector * SECTOR_BYTES).min(self.durable.len());
        let end = (start + bytes.len()).min(self.durable.len());
        let place = &mut self.durable[start..end];
        let before = place.to_vec();
        place.copy_from_slice(&bytes[..end - start]);
        if !self.dirty.contains_key(&sector)
            && let Some(seen) = self.live.get_mut(start..end)
        {
            seen.copy_from_slice(&bytes[..end - start]);
        }
        before
    }
}
