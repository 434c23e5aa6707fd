//! Compactions in progress: each holds its inputs, and a claim that keeps others away from them.

use std::sync::Arc;

use bytes::Bytes;

use super::state::DbState;
use crate::{
    env::rare,
    lsm::{
        compaction::{
            Choice, CompactionClaim, GRANDPARENTS_FACTOR, Grandparents, Situation, Subcompaction,
            pick, split,
        },
        table::TableInfo,
        version::{LEVELS, Version},
    },
};

/// The largest number of subcompactions of one compaction.
const PARTS_MAX: usize = 2;

/// The smallest size of a subcompaction, in tables of the usual size.
const PART_TABLES: u64 = 2;

/// A compaction that has begun. Its tables are free again when it is dropped.
pub(super) struct CompactionJob {
    /// The decision of the picker.
    pub(super) choice: Choice,
    /// The subcompactions, which run side by side.
    pub(super) parts: Vec<Subcompaction>,
    /// The input tables. No others are kept in place: the job may take long.
    pub(super) inputs: Arc<Version>,
    /// The generation of the input tables.
    pub(super) generation: u64,
    /// The first key behind each table below the output level, and the table's bytes.
    grandparents: Vec<(Bytes, u64)>,
    /// The size at which tables are cut, in bytes.
    table_bytes: u64,
    _claimed: Claimed,
}

/// A claim on levels and keys, which is released when this is dropped.
pub(super) struct Claimed {
    db: Arc<DbState>,
    claim: CompactionClaim,
}

impl CompactionJob {
    /// Begins the most urgent compaction that fits into the free space; `None` if there is nothing to
    /// compact.
    pub(super) fn begin(db: &Arc<DbState>, room_bytes: u64) -> Option<CompactionJob> {
        let mut claims = db.work.claims.lock();
        let current = db.versions.load();
        let options = db.files.options();
        let situation = Situation {
            shape: current.version.shape(),
            options,
            gc_watermark: db.versions.gc_watermark(),
            compacted: db.work.compacted(),
            running: &claims,
            room_bytes,
            reclaims: db.work.reclaims(),
            purgeable: db.filters.purgeable(),
        };
        let choice = pick(&situation)?;
        let table_bytes = options.table_bytes as u64;
        let part_bytes = PART_TABLES * table_bytes;
        let parts_max = rare::bound("subcompactions", PARTS_MAX, 1);
        let parts = split(&situation.shape, &choice, parts_max, part_bytes);
        claims.push(choice.claim.clone());
        Some(CompactionJob {
            parts,
            inputs: Arc::new(current.version.only(&choice.inputs)),
            generation: current.generation,
            grandparents: grandparents(&current.version, &choice),
            table_bytes,
            _claimed: Claimed {
                db: Arc::clone(db),
                claim: choice.claim.clone(),
            },
            choice,
        })
    }

    /// The tables below the output level.
    pub(super) fn grandparents(&self) -> Grandparents {
        let bytes_max = GRANDPARENTS_FACTOR * self.table_bytes;
        Grandparents::new(self.grandparents.clone(), bytes_max)
    }
}

/// Claims the last level for a new table, so that it need not pass through the levels above. `None`
/// if a table of any level or a compaction in progress overlaps it.
pub(super) fn claim_last_level(db: &Arc<DbState>, table: &TableInfo) -> Option<Claimed> {
    let mut claims = db.work.claims.lock();
    let current = db.versions.load();
    let claim = CompactionClaim {
        levels: 0..=LEVELS - 1,
        smallest: table.properties.smallest.clone(),
        end: table.properties.end.clone(),
    };
    let is_free = !current
        .version
        .shape()
        .overlaps(&claim.smallest, &claim.end)
        && !claims.iter().any(|other| other.conflicts(&claim));
    is_free.then(|| {
        claims.push(claim.clone());
        let db = Arc::clone(db);
        Claimed { db, claim }
    })
}

impl Drop for Claimed {
    fn drop(&mut self) {
        // Conflicting claims are not made, so no two claims are equal.
        let mut claims = self.db.work.claims.lock();
        claims.retain(|claim| *claim != self.claim);
        drop(claims);
        self.db.work.wake();
    }
}

fn grandparents(version: &Version, choice: &Choice) -> Vec<(Bytes, u64)> {
    let level = choice.output_level + 1;
    let tables = match level < LEVELS {
        true => version.level(level),
        false => &[],
    };
    tables
        .iter()
        .map(|table| (table.info().properties.end.clone(), table.info().weight()))
        .filter(|(end, _)| *end > choice.claim.smallest)
        .collect()
}
