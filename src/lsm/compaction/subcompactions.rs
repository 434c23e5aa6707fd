//! Subcompactions: a large compaction is split by keys into parts that run side by side.

use bytes::Bytes;

use super::{Choice, TableInfo, VersionShape};

/// The keys of one part of a compaction: from `start` on, before `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subcompaction {
    /// The first key; `None` in the first part.
    pub(crate) start: Option<Bytes>,
    /// The first key of the next part; `None` in the last part.
    pub(crate) end: Option<Bytes>,
}

impl Subcompaction {
    /// True if a key lies behind the part.
    pub(crate) fn is_beyond(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_some_and(|end| key >= end)
    }
}

/// Splits a compaction into at most `parts_max` parts of at least about `part_bytes` each, at first
/// keys of its tables. A table that reaches into several parts is read by each of them.
pub(crate) fn split(
    shape: &VersionShape<'_>,
    choice: &Choice,
    parts_max: usize,
    part_bytes: u64,
) -> Vec<Subcompaction> {
    let inputs = choice.inputs.iter();
    let mut tables: Vec<&TableInfo> = inputs
        .flat_map(|(level, tables)| shape.level(*level)[tables.clone()].iter().copied())
        .collect();
    tables.sort_by_key(|table| &table.properties.smallest);
    let total: u64 = tables.iter().map(|table| table.weight()).sum();
    let count = (total / part_bytes.max(1)).clamp(1, parts_max as u64);
    let mut parts = Vec::new();
    let mut part = Subcompaction::default();
    let mut begun = tables.first().map(|table| &table.properties.smallest);
    let mut before = 0;
    for table in tables {
        let start = &table.properties.smallest;
        let share = total * (parts.len() as u64 + 1) / count;
        if before >= share && begun != Some(start) {
            begun = Some(start);
            part.end = Some(start.clone());
            let next = Subcompaction {
                start: Some(start.clone()),
                end: None,
            };
            parts.push(std::mem::replace(&mut part, next));
        }
        before += table.weight();
    }
    parts.push(part);
    parts
}
