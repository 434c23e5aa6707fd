//! The rule that a transaction writes a key once.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::cursor::within;
use crate::{KeyRange, Op, RangeEnd, Refusal};

/// The keys that some operations may write.
#[derive(Default)]
struct WrittenKeys<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletions: Vec<&'a KeyRange>,
}

/// Refuses operations of which two may write one key, unless both delete it: a key has one version at a revision.
/// Whatever the keys' present state, so that a client's mistake shows at once. The two branches of a transaction may
/// write the same keys, since only one is executed.
pub(crate) fn written_once(ops: &[Op]) -> Result<(), Refusal> {
    match ops.len() {
        0 | 1 if !matches!(ops, [Op::Txn(_)]) => Ok(()),
        _ if ascend(ops, &mut None) => Ok(()),
        _ => written_by(ops).map(drop),
    }
}

/// Returns true if all operations write single keys, each behind the one before. The largest transactions, those of Redis clients, have
/// this form, and sets of their keys would keep the thread for long.
fn ascend<'a>(ops: &'a [Op], last: &mut Option<&'a Bytes>) -> bool {
    ops.iter().all(|op| {
        let key = match op {
            Op::Put { key, .. } | Op::PutLeased { key, .. } => key,
            Op::Delete { keys, .. } if keys.end == RangeEnd::Single => &keys.start,
            Op::Txn(txn) => return txn.failure.is_empty() && ascend(&txn.success, last),
            _ => return false,
        };
        last.replace(key) < Some(key)
    })
}

fn written_by(ops: &[Op]) -> Result<WrittenKeys<'_>, Refusal> {
    let parts: Vec<WrittenKeys<'_>> = ops.iter().map(written_by_one).collect::<Result<_, _>>()?;
    let mut all = WrittenKeys::default();
    for part in &parts {
        for key in &part.puts {
            if !all.puts.insert(key) {
                return Err(Refusal::DuplicateKey((*key).clone()));
            }
        }
    }
    for part in &parts {
        for range in part.deletions.iter().filter_map(|keys| within(keys)) {
            // Only one of its own branches is executed.
            let mut others = all.puts.range::<Bytes, _>(range);
            if let Some(key) = others.find(|key| !part.puts.contains(*key)) {
                return Err(Refusal::DuplicateKey((*key).clone()));
            }
        }
        all.deletions.extend(&part.deletions);
    }
    Ok(all)
}

fn written_by_one(op: &Op) -> Result<WrittenKeys<'_>, Refusal> {
    let mut written = WrittenKeys::default();
    match op {
        Op::Put { key, .. } | Op::PutLeased { key, .. } => drop(written.puts.insert(key)),
        Op::Delete { keys, .. } => written.deletions.push(keys),
        Op::Txn(txn) => {
            for branch in [&txn.success, &txn.failure] {
                let either = written_by(branch)?;
                written.puts.extend(either.puts);
                written.deletions.extend(either.deletions);
            }
        }
        Op::Range(_) | Op::Select(..) => {}
    }
    Ok(written)
}
