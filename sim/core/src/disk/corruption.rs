//! Damage to synced data.
//!
//! Damage happens at one moment, so the caller knows what is at risk. A lost or misdirected write is one of the
//! latest acknowledged ones, which is undone.
//!
//! # Fault budget within a drive
//! No other node knows whom a node voted for. So the log stores the vote twice, in two blocks of a file, and
//! tolerates the loss of one. A file of the log is therefore damaged at most once in its lifetime. This leaves
//! an intact copy of the vote.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use sisyphus::rng::Rng;

use super::{SECTOR_BYTES, platter::Platter};
use crate::plan::Corruption;

/// The number of sectors that decay at once: most drives with a damaged sector have several.
const DECAYED: [u64; 4] = [1, 1, 3, 10];

/// The files that store twice what no other node knows.
const STORED_TWICE: &str = "log/";

/// The attempts to find a sector that is not blank.
const ATTEMPTS: usize = 8;

/// The generator polynomial of CRC-32, in the order of the bits of a message. Adding it anywhere leaves the checksum as it is.
const CRC_POLYNOMIAL: [u8; 5] = [0x41, 0x06, 0x71, 0xdb, 0x01];

/// The number of no file.
pub(super) const NO_FILE: u64 = 0;

/// A sector of a file: (path, number of the file, sector).
type SectorPlace = (String, u64, usize);

impl Platter {
    /// Damages a file whose path begins with `prefix`. Returns the paths of all damaged files, none if there is
    /// nothing to damage in this way.
    pub fn damage(&mut self, how: Corruption, prefix: &str, rng: &mut Rng) -> Vec<String> {
        if how == Corruption::Gone {
            return self.lose_directory(prefix);
        }
        let places: Vec<SectorPlace> = match how {
            Corruption::Flip | Corruption::Garbage | Corruption::Unreadable => {
                let count = *rng.pick(&DECAYED);
                (0..count)
                    .map_while(|_| self.decay(how, prefix, rng))
                    .collect()
            }
            Corruption::Lost => {
                let lost = self.lose_write(prefix, rng);
                lost.map(|(place, _)| place).into_iter().collect()
            }
            Corruption::Misdirected => self.misdirect(prefix, rng),
            Corruption::MisdirectedWrite => match self.misdirect_write(prefix, rng) {
                Some(place) => vec![place],
                None => {
                    let lost = self.lose_write(prefix, rng);
                    lost.map(|(place, _)| place).into_iter().collect()
                }
            },
            Corruption::Removed | Corruption::Truncated => {
                self.shorten(how, prefix, rng).into_iter().collect()
            }
            Corruption::Gone => unreachable!("a directory has no sectors"),
        };
        places.iter().for_each(|place| self.note_damage(place));
        places.into_iter().map(|(path, ..)| path).collect()
    }

    /// Inverts durable bytes of a file, as far as it has them.
    pub fn invert(&mut self, path: &str, range: Range<usize>) {
        for (path, number) in self.durable_files(path) {
            let inode = self.inode(number);
            let bytes = inode.durable().iter().take(range.end).skip(range.start);
            let inverted: Vec<u8> = bytes.map(|byte| !byte).collect();
            let sector = inode.corrupt_bytes(range.start, &inverted);
            self.note_damage(&(path, number, sector));
        }
    }

    /// Inverts the `nth` of the sectors that were synced last, in the last segment with `prefix` that has any.
    pub fn invert_latest(&mut self, prefix: &str, nth: usize) {
        let files = self.durable_files(prefix).into_iter().rev();
        for (path, number) in files.filter(|(path, _)| path.ends_with(".wal")) {
            let latest = self.inode(number).previous().map(|(sector, _)| sector);
            let latest = BTreeSet::from_iter(latest);
            if let Some(sector) = latest.iter().rev().take(nth + 1).next_back() {
                return self.invert(&path, sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES);
            }
        }
    }

    /// Changes every durable copy of `value` in the files with `prefix`, so that each CRC-32 over it stays valid. Returns true if
    /// there is one.
    pub fn falsify(&mut self, prefix: &str, value: &[u8]) -> bool {
        let changed = value.iter().zip(CRC_POLYNOMIAL).map(|(a, b)| a ^ b);
        let changed = Vec::from_iter(changed);
        let mut is_found = false;
        for (path, number) in self.durable_files(prefix) {
            let inode = self.inode(number);
            let mut places = inode.durable().windows(value.len());
            if let Some(start) = places.position(|bytes| bytes == value) {
                inode.corrupt_bytes(start, &changed);
                // The engine notices if a key has another beginning of its value than the value block.
                self.damaged.insert((path, number));
                is_found = true;
            }
        }
        is_found
    }

    /// Removes a file, or its contents from a random sector on.
    fn shorten(&mut self, how: Corruption, prefix: &str, rng: &mut Rng) -> Option<SectorPlace> {
        let (path, number, sector) = self.any_sector(prefix, rng)?;
        match how {
            Corruption::Removed => drop(self.tree.wipe(&path)),
            _ => self.inode(number).lose_end(sector),
        }
        // An error may name the directory or the next file instead.
        if let Some((dir, _)) = path.rsplit_once('/') {
            self.damaged.insert((dir.to_owned(), NO_FILE));
        }
        Some((path, number, sector))
    }

    fn note_damage(&mut self, (path, number, _): &SectorPlace) {
        self.damaged.insert((path.clone(), *number));
    }

