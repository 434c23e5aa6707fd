//! The garbage collection of value files (`table/large_values.rs`).
//!
//! A merge leaves large values in their files, unless a file is *sparse*: a third of it is unused. Then it copies them into
//! its own tables, and the file is removed with its last user. If sparse files waste enough space, their users are rewritten
//! for this reason alone.
//!
//! A file is freed only when all of its values are copied. So only as many files are emptied at a time as fit into the free
//! space, the sparsest first. They remain the sparsest while that goes on.

use std::cmp::Reverse;

use super::{Choice, Situation};
use crate::{
    env::rare,
    lsm::{
        table::{LARGE_VALUES_BOUND, TableInfo, ValueFile, ValueFiles},
        version::LEVELS,
    },
};

/// A file is sparse if less than this part of it is used, in thousandths.
const USED_PERMILLE_MIN: usize = 667;

/// Tables are rewritten for sparse files if so many times their unused bytes are the whole database.
const GARBAGE_SHARE: u64 = 16;

/// The values of a table that uses more files are copied by its next merge. This bounds the manifest, and the files that a
/// scan opens.
const FILES_MAX: usize = 128;

impl Situation<'_> {
    /// The files in which a merge of these tables leaves their large values.
    pub(super) fn kept_files(&self, inputs: &[&TableInfo]) -> ValueFiles {
        let files_max = rare::bound("the value files of a table", FILES_MAX, 1);
        let mut emptied = self.files_to_empty();
        let used = inputs.iter().map(|table| table.values.files.iter());
        let scattered = used.clone().filter(|files| files.len() > files_max);
        scattered.flatten().for_each(|file| emptied.add(file));
        let earlier = used.flatten().filter(|file| emptied.get(file.id).is_none());
        let lasting = inputs.iter().filter(|table| !self.is_wasteful(table));
        let own = lasting.map(|table| ValueFile {
            id: table.id,
            bytes: table.bytes,
            used_bytes: table.values.own_bytes,
        });
        earlier
            .chain(own.filter(|file| !self.is_sparse(file)))
            .collect()
    }

    /// A table to rewrite in place, because it refers to a sparse file.
    pub(super) fn empty_value_files(&self) -> Option<Choice> {
        let emptied = self.files_to_empty();
        let garbage: u64 = emptied.iter().map(|file| file.unused_bytes()).sum();
        let total: u64 = (0..LEVELS).map(|level| self.shape.bytes(level)).sum();
        let is_worth = self.reclaims || garbage * GARBAGE_SHARE >= total;
        if garbage == 0 || !is_worth || !self.has_room_below() {
            return None;
        }
        let is_user = |table: &TableInfo| table.file_ids().any(|id| emptied.get(id).is_some());
        // Level 0 has only the tables of flushes, which use no value file.
        let choice = (1..LEVELS).find_map(|level| {
            let tables = self.shape.level(level).iter().enumerate();
            let mut users = tables.filter(|(_, table)| is_user(table));
            users.find_map(|(table, _)| self.complete(vec![(level, table..table + 1)], level))
        });
        choice.inspect(|_| rare::probe("a sparse value file was chosen to be emptied"))
    }

    /// The sparsest files, whose values fit into half of the free space.
    fn files_to_empty(&self) -> ValueFiles {
        let files = self.shape.value_files.iter();
        let mut sparse: Vec<ValueFile> = files.filter(|file| self.is_sparse(file)).collect();
        sparse.sort_by_key(|file| Reverse(file.unused_bytes() * 1000 / file.bytes.max(1)));
        let mut copied = 0;
        let fits = |file: &ValueFile| {
            copied += file.used_bytes;
            copied <= self.room_bytes / 2
        };
        sparse.into_iter().take_while(fits).collect()
    }

    fn is_sparse(&self, file: &ValueFile) -> bool {
        let used_min = rare::bound(LARGE_VALUES_BOUND, USED_PERMILLE_MIN, 8) as u64;
        file.used_bytes * 1000 < file.bytes * used_min
            || self.reclaims && file.unused_bytes() * self.waste_share() >= file.bytes
    }
}
