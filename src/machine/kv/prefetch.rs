//! Prefetching of the keys that requests are about to read. It has no effect on any outcome.
//!
//! Every put reads the version before it, and entries are applied one after another. Without prefetching, a store
//! that is larger than the memory would apply one put per read of the device.

use bytes::Bytes;

use super::{mvcc, write_batch::KeyWriter};
use crate::{Command, Op, Reader, Request, ShardCommand, lsm::Db, sharding::inner_command};

/// Prefetches the keys of entries that are about to be applied: the first of each range, and none of nested
/// transactions. Those that the writer knows need no read.
pub(crate) fn prefetch_entries<'a>(
    db: &Db,
    writer: &KeyWriter,
    entries: impl Iterator<Item = &'a Bytes>,
) {
    for data in entries.take_while(|_| db.wants_prefetch()) {
        let inner = ShardCommand::is_one(data).then(|| inner_command(data));
        let data = inner.flatten().unwrap_or_else(|| data.clone());
        let request = Command::decode(data).map(|command| command.request);
        let Ok(Request::Txn(txn) | Request::Sequence(txn)) = request else {
            continue;
        };
        let compared = txn.compares.iter().map(|compare| &compare.key);
        let mut last = None;
        for key in compared.chain(txn.success.iter().filter_map(first_key)) {
            // Most transactions write the key that they have compared.
            if last.replace(key) != Some(key) && writer.latest(key).is_none() {
                prefetch(db, key);
            }
        }
    }
}

impl Reader {
    /// Prefetches a key that is about to be read.
    pub fn prefetch(&self, key: &[u8]) {
        prefetch(&self.db, key);
    }
}

fn prefetch(db: &Db, key: &[u8]) {
    if db.wants_prefetch() {
        db.prefetch(&mvcc::stored_key(key));
    }
}

fn first_key(op: &Op) -> Option<&Bytes> {
    match op {
        Op::Put { key, .. } | Op::PutLeased { key, .. } => Some(key),
        Op::Delete { keys, .. } => Some(&keys.start),
        Op::Range(query) | Op::Select(query, _) => Some(&query.keys.start),
        Op::Txn(_) => None,
    }
}
