//! The settings of the storage engine below a state machine.

use crate::{
    SEPARATE_VALUE_BYTES,
    config::Limits,
    env::rare,
    kv::mvcc,
    lsm::{Db, Options},
    since,
};

/// The smallest target size of a level, in memtables.
const MEMTABLES_PER_LEVEL: usize = 4;

/// A table that is cut where the limits say has at least about so many blocks.
const BLOCKS_MIN: usize = 8;

/// The seconds in which the scrub verifies a table of full size: by default a mebibyte per second.
const SCRUB_S_PER_TABLE: usize = 64;

/// Lets the engine write the formats that all members of a cluster of this version can read.
pub(crate) fn use_formats(db: &Db, version: u32) {
    if version >= since::VALUE_BLOCKS {
        db.separate_values(rare::bound(
            "the size of separate values",
            SEPARATE_VALUE_BYTES,
            1,
        ));
    }
    if version >= since::REPEATED_VALUES {
        db.share_repeated_values();
    }
}

/// Returns the options that follow from the limits of a node.
pub(crate) fn options(limits: &Limits) -> Options {
    let usual = Options::default();
    Options {
        memtable_bytes: limits.memtable_bytes,
        table_bytes: limits.table_bytes,
        // Tables that are tiny have several blocks, too.
        block_bytes: usual.block_bytes.min(limits.table_bytes / BLOCKS_MIN),
        level0_tables_max: limits.level0_tables_max,
        level_base_bytes: rare::limit(
            "the size of a level",
            MEMTABLES_PER_LEVEL * limits.memtable_bytes,
            limits.table_bytes,
        ),
        compactions_max: rare::limit("compactions", usual.compactions_max, 1),
        frozen_max: rare::limit("frozen memtables", usual.frozen_max, 1),
        open_files_max: rare::limit("open tables", usual.open_files_max, 1),
        manifest_bytes: rare::limit("the size of the manifest", usual.manifest_bytes, 512),
        cache_bytes: limits.cache_bytes,
        scrub_bytes_per_second: match rare::buggify("scrub the tables") {
            true => limits.table_bytes as u64,
            false => limits.table_bytes.div_ceil(SCRUB_S_PER_TABLE) as u64,
        },
        expiring_prefix: Some(mvcc::REVISION_INDEX),
        ..usual
    }
}
