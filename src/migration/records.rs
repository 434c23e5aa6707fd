//! The records of etcd.
//!
//! ```text
//! bucket    key                                                      value
//! key       revision u64 | '_' | operation u64 | 't' if deleted      mvccpb.KeyValue
//! meta      finishedCompactRev, scheduledCompactRev                  revision u64 | '_' | operation u64
//! lease     id u64                                                   leasepb.Lease
//! ```
//!
//! The numbers in keys are big-endian. So the keys of the bucket `key` are in the order of their changes.
//!
//! The value of a key with a deadline has one more field, [`DeadlineRecord`], which etcd ignores.
//!
//! A record of the bucket `key` with an empty value only states that the store has reached its revision.
//! `etcdutl snapshot restore --bump-revision` writes one.

use bytes::Bytes;
use prost::Message;

use sisyphus_proto::fields::signed;

use crate::{
    machine::{ChangeEvent, GrantedLease, HistoryItem, KeyValue},
    proto::mvccpb,
    types::Revision,
};

/// The length of a revision with its operation, in bytes.
const PLACE_BYTES: usize = 17;

/// A lease as etcd stores it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LeaseRecord {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The duration in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    /// The remaining time in seconds, if a leader has recorded it; otherwise 0.
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// The addition to `mvccpb.KeyValue` for a key whose lease stands for a deadline. The lease is rounded up, and this is exact.
#[derive(Clone, PartialEq, Message)]
struct DeadlineRecord {
    /// The time that is left, in milliseconds. The tag is far from those that etcd uses.
    #[prost(uint64, optional, tag = "2000")]
    remaining_ms: Option<u64>,
}

/// A change of a key, and its place among those of its revision.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StoredChange {
    pub event: ChangeEvent,
    pub operation: u32,
    /// The time that the key had left until its deadline, in milliseconds; `None` if the record does not tell.
    pub remaining_ms: Option<u64>,
}

/// The key of a record of the bucket `key`, in the order of that bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordKey {
    pub revision: Revision,
    pub operation: u32,
    pub is_deleted: bool,
}

impl RecordKey {
    /// Returns the key as it is stored.
    pub fn encode(self) -> Bytes {
        let [revision, operation] = [self.revision, self.operation.into()].map(u64::to_be_bytes);
        let mark: &[u8] = if self.is_deleted { b"t" } else { b"" };
        [&revision[..], b"_", &operation, mark].concat().into()
    }

    /// Decodes a stored key.
    pub fn decode(key: &[u8]) -> Result<RecordKey, &'static str> {
        let (is_deleted, position) = match key.strip_suffix(b"t") {
            Some(position) if key.len() > PLACE_BYTES => (true, position),
            _ => (false, key),
        };
        let (revision, operation) = place(position)?;
        Ok(RecordKey {
            revision,
            operation,
            is_deleted,
        })
    }
}

/// Encodes a record of the bucket `key`. A change counts as a deletion.
pub(super) fn encode_item(item: HistoryItem) -> (RecordKey, Bytes) {
    let mut deadline = DeadlineRecord::default();
    let (revision, operation, is_deleted, stored) = match item {
        HistoryItem::Put(kv, details) => {
            deadline.remaining_ms = details.remaining_ms;
            let stored = mvccpb::KeyValue {
                key: kv.key,
                create_revision: signed(kv.create_revision),
                mod_revision: signed(kv.mod_revision),
                version: signed(kv.version),
                value: kv.value,
                lease: kv.lease,
            };
            (kv.mod_revision, details.operation, false, stored)
        }
        HistoryItem::Change {
            revision,
            operation,
            key,
        } => {
            let stored = mvccpb::KeyValue {
                key,
                ..mvccpb::KeyValue::default()
            };
            (revision, operation, true, stored)
        }
    };
    let key = RecordKey {
        revision,
        operation,
        is_deleted,
    };
    let mut value = Vec::with_capacity(stored.encoded_len() + deadline.encoded_len());
    stored.encode_raw(&mut value);
    deadline.encode_raw(&mut value);
    (key, value.into())
}

/// Encodes a record of the bucket `lease`.
pub(super) fn encode_lease(id: i64, lease: GrantedLease) -> (Bytes, Bytes) {
    let stored = LeaseRecord {
        id,
        ttl: signed(lease.ttl_s),
        remaining_ttl: signed(lease.remaining_s),
    };
    let key = Bytes::copy_from_slice(&id.to_be_bytes());
    (key, stored.encode_to_vec().into())
}

/// Decodes a revision and the place of an operation in it.
pub(super) fn place(bytes: &[u8]) -> Result<(Revision, u32), &'static str> {
    let wrong = "it is not a revision";
    let (revision, rest) = bytes.split_first_chunk().ok_or(wrong)?;
    let (revision, operation) = match rest {
        [b'_', operation @ ..] => (u64::from_be_bytes(*revision), operation),
        _ => return Err(wrong),
    };
    let operation = operation.try_into().map(u64::from_be_bytes);
    match operation.map(u32::try_from) {
        Ok(Ok(operation)) if revision <= i64::MAX as u64 => Ok((revision, operation)),
        _ => Err(wrong),
    }
}

