//! Requests of the KV service.

use bytes::Bytes;
use sisyphus::{
    machine::TXN_DEPTH_MAX,
    rng::Rng,
    rpc::proto::etcdserverpb::{
        self as pb,
        compare::{CompareTarget, TargetUnion},
        request_op::Request,
    },
};

use super::OperationDraws;
use crate::{api::ApiRequest, draw::log_uniform};

/// The first byte of all keys that these clients write. No other client has keys from here on.
const KEY_PREFIX: u8 = b'~';

/// Returns true for a key of the clients whose values identify their writes. Those of Redis clients begin with `%`, or with `_` in a
/// numbered database.
pub fn has_unique_values(key: &[u8]) -> bool {
    !matches!(key, [KEY_PREFIX | b'%' | b'_', ..])
}

/// Returns true for the key of a caller in the queue of the lock or of the election.
pub fn is_in_queue(key: &[u8]) -> bool {
    matches!(key, [KEY_PREFIX, b'l', ..])
}

/// The keys after the prefix. Some begin with others, or are next to them.
const KEYS: [&[u8]; 9] = [b"a", b"a\0", b"ab", b"b", b"c", b"c\xff", b"d", b"e", b"f"];

/// The most operations in a list of a transaction, as in etcd.
const OPERATIONS_MAX: usize = 128;

/// The highest limit on a size that requests reach, in bytes.
const REACHED_BYTES_MAX: usize = 4 << 10;

/// The share of puts and deletions that are sent in nested transactions.
const NESTED: f64 = 0.2;

/// Returns a key with the prefix.
pub(super) fn prefixed(key: &[u8]) -> Bytes {
    [&[KEY_PREFIX], key].concat().into()
}

/// Puts a share of the writes into a transaction within another, where the same rules hold for them.
pub(super) fn sometimes_nested(request: ApiRequest, mut rng: Rng) -> ApiRequest {
    let is_nested = rng.chance(NESTED);
    let write = match request {
        ApiRequest::Put(put) if is_nested => Request::RequestPut(put),
        ApiRequest::DeleteRange(delete) if is_nested => Request::RequestDeleteRange(delete),
        request => return request,
    };
    ApiRequest::Txn(txn_of(Request::RequestTxn(txn_of(write))))
}

/// Returns a transaction that only executes a request.
fn txn_of(request: Request) -> pb::TxnRequest {
    let request = Some(request);
    pb::TxnRequest {
        success: vec![pb::RequestOp { request }],
        ..Default::default()
    }
}

