//! The layout of keys and their versions in the storage engine.
//!
//! The first byte of a stored key is its keyspace. The engine's sequence number is always the revision
//! that wrote the version.
//!
//! ```text
//! keyspace             key                                     value
//! 'k' users' keys      key                                     format u8 = 2 | create_revision varint
//!                                                              | version varint | lease varint
//!                                                              | operation varint | value
//! 'z' revision index   revision u64 BE | operation u32 BE      key
//! 'a' keys of leases    lease u64 BE | key                      empty
//! ```
//!
//! A deletion is a tombstone of the engine at its revision. The *operation* is the place of a change
//! among those of its revision, from 0 (etcd's sub-revision). The revision index lists the changes in
//! the order in which they happened, so that a watch that resumes reads the events that it missed and
//! nothing else; it looks up their values under the users' keys. The engine removes its entries by itself
//! once later revisions are compacted (`Options::expiring_prefix`);
//! that costs least if theirs is the last keyspace.
//!
//! The keys of a lease change with the keys themselves: one more version each time that a key is attached, detached or
//! deleted, at the same revision. So they are right in every snapshot.

use std::ops::Range;

use bytes::Bytes;

use super::keyspace::Keyspace;
use crate::{
    KeyRange, KeyValue, MachineError, RangeEnd,
    codec::{DecodeError, Decoder, VARINT_BYTES_MAX, put_varint},
    lsm::{VALUE_HEAD_BYTES, ValuePart, VersionedValue},
    types::{Revision, key_after},
};

/// The keyspace of the users' keys.
const USER: u8 = b'k';
/// The keyspace of the revision index.
pub(crate) const REVISION_INDEX: u8 = b'z';
/// The keyspace of the keys that are attached to leases.
const ATTACHED: u8 = b'a';
/// The format of values.
const RECORD_FORMAT: u8 = 2;
/// The size from which on a value takes nearly all of its block, in bytes.
const DETACHED_BYTES: usize = 32 << 10;

// The head of a stored value has all but the user's value: the format, three numbers of 64 bits, and one of 32.
const _: () = assert!(1 + 3 * VARINT_BYTES_MAX + 5 <= VALUE_HEAD_BYTES);

/// Encodes the key under which the revision index holds one change.
pub(crate) fn index_key(revision: Revision, operation: u32) -> [u8; 13] {
    let mut stored = [REVISION_INDEX; 13];
    stored[1..9].copy_from_slice(&revision.to_be_bytes());
    stored[9..].copy_from_slice(&operation.to_be_bytes());
    stored
}

/// Decodes a key of the revision index into revision and operation.
pub(crate) fn index_place(stored: &Bytes) -> Result<(Revision, u32), DecodeError> {
    let wrong = |what| DecodeError { what, offset: 0 };
    match **stored {
        [REVISION_INDEX, ref rest @ ..] if rest.len() == 12 => {
            let (revision, operation) = rest.split_at(8);
            Ok((
                u64::from_be_bytes(revision.try_into().expect("eight bytes")),
                u32::from_be_bytes(operation.try_into().expect("four bytes")),
            ))
        }
        _ => Err(wrong("not a key of the revision index")),
    }
}

/// Encodes the key under which a key is attached to a lease.
pub(crate) fn attached_key(lease: i64, key: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(9 + key.len());
    stored.push(ATTACHED);
    stored.extend_from_slice(&lease.to_be_bytes());
    stored.extend_from_slice(key);
    stored
}

/// Decodes such a key into the lease and the user's key.
pub(crate) fn attachment(stored: &Bytes) -> Option<(i64, Bytes)> {
    let lease = stored.strip_prefix(&[ATTACHED])?.first_chunk()?;
    Some((i64::from_be_bytes(*lease), stored.slice(9..)))
}

/// Returns the first key of a lease's part of its keyspace, and the first one behind that.
pub(crate) fn attached_range(lease: i64) -> (Vec<u8>, Vec<u8>) {
    let end = match (lease as u64).checked_add(1) {
        Some(next) => attached_key(next as i64, &[]),
        None => vec![ATTACHED + 1],
    };
    (attached_key(lease, &[]), end)
}

/// Returns the versions that move a key from one lease to another; 0 stands for none.
pub(crate) fn attachments(
    key: &[u8],
    [from, to]: [i64; 2],
) -> impl Iterator<Item = (Vec<u8>, Option<&'static [u8]>)> {
    let changes = [(from, None), (to, Some(&[][..]))].into_iter();
    let changes = changes.filter(move |(lease, _)| from != to && *lease != 0);
    changes.map(|(lease, value)| (attached_key(lease, key), value))
}

