//! The catalog: the result of all edits.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::edit::Edit;
use crate::lsm::table::TableInfo;

/// The tables of the database and its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Catalog {
    /// The tables by id, each with its level.
    pub(crate) tables: BTreeMap<u64, (usize, TableInfo)>,
    /// The id of the next table; all tables so far have lower ids.
    pub(crate) next_id: u64,
    /// The owner's metadata.
    pub(crate) metadata: Bytes,
}

impl Catalog {
    /// Applies an edit. Errors: the rule that the edit violates.
    pub(crate) fn apply(&mut self, edit: &Edit) -> Result<(), &'static str> {
        if edit.next_id < self.next_id {
            return Err("table ids that only grow");
        }
        self.next_id = edit.next_id;
        for id in &edit.removed {
            self.tables
                .remove(id)
                .ok_or("a removed table that was there")?;
        }
        for (level, info) in &edit.added {
            if info.id >= edit.next_id || info.properties.smallest >= info.properties.end {
                return Err("an added table with a valid id and range");
            }
            let before = self.tables.insert(info.id, (*level, info.clone()));
            if before.is_some() {
                return Err("an added table that was not there");
            }
        }
        if let Some(metadata) = &edit.metadata {
            self.metadata = metadata.clone();
        }
        Ok(())
    }

    /// The ids of all tables and value files.
    pub(crate) fn file_ids(&self) -> BTreeSet<u64> {
        let tables = self.tables.values();
        tables.flat_map(|(_, info)| info.file_ids()).collect()
    }

    /// The edit that creates this catalog from an empty one.
    pub(super) fn to_edit(&self) -> Edit {
        Edit {
            next_id: self.next_id,
            metadata: Some(self.metadata.clone()),
            removed: Vec::new(),
            added: self.tables.values().cloned().collect(),
        }
    }
}
