//! Transactions of several operations of all kinds on a few keys, in any order, under any conditions. These
//! keys have no invariant of their own. But the reply holds the result of each operation, and operations see
//! the effects of earlier ones in the same transaction.

use bytes::Bytes;
use sisyphus::{
    machine::{Compare, KeyRange, Op, Query, RangeEnd, Relation, Target, Txn},
    rng::Rng,
};

use super::{GeneratedOp, Generator, OpContext};
use crate::{
    client::call::{single, with_prefix},
    oracle::{
        OracleResult,
        exchange::{ClientReply, ClientRequest},
    },
};

/// The first letter of the keys.
const LETTER: u8 = b'm';

/// The most operations of one branch.
const OPS_MAX: u64 = 5;

/// The share of transactions that write nothing.
const READ_ONLY: f64 = 0.2;

/// The share of puts that attach a key to a lease, if there is one. Later operations detach it.
const LEASED: f64 = 0.2;

/// The most conditions of one transaction.
const COMPARES_MAX: u64 = 2;

/// The generator of one client.
pub(in crate::client) struct MixedTxns {
    keys: u64,
    /// Some operations ask for the previous value.
    is_varied: bool,
}

impl MixedTxns {
    /// Transactions on so many keys, some of which ask for previous values if `is_varied`.
    pub fn new(keys: u64, is_varied: bool) -> Self {
        MixedTxns { keys, is_varied }
    }

    fn leased_put(&self, rng: &mut Rng, tag: &str, lease: i64) -> ClientRequest {
        ClientRequest::Write(Txn::of(Op::PutLeased {
            key: key(rng.below(self.keys)),
            value: Some(format!("{tag}.l").into()),
            lease: Some(lease),
            want_previous: false,
        }))
    }

    fn compare(&self, rng: &mut Rng) -> Compare {
        let version = rng.below(4);
        Compare {
            end: RangeEnd::Single,
            key: key(rng.below(self.keys)),
            target: match rng.below(3) {
                0 => Target::Version(version),
                1 => Target::CreateRevision(version * 100),
                _ => Target::ModRevision(version * 100),
            },
            relation: *rng.pick(&[
                Relation::Equal,
                Relation::NotEqual,
                Relation::Less,
                Relation::Greater,
            ]),
        }
    }

    /// The operations of a branch, at least one of which writes. No key is put twice, nor put and deleted: the
    /// server rejects that.
    fn branch(&self, rng: &mut Rng, tag: &str) -> Vec<Op> {
        let first = rng.below(self.keys);
        let count = rng.between(1, OPS_MAX);
        // Each operation has a key of its own.
        let mut ops: Vec<Op> = (0..count.min(self.keys))
            .map(|at| {
                let key = key((first + at) % self.keys);
                let kind = rng.below(if at == 0 { 2 } else { 4 });
                let want_previous = self.is_varied && rng.chance(0.3);
                match kind {
                    0 => Op::Put {
                        key,
                        value: format!("{tag}.{at}").into(),
                        want_previous,
                    },
                    1 => Op::Delete {
                        keys: single(&key),
                        want_previous,
                    },
                    2 => Op::Range(Query::of(single(&key))),
                    _ => Op::Range(all(rng)),
                }
            })
            .collect();
        // Shuffled.
        for at in (1..ops.len()).rev() {
            ops.swap(at, rng.below(at as u64 + 1) as usize);
        }
        ops
    }
}

impl Generator for MixedTxns {
    fn next(&mut self, context: &mut OpContext) -> GeneratedOp {
        let OpContext {
            rng, tag, lease, ..
        } = context;
        if self.is_varied && *lease != 0 && rng.chance(LEASED) {
            return self.leased_put(rng, tag, *lease).into();
        }
        let compares = (0..rng.between(0, COMPARES_MAX)).map(|_| self.compare(rng));
        let compares = compares.collect();
        let mut txn = Txn {
            compares,
            success: self.branch(rng, &format!("{tag}.s")),
            failure: self.branch(rng, &format!("{tag}.f")),
        };
        if rng.chance(READ_ONLY) {
            for ops in [&mut txn.success, &mut txn.failure] {
                *ops = vec![Op::Range(all(rng))];
            }
        }
        ClientRequest::Write(txn).into()
    }

    fn learn(&mut self, _: &GeneratedOp, _: &ClientReply) -> OracleResult {
        Ok(())
    }
}

/// A read of some of the keys, or of their number.
fn all(rng: &mut Rng) -> Query {
    let KeyRange { start, end } = with_prefix(LETTER);
    let start = rng.pick(&[start, key(1), key(2)]).clone();
    Query {
        limit: rng.between(0, 2),
        count_only: rng.chance(0.3),
        keys_only: rng.chance(0.3),
        ..Query::of(KeyRange { start, end })
    }
}

fn key(number: u64) -> Bytes {
    format!("{}{number:02}", char::from(LETTER)).into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::oracle::exchange::Freshness;

    #[test]
    fn every_branch_writes_and_puts_no_key_twice() {
        let mut generator = MixedTxns::new(4, true);
        let mut kinds = BTreeSet::new();
        for seed in 0..200 {
            let mut context = OpContext {
                rng: Rng::new(seed),
                tag: "1.1".to_owned(),
                freshness: Freshness::Linearizable,
                seen: 0,
                lease: 0,
            };
            let ClientRequest::Write(txn) = generator.next(&mut context).request else {
                panic!("not a transaction");
            };
            if !txn.writes() {
                continue;
            }
            for branch in [&txn.success, &txn.failure] {
                let mut touched = BTreeSet::new();
                for op in branch {
                    let (name, written) = match op {
                        Op::Put { key, .. } => ("put", Some(key)),
                        Op::Delete { keys, .. } if keys.end == RangeEnd::Single => {
                            ("delete", Some(&keys.start))
                        }
                        Op::Delete { .. } => panic!("deletes one key"),
                        Op::Range(_) | Op::Select(_, _) => ("range", None),
                        Op::PutLeased { .. } | Op::Txn(_) => panic!("uses no leases"),
                    };
                    kinds.insert((name, branch.len()));
                    assert!(written.is_none_or(|key| touched.insert(key)), "{branch:?}");
                }
                assert!(!touched.is_empty(), "{branch:?} only reads");
            }
        }
        assert!(kinds.contains(&("range", 4)) && kinds.contains(&("delete", 1)));
    }
}
