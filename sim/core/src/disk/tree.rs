//! Names of files and directories: the view of processes, and the durable one.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
};

use sisyphus::rng::Rng;

use super::power_loss::PowerLoss;

/// The result of an operation on names.
pub(super) type NameResult<T> = Result<T, ErrorKind>;

/// The object that a name refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirEntry {
    /// A directory.
    Dir,
    /// The file with this number.
    File(u64),
}

/// An atomic change of one directory.
#[derive(Clone, Debug)]
struct DirChange {
    /// The number of the change in the whole tree.
    serial: u64,
    /// The directory whose sync makes it durable.
    dir: String,
    /// Paths with their new objects; `None` removes a path.
    sets: Vec<(String, Option<DirEntry>)>,
}

/// All names of a disk, by full path. The root always exists and has the empty path.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    live: BTreeMap<String, DirEntry>,
    durable: BTreeMap<String, DirEntry>,
    /// The changes that are not durable, in order.
    journal: Vec<DirChange>,
    serial: u64,
}

impl Tree {
    /// Returns the object at `path`.
    pub fn get(&self, path: &str) -> NameResult<DirEntry> {
        match self.live.get(path) {
            Some(entry) => Ok(*entry),
            None if path.is_empty() => Ok(DirEntry::Dir),
            None => Err(ErrorKind::NotFound),
        }
    }

    /// Returns the number of the file at `path`.
    pub fn file(&self, path: &str) -> NameResult<u64> {
        match self.get(path)? {
            DirEntry::File(number) => Ok(number),
            DirEntry::Dir => Err(ErrorKind::IsADirectory),
        }
    }

    /// Names a new file.
    pub fn create(&mut self, path: &str, number: u64) -> NameResult<()> {
        self.check_dir(parent(path))?;
        if self.get(path).is_ok() {
            return Err(ErrorKind::AlreadyExists);
        }
        self.change(parent(path), vec![(path, Some(DirEntry::File(number)))]);
        Ok(())
    }

    /// Creates a directory and its parents. Errors: a file has one of the names.
    pub fn create_dir(&mut self, path: &str) -> NameResult<()> {
        match self.get(path) {
            Ok(DirEntry::Dir) => Ok(()),
            Ok(DirEntry::File(_)) => Err(ErrorKind::NotADirectory),
            Err(_) => {
                self.create_dir(parent(path))?;
                self.change(parent(path), vec![(path, Some(DirEntry::Dir))]);
                Ok(())
            }
        }
    }

    /// Returns the sorted names in `dir`; those of directories end in `/`.
    pub fn list(&self, dir: &str) -> NameResult<Vec<String>> {
        self.check_dir(dir)?;
        let inside = self.live.iter().filter(|(path, _)| parent(path) == dir);
        let mut names: Vec<String> = inside
            .map(|(path, entry)| match entry {
                DirEntry::Dir => format!("{}/", name(path)),
                DirEntry::File(_) => name(path).to_owned(),
            })
            .collect();
        names.sort();
        Ok(names)
    }

    /// Gives the file `from` the second name `to`.
    pub fn link(&mut self, from: &str, to: &str) -> NameResult<()> {
        let file = self.file(from)?;
        self.create(to, file)
    }

    /// Gives the file or directory `from` the name `to`.
    pub fn rename(&mut self, from: &str, to: &str) -> NameResult<()> {
        if self.get(from)? == DirEntry::Dir {
            return self.rename_dir(from, to);
        }
        let file = DirEntry::File(self.file(from)?);
        self.check_dir(parent(to))?;
        if self.get(to) == Ok(DirEntry::Dir) {
            return Err(ErrorKind::IsADirectory);
        }
        if from == to {
            return Ok(());
        }
        if parent(from) == parent(to) {
            self.change(parent(to), vec![(from, None), (to, Some(file))]);
        } else {
            self.change(parent(to), vec![(to, Some(file))]);
            self.change(parent(from), vec![(from, None)]);
        }
        Ok(())
    }