/// Returns the lease in a stored value; 0 if the key does not exist.
pub(crate) fn lease_of(value: Option<&Bytes>) -> Result<i64, DecodeError> {
    value.map_or(Ok(0), |value| Ok(record(value.clone())?.lease))
}

/// Returns true if a stored value is the first of its key, which did not exist before.
pub(crate) fn is_first(value: Option<&Bytes>) -> Result<bool, DecodeError> {
    value.map_or(Ok(false), |value| Ok(record(value.clone())?.version == 1))
}

/// Splits the stored value of a user's key into its numbers and the user's value; `None` for any other.
pub(super) fn split_record<'a>(stored: &[u8], value: &'a Bytes) -> Option<(&'a [u8], Bytes)> {
    stored.strip_prefix(&[USER])?;
    let own = record(value.clone()).ok()?.value;
    Some((&value[..value.len() - own.len()], own))
}

/// Returns true for an entry of the revision index that compaction made useless.
pub(crate) fn is_expired(stored: &[u8], seq: Revision, compacted: Revision) -> bool {
    stored.first() == Some(&REVISION_INDEX) && seq < compacted
}

/// Checks a version that another replica sent: its keyspace is known, and its value belongs there.
pub(crate) fn check(
    stored: &Bytes,
    seq: Revision,
    value: Option<&Bytes>,
) -> Result<(), DecodeError> {
    let wrong = |what| DecodeError { what, offset: 0 };
    match (stored.first(), value) {
        (Some(&REVISION_INDEX), Some(_)) if index_place(stored)?.0 == seq => Ok(()),
        (Some(&REVISION_INDEX), _) => {
            Err(wrong("an entry of the revision index at another revision"))
        }
        (Some(&ATTACHED), value) if stored.len() > 9 && value.is_none_or(Bytes::is_empty) => Ok(()),
        (Some(&ATTACHED), _) => Err(wrong("an invalid attachment to a lease")),
        _ => {
            user_key(stored)?;
            value.map_or(Ok(()), |value| record(value.clone()).map(drop))
        }
    }
}

/// Encodes a user's key for the engine.
pub(crate) fn stored_key(key: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(1 + key.len());
    stored.push(USER);
    stored.extend_from_slice(key);
    stored
}

/// Decodes a user's key from the engine. Errors: the key is of another keyspace.
pub(crate) fn user_key(stored: &Bytes) -> Result<Bytes, DecodeError> {
    match stored.first() {
        Some(&USER) => Ok(stored.slice(1..)),
        _ => Err(DecodeError {
            what: "a key of an unknown keyspace",
            offset: 0,
        }),
    }
}

/// Returns the user's key that a version of any keyspace is about.
pub(crate) fn concerned_key<'a>(stored: &'a [u8], value: Option<&'a [u8]>) -> &'a [u8] {
    match stored.first() {
        Some(&REVISION_INDEX) => value,
        Some(&ATTACHED) => stored.get(9..),
        _ => stored.get(1..),
    }
    .unwrap_or_default()
}

/// Encodes a range of users' keys for the engine; `None` if the range is empty.
pub(crate) fn stored_range(keys: &KeyRange) -> Option<Range<Vec<u8>>> {
    let end = match &keys.end {
        RangeEnd::Single => key_after(&stored_key(&keys.start)),
        RangeEnd::Before(end) if *end <= keys.start => return None,
        RangeEnd::Before(end) => stored_key(end),
        RangeEnd::Unbounded => vec![USER + 1],
    };
    Some(stored_key(&keys.start)..end)
}

/// Encodes the engine's value for `kv`, which is change number `operation` of its revision, up to the user's value.
pub(super) fn record_head(kv: &KeyValue, operation: u32) -> Vec<u8> {
    let mut out = Vec::with_capacity(VALUE_HEAD_BYTES);
    out.push(RECORD_FORMAT);
    put_varint(&mut out, kv.create_revision);
    put_varint(&mut out, kv.version);
    put_varint(&mut out, kv.lease as u64);
    put_varint(&mut out, operation.into());
    out
}

/// Decodes what the engine found for the user's `key`. The value shares its buffer.
pub(crate) fn decode_record(key: Bytes, found: VersionedValue) -> Result<KeyValue, MachineError> {
    let mod_revision = found.seq;
    match record(found.value) {
        Ok(record) => Ok(KeyValue {
            key,
            create_revision: record.create_revision,
            mod_revision,
            version: record.version,
            lease: record.lease,
            value: record.value,
        }),
        Err(error) => Err(MachineError::record(&key, mod_revision, error)),
    }
}

