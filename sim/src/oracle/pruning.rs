//! PRUN, pruning:
//! * No file of another program, of another cluster or of a predecessor is changed or deleted.
//! * A complete backup does not change. It is deleted manifest first, and only by its author before it was verified, or if a
//!   later one is verified and intact, and the configured number of later ones was made.
//! * The log that it had when that one was verified stays restorable.
//! * A backup in progress is deleted by its author alone, until it is a day old.
//! * After pruning, no more than the configured number is left.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    backup::BackupFile,
    types::{Index, LogPosition, NodeId},
};
use sisyphus_sim_core::{
    oracle::{
        OracleResult, Violation,
        backups::BackupEvent,
        place::{ABANDONED, CLAIM, MANIFEST, PlaceContents, is_part},
    },
    plan::Plan,
};

/// The age from which an incomplete backup counts as interrupted, in microseconds: a day, less the errors of two clocks.
const INTERRUPTED_US: u64 = (24 * 3_600 - 60) * 1_000_000;

/// The oracle with the history of the cluster's backups.
#[derive(Debug, Default)]
pub(super) struct Pruning {
    keep: usize,
    /// The latest attempt in each folder. One that has failed leaves its folder to another writer of the same millisecond.
    attempts: BTreeMap<String, BackupAttempt>,
    /// The positions of all backups that were ever complete.
    completed: BTreeMap<String, LogPosition>,
    /// For each verified backup: the earlier ones of its members at that moment, with the ends of their logs.
    verified: BTreeMap<String, BTreeMap<String, Index>>,
    /// The backup that each author has verified last.
    latest: BTreeMap<NodeId, String>,
}

/// A backup, from its first file on.
#[derive(Debug)]
struct BackupAttempt {
    author: NodeId,
    began_us: u64,
    was_complete: bool,
    is_verified: bool,
}