    /// Gives a directory an unused name beside its present one. The unsynced changes inside it stay unsynced.
    fn rename_dir(&mut self, from: &str, to: &str) -> NameResult<()> {
        if parent(from) != parent(to) || self.get(to).is_ok() {
            return Err(ErrorKind::IsADirectory);
        }
        let moved = |path: &str| format!("{to}{}", &path[from.len()..]);
        let is_inside = |change: &mut DirChange| is_within(&change.dir, from);
        let unsynced = Vec::from_iter(self.journal.extract_if(.., is_inside));
        let inside = self.live.iter().filter(|(path, _)| is_within(path, from));
        let mut synced = BTreeMap::from_iter(inside.map(|(path, entry)| (path, Some(*entry))));
        for (path, _) in unsynced.iter().flat_map(|change| &change.sets) {
            synced.insert(path, self.durable.get(path).copied());
        }
        let sets = synced
            .into_iter()
            .flat_map(|(path, entry)| [(path.clone(), None), (moved(path), entry)]);
        let sets = Vec::from_iter(sets);
        self.change(parent(to), sets);
        for change in unsynced {
            let sets = change
                .sets
                .iter()
                .map(|(path, entry)| (moved(path), *entry));
            self.change(&moved(&change.dir), sets.collect());
        }
        Ok(())
    }

    /// Removes an empty directory. Once that is durable, none of its former names returns, even in a new directory.
    pub fn remove_dir(&mut self, dir: &str) {
        let adds_inside = |change: &DirChange| {
            is_within(&change.dir, dir) && change.sets.iter().any(|(_, entry)| entry.is_some())
        };
        self.journal.retain(|change| !adds_inside(change));
        let inside = self.durable.keys().filter(|path| is_within(path, dir));
        let paths: Vec<String> = inside.cloned().collect();
        let paths = paths.iter().map(String::as_str).chain([dir]);
        self.change(parent(dir), paths.map(|path| (path, None)).collect());
    }

    /// Removes the name of a file.
    pub fn remove(&mut self, path: &str) -> NameResult<()> {
        self.file(path)?;
        self.change(parent(path), vec![(path, None)]);
        Ok(())
    }

    /// Removes `dir` and everything in it durably, or all names if it is the root. Returns whether it existed.
    pub fn wipe(&mut self, dir: &str) -> bool {
        let inside = format!("{dir}/");
        let goes = |path: &str| dir.is_empty() || path == dir || path.starts_with(&inside);
        let was_there = self.live.keys().any(|path| goes(path));
        for names in [&mut self.live, &mut self.durable] {
            names.retain(|path, _| !goes(path));
        }
        for change in &mut self.journal {
            change.sets.retain(|(path, _)| !goes(path));
        }
        was_there
    }

    fn check_dir(&self, path: &str) -> NameResult<()> {
        match self.get(path)? {
            DirEntry::Dir => Ok(()),
            DirEntry::File(_) => Err(ErrorKind::NotADirectory),
        }
    }

    fn change(&mut self, dir: &str, sets: Vec<(impl Into<String>, Option<DirEntry>)>) {
        self.serial += 1;
        let change = DirChange {
            serial: self.serial,
            dir: dir.to_owned(),
            sets: sets.into_iter().map(|(p, e)| (p.into(), e)).collect(),
        };
        apply(&mut self.live, &change);
        self.journal.push(change);
    }

    /// Begins a sync of `dir`. Returns the number of the last change that it covers.
    pub fn begin_sync(&self, dir: &str) -> NameResult<u64> {
        self.check_dir(dir)?;
        Ok(self.serial)
    }

    /// Completes a sync.
    pub fn end_sync(&mut self, dir: &str, covered: u64) {
        let (done, left) = std::mem::take(&mut self.journal)
            .into_iter()
            .partition(|change| change.dir == dir && change.serial <= covered);
        self.journal = left;
        let done: Vec<DirChange> = done;
        done.iter()
            .for_each(|change| apply(&mut self.durable, change));
    }