impl OperationDraws<'_> {
    /// Generates a request about keys.
    pub(super) fn kv_request(&mut self) -> ApiRequest {
        match self.rng.below(40) {
            0..8 => ApiRequest::Range(self.range()),
            8..11 => ApiRequest::RangeStream(self.range()),
            11..22 => ApiRequest::Put(self.put()),
            22 => ApiRequest::Put(pb::PutRequest {
                value: self.at_limit(self.tag.clone().into(), self.plan.limits.value_bytes_max),
                ..self.put()
            }),
            23..26 => ApiRequest::DeleteRange(self.delete()),
            26..37 => ApiRequest::Txn(self.txn(2)),
            37 => ApiRequest::Txn(self.deletions()),
            38 => ApiRequest::Txn(self.txn_at_limit()),
            _ => ApiRequest::Compact(pb::CompactionRequest {
                revision: self.revision(),
                physical: self.rng.chance(0.3),
            }),
        }
    }

    /// Returns a key; rarely an empty one, or one at or above the limit.
    pub(super) fn key(&mut self) -> Bytes {
        match self.rng.below(150) {
            0 => Bytes::new(),
            1..3 => self.at_limit(prefixed(b"d"), self.plan.limits.key_bytes_max),
            _ => prefixed(self.rng.pick::<&[u8]>(&KEYS)),
        }
    }

    /// Returns `start`, padded to a limit or one byte more.
    fn at_limit(&mut self, start: Bytes, limit: usize) -> Bytes {
        let mut padded = start.to_vec();
        padded.resize(
            limit.min(REACHED_BYTES_MAX) + self.rng.below(2) as usize,
            b'.',
        );
        padded.into()
    }

    /// Returns a key and the end of its range, which may be empty, or before the key.
    pub(super) fn keys(&mut self) -> (Bytes, Bytes) {
        match self.rng.below(10) {
            0..4 => (self.key(), Bytes::new()),
            4..6 => (self.key(), self.key()),
            6 => (self.key(), Bytes::from_static(&[0])),
            7 => (prefixed(b"a"), prefixed(b"c")),
            _ => (prefixed(b"a"), prefixed(b"g")),
        }
    }

    /// Does the same for a read, which may cover the keys of other clients.
    pub(super) fn read_keys(&mut self) -> (Bytes, Bytes) {
        match self.rng.chance(0.1) {
            true => (Bytes::from_static(&[0]), Bytes::from_static(&[0])),
            false => self.keys(),
        }
    }

    /// Returns a value. Few are empty or equal to others.
    pub(super) fn value(&mut self) -> Bytes {
        match self.rng.below(10) {
            0 => Bytes::new(),
            1 => "same".into(),
            _ => {
                let padding = ".".repeat(log_uniform(&mut self.rng, 1, 300) as usize - 1);
                format!("{:x} {}{padding}", self.rng.below(256), self.tag).into()
            }
        }
    }

    fn range(&mut self) -> pb::RangeRequest {
        let (key, range_end) = self.read_keys();
        pb::RangeRequest {
            key,
            range_end,
            limit: self.sometimes(0.4, |draws| *draws.rng.pick(&[-1, 1, 1, 2, 3, 5, i64::MAX])),
            revision: self.sometimes(0.25, Self::revision),
            sort_order: self.sometimes(0.3, |draws| draws.variant(3)),
            sort_target: self.sometimes(0.3, |draws| draws.variant(5)),
            serializable: self.rng.chance(0.3),
            keys_only: self.rng.chance(0.2),
            count_only: self.rng.chance(0.1),
            min_mod_revision: self.sometimes(0.07, Self::revision),
            max_mod_revision: self.sometimes(0.07, Self::revision),
            min_create_revision: self.sometimes(0.07, Self::revision),
            max_create_revision: self.sometimes(0.07, Self::revision),
        }
    }

    fn put(&mut self) -> pb::PutRequest {
        let (ignore_value, ignore_lease) = (self.rng.chance(0.1), self.rng.chance(0.1));
        pb::PutRequest {
            key: self.key(),
            value: self.sometimes(if ignore_value { 0.05 } else { 1.0 }, Self::value),
            lease: self.sometimes(if ignore_lease { 0.05 } else { 0.25 }, Self::lease),
            prev_kv: self.rng.chance(0.3),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        let (key, range_end) = match self.rng.chance(0.5) {
            true => (self.key(), Bytes::new()),
            false => self.keys(),
        };
        pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.rng.chance(0.5),
        }
    }

    /// Generates a transaction with up to `depth` levels of others in it.
    fn txn(&mut self, depth: u64) -> pb::TxnRequest {
        let is_read_only = self.rng.chance(0.15);
        let branch = |draws: &mut Self| {
            let count = draws.rng.below(2 + depth);
            (0..count).map(|_| draws.op(depth, is_read_only)).collect()
        };
        pb::TxnRequest {
            success: branch(self),
            failure: branch(self),
            compare: (0..self.rng.below(3)).map(|_| self.compare()).collect(),
        }
    }

    /// Generates a transaction that deletes ranges which may overlap, and then reads them.
    fn deletions(&mut self) -> pb::TxnRequest {
        let delete = |draws: &mut Self| {
            let mut ends = [(); 2].map(|()| draws.key());
            ends.sort();
            let [key, range_end] = ends;
            Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key,
                range_end,
                prev_kv: draws.rng.chance(0.2),
            })
        };
        let requests = [
            delete(self),
            delete(self),
            delete(self),
            Request::RequestRange(self.range()),
        ];
        pb::TxnRequest {
            success: requests
                .map(|it| pb::RequestOp { request: Some(it) })
                .into(),
            ..Default::default()
        }
    }

    fn op(&mut self, depth: u64, is_read_only: bool) -> pb::RequestOp {
        let request = match self.rng.below(200) {
            0 => None,
            _ if is_read_only => Some(Request::RequestRange(self.range())),
            1..80 => Some(Request::RequestPut(self.put())),
            80..105 => Some(Request::RequestDeleteRange(self.delete())),
            105..135 if depth > 0 => Some(Request::RequestTxn(self.txn(depth - 1))),
            _ => Some(Request::RequestRange(self.range())),
        };
        pb::RequestOp { request }
    }

    fn compare(&mut self) -> pb::Compare {
        let (key, range_end) = self.keys();
        let target = self.variant(5);
        // Rarely the operand is of another type.
        let operand = match self.rng.chance(0.01) {
            true => self.variant(5),
            false => target,
        };
        let operand = match CompareTarget::try_from(operand).unwrap_or_default() {
            CompareTarget::Version => TargetUnion::Version(self.rng.below(5) as i64 - 1),
            CompareTarget::Create => TargetUnion::CreateRevision(self.revision()),
            CompareTarget::Mod => TargetUnion::ModRevision(self.revision()),
            CompareTarget::Value => TargetUnion::Value(self.value()),
            CompareTarget::Lease => TargetUnion::Lease(self.lease()),
        };
        pb::Compare {
            result: self.variant(4),
            target,
            key,
            range_end,
            target_union: self.rng.chance(0.8).then_some(operand),
        }
    }

    /// Generates a transaction whose length or depth is at the limit, or one above.
    fn txn_at_limit(&mut self) -> pb::TxnRequest {
        let excess = self.rng.below(2) as usize;
        let key = prefixed(b"g");
        let mut txn = txn_of(Request::RequestPut(self.put()));
        let request = Some(Request::RequestRange(pb::RangeRequest {
            key: key.clone(),
            ..Default::default()
        }));
        let read = pb::RequestOp { request };
        match self.rng.below(4) {
            0 => {
                txn.compare = vec![
                    pb::Compare {
                        key,
                        ..Default::default()
                    };
                    OPERATIONS_MAX + excess
                ]
            }
            1 => txn.success.resize(OPERATIONS_MAX + excess, read),
            2 => txn.failure.resize(OPERATIONS_MAX + excess, read),
            _ => {
                for _ in 0..TXN_DEPTH_MAX + excess {
                    txn = txn_of(Request::RequestTxn(txn));
                }
            }
        }
        txn
    }
}