impl Pruning {
    /// The oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        Pruning {
            keep: plan.backups.map_or(1, |backups| backups.keep),
            ..Pruning::default()
        }
    }

    /// Checks a step of `author`, at this time in microseconds.
    pub fn check(
        &mut self,
        now_us: u64,
        author: NodeId,
        place: &PlaceContents,
        event: BackupEvent<'_>,
    ) -> OracleResult {
        let checked = match event {
            // Writers claim a folder before they know whose it is.
            BackupEvent::Writes((_, name), _) | BackupEvent::Deletes((_, name))
                if name.starts_with(CLAIM) =>
            {
                Ok(())
            }
            BackupEvent::Writes(file, new) => {
                let at = new.manifest.as_ref().map(|it| it.contents.at);
                self.attempt_in(now_us, file.0, author, place).was_complete |= at.is_some();
                self.completed.extend(at.map(|at| (file.0.to_owned(), at)));
                check_write(place, file)
            }
            BackupEvent::Deletes(file) => self.check_deletion(now_us, author, place, file),
            BackupEvent::Verified(name) => {
                if let Some(attempt) = self.attempts.get_mut(name) {
                    attempt.is_verified = true;
                }
                self.verified.insert(name.to_owned(), earlier(place, name));
                self.latest.insert(author, name.to_owned());
                Ok(())
            }
            BackupEvent::Pruned(name) => self.check_rest(place, name),
            _ => Ok(()),
        };
        checked.map_err(|what| Violation::new("PRUN", format!("{author} {what}")))
    }

    /// Returns the attempt that a write of `author` belongs to: a new one if the cluster has only claims in the folder.
    fn attempt_in(
        &mut self,
        now_us: u64,
        folder: &str,
        author: NodeId,
        place: &PlaceContents,
    ) -> &mut BackupAttempt {
        let own = place.files(folder).filter(|(_, file)| place.is_own(file));
        let mut files = own.peekable();
        if files.peek().is_some() && files.all(|(name, _)| name.starts_with(CLAIM)) {
            self.attempts.remove(folder);
        }
        self.attempts
            .entry(folder.to_owned())
            .or_insert(BackupAttempt {
                author,
                began_us: now_us,
                was_complete: false,
                is_verified: false,
            })
    }

    fn is_verified(&self, folder: &str) -> bool {
        self.attempts.get(folder).is_some_and(|it| it.is_verified)
    }

    fn check_deletion(
        &self,
        now_us: u64,
        author: NodeId,
        place: &PlaceContents,
        (folder, name): BackupFile<'_>,
    ) -> Result<(), String> {
        let attempt = self.attempts.get(folder);
        let is_author = attempt.is_some_and(|it| it.author == author);
        let was_complete = attempt.is_some_and(|it| it.was_complete);
        let is_old = attempt.is_some_and(|it| now_us >= it.began_us + INTERRUPTED_US);
        let is_unverified = !self.is_verified(folder);
        let why = match place.manifest(folder) {
            _ if !place.get((folder, name)).is_some_and(|it| place.is_own(it)) => {
                "which this cluster has not written"
            }
            Some(_) if is_part(name) => "while that backup looks complete",
            Some(_) if name == MANIFEST && !(is_author && is_unverified) => {
                return self.check_pruned(author, place, folder);
            }
            None if !is_author && folder != ABANDONED && !was_complete && !is_old => {
                "of a backup that may be in progress"
            }
            _ => return Ok(()),
        };
        Err(format!("deletes {folder}/{name}, {why}"))
    }

    /// Checks that the complete backup `old` may be deleted.
    fn check_pruned(&self, author: NodeId, place: &PlaceContents, old: &str) -> Result<(), String> {
        let all = self.completed.iter();
        let later = all.filter(|(name, at)| (**at, name.as_str()) > (self.completed[old], old));
        let later: BTreeSet<&str> = later.map(|(name, _)| name.as_str()).collect();
        let is_good = |name: &&str| self.is_verified(name) && place.is_intact(name);
        if !later.iter().any(is_good) {
            return Err(format!("deletes {old}, and no later backup is good"));
        }
        if later.len() < self.keep {
            let (count, keep) = (later.len(), self.keep);
            return Err(format!(
                "deletes {old} after {count} later backups, and is to keep {keep}"
            ));
        }
        let seen = self.latest.get(&author);
        let had = seen.and_then(|name| self.verified[name].get(old));
        let others = place.backups().filter(|(name, _)| *name != old);
        let reach = others.map(|(name, _)| place.reach(name)).max().unwrap_or(0);
        match had.filter(|had| **had > reach) {
            Some(had) => Err(format!(
                "deletes {old}, whose log reaches entry {had}, and the others end at {reach}"
            )),
            None => Ok(()),
        }
    }

    fn check_rest(&self, place: &PlaceContents, verified: &str) -> Result<(), String> {
        let before = self.verified[verified].keys();
        match before.filter(|name| place.manifest(name).is_some()).count() {
            left if left < self.keep => Ok(()),
            left => Err(format!(
                "leaves {left} backups before {verified}, and is to keep {} in all",
                self.keep
            )),
        }
    }
}

fn check_write(place: &PlaceContents, (folder, name): BackupFile<'_>) -> Result<(), String> {
    let mut affected = [name, MANIFEST].into_iter();
    if affected.any(|file| {
        place
            .get((folder, file))
            .is_some_and(|it| !place.is_own(it))
    }) {
        return Err(format!(
            "writes {folder}/{name}, which is not of this cluster"
        ));
    }
    match place.manifest(folder).is_some() && (is_part(name) || name == MANIFEST) {
        true => Err(format!(
            "writes {folder}/{name}, and that backup is complete"
        )),
        false => Ok(()),
    }
}

/// Returns the backups before one that have a member in common with it, and the ends of their logs.
fn earlier(place: &PlaceContents, name: &str) -> BTreeMap<String, Index> {
    let Some(own) = place.manifest(name).map(|manifest| &manifest.contents) else {
        return BTreeMap::new();
    };
    let earlier = place.backups().filter(|(other, manifest)| {
        let is_related = !manifest
            .contents
            .data_dir_ids
            .is_disjoint(&own.data_dir_ids);
        is_related && (manifest.contents.at, *other) < (own.at, name)
    });
    let ends = earlier.map(|(other, _)| (other.to_owned(), place.reach(other)));
    ends.collect()
}