    /// Applies a power loss: each directory keeps some of its unsynced changes.
    pub fn lose_power(&mut self, loss: &PowerLoss, rng: &mut Rng) {
        let mut by_dir: BTreeMap<String, Vec<DirChange>> = BTreeMap::new();
        for change in std::mem::take(&mut self.journal) {
            by_dir.entry(change.dir.clone()).or_default().push(change);
        }
        for changes in by_dir.into_values() {
            let kept = loss.survivors(changes.len(), rng);
            // The changes of one name survive as a prefix: every file system orders them.
            let mut lost: Vec<&str> = Vec::new();
            for (change, kept) in changes.iter().zip(kept) {
                let names = || change.sets.iter().map(|(path, _)| path.as_str());
                if kept && !names().any(|name| lost.contains(&name)) {
                    apply(&mut self.durable, change);
                } else {
                    lost.extend(names());
                }
            }
        }
        self.drop_orphans();
        self.live = self.durable.clone();
    }

    /// Removes names below directories that do not exist.
    fn drop_orphans(&mut self) {
        // Paths are sorted, so parents precede their children.
        let mut reachable: BTreeMap<String, DirEntry> = BTreeMap::new();
        for (path, entry) in std::mem::take(&mut self.durable) {
            let above = parent(&path);
            if above.is_empty() || reachable.get(above) == Some(&DirEntry::Dir) {
                reachable.insert(path, entry);
            }
        }
        self.durable = reachable;
    }

    /// Returns all paths that processes see.
    pub fn paths(&self) -> Vec<String> {
        self.live.keys().cloned().collect()
    }

    /// Adds a name that is durable at once.
    pub fn insert(&mut self, path: &str, entry: DirEntry) {
        self.live.insert(path.to_owned(), entry);
        self.durable.insert(path.to_owned(), entry);
    }

    /// Returns the paths in `dir` that processes see.
    pub fn live_in(&self, dir: &str) -> impl Iterator<Item = (&String, &DirEntry)> {
        self.live
            .iter()
            .filter(move |(path, _)| parent(path) == dir)
    }

    /// Returns the files that processes see.
    pub fn live_files(&self) -> BTreeSet<u64> {
        let entries = self.live.values();
        let files = entries.filter_map(|entry| match entry {
            DirEntry::File(number) => Some(*number),
            DirEntry::Dir => None,
        });
        files.collect()
    }

    /// Returns whether some change is not durable.
    pub fn is_dirty(&self) -> bool {
        !self.journal.is_empty()
    }

    /// Returns the files whose names are durable, by name.
    pub fn durable_files(&self) -> impl Iterator<Item = (&str, u64)> {
        let entries = self.durable.iter();
        entries.filter_map(|(path, entry)| match entry {
            DirEntry::File(number) => Some((path.as_str(), *number)),
            DirEntry::Dir => None,
        })
    }

    /// Returns all names, live or durable, of the files with these numbers.
    pub fn names_of(&self, numbers: &BTreeSet<u64>) -> impl Iterator<Item = String> {
        let entries = self.live.iter().chain(&self.durable);
        entries.filter_map(move |(path, entry)| match entry {
            DirEntry::File(number) if numbers.contains(number) => Some(path.clone()),
            _ => None,
        })
    }

    /// Returns every file that has a name, or may have one after a power loss.
    pub fn files(&self) -> impl Iterator<Item = u64> {
        let pending = self.journal.iter().flat_map(|change| &change.sets);
        let pending = pending.filter_map(|(_, entry)| entry.as_ref());
        (self.live.values())
            .chain(self.durable.values())
            .chain(pending)
            .filter_map(|entry| match entry {
                DirEntry::File(number) => Some(*number),
                DirEntry::Dir => None,
            })
    }
}

fn apply(tree: &mut BTreeMap<String, DirEntry>, change: &DirChange) {
    for (path, entry) in &change.sets {
        match entry {
            Some(entry) => tree.insert(path.clone(), *entry),
            None => tree.remove(path),
        };
    }
}

/// Returns true if `path` is `dir`, or lies below it.
fn is_within(path: &str, dir: &str) -> bool {
    let rest = path.strip_prefix(dir);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the directory of `path`; the root's path is empty.
fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

fn name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}