    /// Returns the files that may be damaged, among those whose paths begin with `prefix`.
    fn candidates(&self, prefix: &str) -> Vec<(String, u64)> {
        let mut files = self.durable_files(prefix);
        let is_damaged = |number: &u64| self.damaged.iter().any(|(_, other)| other == number);
        files.retain(|(path, number)| !path.starts_with(STORED_TWICE) || !is_damaged(number));
        files
    }

    /// Removes a directory.
    fn lose_directory(&mut self, dir: &str) -> Vec<String> {
        if !self.tree.wipe(dir) {
            return Vec::new();
        }
        self.damaged.insert((dir.to_owned(), NO_FILE));
        vec![dir.to_owned()]
    }

    /// Returns the paths of damaged files, including names that they got later.
    pub fn damaged(&self) -> BTreeSet<String> {
        let numbers: BTreeSet<u64> = self.damaged.iter().map(|(_, number)| *number).collect();
        let paths = self.damaged.iter().map(|(path, _)| path.clone());
        paths.chain(self.tree.names_of(&numbers)).collect()
    }

    /// Changes a random sector.
    fn decay(&mut self, how: Corruption, prefix: &str, rng: &mut Rng) -> Option<SectorPlace> {
        let place = self.any_sector(prefix, rng)?;
        let (_, number, sector) = place;
        let inode = self.inode(number);
        let start = sector * SECTOR_BYTES;
        let end = (start + SECTOR_BYTES).min(inode.durable().len());
        let mut bytes = inode.durable()[start..end].to_vec();
        match how {
            Corruption::Flip => {
                for _ in 0..rng.between(1, 4) {
                    let bit = rng.below(8 * bytes.len() as u64) as usize;
                    bytes[bit / 8] ^= 1 << (bit % 8);
                }
            }
            _ => bytes.fill_with(|| rng.next_u64() as u8),
        }
        inode.corrupt(sector, &bytes);
        if how == Corruption::Unreadable {
            inode.make_unreadable(sector);
        }
        self.note_damage(&place);
        Some(place)
    }

    /// Undoes one of the latest writes. It is the last one to its sector, because a later one would include its
    /// bytes. Returns its place and its data.
    fn lose_write(&mut self, prefix: &str, rng: &mut Rng) -> Option<(SectorPlace, Vec<u8>)> {
        let mut written = Vec::new();
        for (path, number) in self.candidates(prefix) {
            let newest: BTreeMap<usize, &[u8]> = self.inode(number).previous().collect();
            let places = newest
                .into_iter()
                .map(|(sector, bytes)| ((path.clone(), number, sector), bytes.to_vec()));
            written.extend(places);
        }
        if written.is_empty() {
            return None;
        }
        let (place, before) = written.swap_remove(rng.below(written.len() as u64) as usize);
        let lost = self.inode(place.1).corrupt(place.2, &before);
        Some((place, lost))
    }

    /// Moves one of the latest writes to another sector.
    fn misdirect(&mut self, prefix: &str, rng: &mut Rng) -> Vec<SectorPlace> {
        let Some((place, lost)) = self.lose_write(prefix, rng) else {
            return Vec::new();
        };
        let mut places = vec![place];
        // The other sector may belong to any file.
        if let Some((path, number, sector)) = self.any_sector("", rng) {
            self.inode(number).corrupt(sector, &lost);
            places.push((path, number, sector));
        }
        places
    }

    /// Copies one of the latest writes over another one of the same length, if there are two. That is a write that
    /// went astray and was then repeated. A checksum alone does not detect it.
    fn misdirect_write(&mut self, prefix: &str, rng: &mut Rng) -> Option<SectorPlace> {
        let mut by_length: BTreeMap<usize, Vec<(u64, Range<usize>)>> = BTreeMap::new();
        for (_, number) in self.candidates("") {
            for write in self.inode(number).latest_writes() {
                let alike = by_length.entry(write.len()).or_default();
                alike.push((number, write));
            }
        }
        let mut pairs = Vec::new();
        for (path, number) in self.candidates(prefix) {
            for write in self.inode(number).latest_writes().collect::<Vec<_>>() {
                let alike = by_length.get(&write.len()).into_iter().flatten();
                let others = alike.filter(|other| **other != (number, write.clone()));
                pairs.extend(others.map(|other| (other, (path.clone(), number, write.start))));
            }
        }
        if pairs.is_empty() {
            return None;
        }
        let ((from, source), (path, number, start)) =
            pairs.swap_remove(rng.below(pairs.len() as u64) as usize);
        let bytes = self.inode(*from).durable()[source.clone()].to_vec();
        let sector = self.inode(number).corrupt_bytes(start, &bytes);
        Some((path, number, sector))
    }

    /// Returns a random sector of a file, preferably one that is not blank.
    fn any_sector(&mut self, prefix: &str, rng: &mut Rng) -> Option<SectorPlace> {
        let mut files = self.candidates(prefix);
        files.retain(|(_, number)| !self.inode(*number).durable().is_empty());
        if files.is_empty() {
            return None;
        }
        let mut found = None;
        for _ in 0..ATTEMPTS {
            let (path, number) = rng.pick(&files);
            let bytes = self.inode(*number).durable();
            let sector = rng.below(bytes.len().div_ceil(SECTOR_BYTES) as u64) as usize;
            let holds = bytes[sector * SECTOR_BYTES..].iter().take(SECTOR_BYTES);
            let is_blank = holds.clone().all(|byte| *byte == 0);
            found = Some((path.clone(), *number, sector));
            if !is_blank {
                break;
            }
        }
        found
    }
}