/// Does the same for this part of a stored value. With its head alone the user's value is empty.
pub(crate) fn decode_part(
    key: Bytes,
    found: VersionedValue,
    part: ValuePart,
) -> Result<KeyValue, MachineError> {
    let mut kv = decode_record(key, found)?;
    if part == ValuePart::Head {
        kv.value = Bytes::new();
    }
    Ok(kv)
}

/// Returns the version that a put at `revision` creates after `previous`.
pub(super) fn next_version(
    key: &Bytes,
    previous: Option<&KeyValue>,
    revision: Revision,
    lease: i64,
    value: Bytes,
) -> KeyValue {
    KeyValue {
        key: key.clone(),
        create_revision: previous.map_or(revision, |kv| kv.create_revision),
        mod_revision: revision,
        version: previous.map_or(1, |kv| kv.version + 1),
        lease,
        value,
    }
}

/// Copies a value from the engine if it may share a much larger block, which it would keep in memory.
pub(crate) fn detach(mut kv: KeyValue) -> KeyValue {
    if kv.value.len() < DETACHED_BYTES {
        kv.value = Bytes::copy_from_slice(&kv.value);
    }
    kv
}

/// Reads a user's key as it is at a revision.
pub(crate) async fn read(
    db: Keyspace<'_>,
    key: &Bytes,
    at: Revision,
    part: ValuePart,
) -> Result<Option<KeyValue>, MachineError> {
    let found = db.get(key, at, part).await?;
    let kv = found.map(|found| decode_part(key.clone(), found, part));
    kv.transpose()
}

/// Returns the part of stored values that a reader needs.
pub(crate) fn part(needs_values: bool) -> ValuePart {
    match needs_values {
        true => ValuePart::Whole,
        false => ValuePart::Head,
    }
}

/// A decoded value of the engine.
pub(crate) struct StoredRecord {
    create_revision: Revision,
    version: u64,
    lease: i64,
    /// The place of the put in its revision.
    pub operation: u32,
    value: Bytes,
}

/// Decodes a stored value; the user's value shares its buffer.
pub(crate) fn record(stored: Bytes) -> Result<StoredRecord, DecodeError> {
    let mut input = Decoder::new(stored);
    if input.u8("the format of a record")? != RECORD_FORMAT {
        return Err(input.error("a record of an unknown format"));
    }
    let create_revision = input.varint("a create revision")?;
    let version = input.varint("a version")?;
    let lease = input.varint("a lease")? as i64;
    let Ok(operation) = u32::try_from(input.varint("an operation")?) else {
        return Err(input.error("more operations than a revision can have"));
    };
    Ok(StoredRecord {
        create_revision,
        version,
        lease,
        operation,
        value: input.take(input.remaining(), "a value")?,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn kv(value: &[u8]) -> KeyValue {
        KeyValue {
            key: Bytes::from_static(b"key"),
            create_revision: 300,
            mod_revision: 301,
            version: 2,
            lease: 7,
            value: Bytes::copy_from_slice(value),
        }
    }

    fn encode_record(kv: &KeyValue, operation: u32) -> Vec<u8> {
        [&record_head(kv, operation), &kv.value[..]].concat()
    }

    #[test]
    fn the_format_is_frozen() {
        assert_eq!(stored_key(b"key"), b"kkey");
        assert_eq!(
            encode_record(&kv(b"value"), 3),
            b"\x02\xac\x02\x02\x07\x03value"
        );
        let index = index_key(0x0102, 3);
        assert_eq!(&index[..], b"z\0\0\0\0\0\0\x01\x02\0\0\0\x03");
        assert_eq!(
            index_place(&Bytes::copy_from_slice(&index)),
            Ok((0x0102, 3))
        );
    }

    #[test]
    fn a_range_without_keys_has_no_place() {
        let range = |start: &'static [u8], end: &'static [u8]| KeyRange {
            start: Bytes::from_static(start),
            end: RangeEnd::Before(Bytes::from_static(end)),
        };
        assert_eq!(stored_range(&range(b"b", b"a")), None);
        assert_eq!(stored_range(&range(b"a", b"a")), None);
        assert!(stored_range(&range(b"a", b"b")).is_some());
    }

    proptest! {
        #[test]
        fn a_record_is_read_back(value: Vec<u8>) {
            let kv = kv(&value);
            let found = VersionedValue { seq: kv.mod_revision, value: encode_record(&kv, 0).into() };
            prop_assert_eq!(decode_record(kv.key.clone(), found).unwrap(), kv);
        }

        #[test]
        fn any_bytes_are_a_record_or_refused(bytes: Vec<u8>) {
            let _ = record(bytes.into());
        }
    }
}