/// Decodes a record of the bucket `key`.
pub(super) fn change(key: &[u8], value: Bytes) -> Result<StoredChange, String> {
    let RecordKey {
        revision,
        operation,
        is_deleted,
    } = RecordKey::decode(key)?;
    let deadline = DeadlineRecord::decode(&value[..]).map_err(|error| error.to_string())?;
    let stored = mvccpb::KeyValue::decode(value).map_err(|error| error.to_string())?;
    if revision < 2 || stored.key.is_empty() {
        return Err("it has no key, or belongs to no transaction".to_owned());
    }
    let kv = match is_deleted {
        true => None,
        false => Some(key_value(&stored, revision)?),
    };
    let event = ChangeEvent {
        revision,
        key: stored.key,
        kv,
    };
    Ok(StoredChange {
        event,
        operation,
        remaining_ms: deadline.remaining_ms,
    })
}

fn key_value(stored: &mvccpb::KeyValue, revision: Revision) -> Result<KeyValue, &'static str> {
    let numbers = [stored.create_revision, stored.mod_revision, stored.version];
    let [create_revision, mod_revision, version] = numbers.map(i64::unsigned_abs);
    let is_created = (1..=revision).contains(&create_revision) && stored.create_revision > 0;
    if mod_revision != revision || !is_created || stored.version < 1 {
        return Err("its revisions contradict each other");
    }
    Ok(KeyValue {
        key: stored.key.clone(),
        create_revision,
        mod_revision,
        version,
        lease: stored.lease,
        value: stored.value.clone(),
    })
}

/// Decodes a record of the bucket `lease`.
pub(super) fn lease(key: &[u8], value: Bytes) -> Result<(i64, GrantedLease), String> {
    let stored = LeaseRecord::decode(value).map_err(|error| error.to_string())?;
    if key != stored.id.to_be_bytes() || stored.id == 0 || stored.ttl < 1 {
        return Err("it is not a lease".to_owned());
    }
    let ttl_s = stored.ttl.unsigned_abs();
    let remaining_s = stored.remaining_ttl.max(0).unsigned_abs().min(ttl_s);
    Ok((stored.id, GrantedLease { ttl_s, remaining_s }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(revision: i64, version: i64) -> Bytes {
        let kv = mvccpb::KeyValue {
            key: "k".into(),
            create_revision: 5,
            mod_revision: revision,
            version,
            ..mvccpb::KeyValue::default()
        };
        kv.encode_to_vec().into()
    }

    #[test]
    fn changes_and_deletions_are_told_apart() {
        let key = b"\0\0\0\0\0\0\0\x74_\0\0\0\0\0\0\0\x74";
        let put = change(key, stored(0x74, 2)).unwrap();
        assert_eq!((put.event.revision, put.operation), (0x74, 0x74));
        assert_eq!(put.event.kv.map(|kv| kv.version), Some(2));
        let deleted = change(&[&key[..], b"t"].concat(), stored(0, 0)).unwrap();
        assert_eq!((deleted.event.revision, deleted.event.kv), (0x74, None));
        assert_eq!(deleted.event.key, "k");
    }

    #[test]
    fn impossible_records_are_refused() {
        let key = b"\0\0\0\0\0\0\0\x07_\0\0\0\0\0\0\0\0";
        assert!(change(key, stored(7, 1)).is_ok());
        for (key, value) in [
            (&key[..16], stored(7, 1)),
            (&b"\0\0\0\0\0\0\0\x07-\0\0\0\0\0\0\0\0"[..], stored(7, 1)),
            (&b"\xff\0\0\0\0\0\0\x07_\0\0\0\0\0\0\0\0"[..], stored(7, 1)),
            (key, stored(8, 1)),
            (key, stored(7, 0)),
            (key, Bytes::from_static(b"\xff")),
            (key, Bytes::new()),
        ] {
            assert!(change(key, value.clone()).is_err(), "{key:?} {value:?}");
        }
    }

    #[test]
    fn a_lease_has_the_time_that_it_had_left() {
        let record = LeaseRecord {
            id: -7,
            ttl: 60,
            remaining_ttl: 20,
        };
        let value = Bytes::from(record.encode_to_vec());
        let (ttl_s, remaining_s) = (60, 20);
        let expected = (-7, GrantedLease { ttl_s, remaining_s });
        assert_eq!(lease(&(-7_i64).to_be_bytes(), value.clone()), Ok(expected));
        assert!(lease(&7_i64.to_be_bytes(), value).is_err());
    }
}
