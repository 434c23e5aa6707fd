//! The changes of one revision of a source, in the order in which it has made them.
//!
//! ```text
//! changes   revision varint | count varint | encoded bytes
//! encoded   shared varint | rest of the key bytes | flags u8 (1: put)
//!           | [create_revision varint | version varint | lease u64 | value bytes]        for each change
//! ```
//!
//! A key begins with so many `shared` bytes of the key before. The keys of a large deletion are ascending, so each takes few bytes.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    ChangeEvent, KeyValue,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::flags,
    types::Revision,
};

const IS_PUT: u8 = 1;

/// The encoded changes of a revision. A key may occur several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionChanges {
    /// The revision.
    pub revision: Revision,
    /// The number of changes.
    pub count: u64,
    encoded: Bytes,
}

/// A revision whose changes are arriving.
pub struct RevisionEncoder {
    /// The revision.
    pub revision: Revision,
    /// The leases of its keys.
    pub leases: BTreeSet<i64>,
    count: u64,
    out: Vec<u8>,
    last_key: Bytes,
}

impl RevisionEncoder {
    /// Begins a revision without changes.
    pub fn new(revision: Revision) -> Self {
        RevisionEncoder {
            revision,
            leases: BTreeSet::new(),
            count: 0,
            out: Vec::new(),
            last_key: Bytes::new(),
        }
    }

    /// Adds the next change of the revision.
    pub fn add(&mut self, ChangeEvent { key, kv, .. }: ChangeEvent) {
        let pairs = key.iter().zip(&self.last_key);
        let shared = pairs.take_while(|(own, last)| own == last).count();
        put_varint(&mut self.out, shared as u64);
        put_bytes(&mut self.out, &key[shared..]);
        self.out.push(u8::from(kv.is_some()) * IS_PUT);
        if let Some(kv) = kv {
            put_varint(&mut self.out, kv.create_revision);
            put_varint(&mut self.out, kv.version);
            self.out.extend_from_slice(&kv.lease.to_le_bytes());
            put_bytes(&mut self.out, &kv.value);
            self.leases.extend(Some(kv.lease).filter(|id| *id != 0));
        }
        self.last_key = key;
        self.count += 1;
    }

    /// Returns the size of the changes so far, in bytes.
    pub fn bytes(&self) -> usize {
        self.out.len()
    }

    /// Completes the revision.
    pub fn finish(self) -> RevisionChanges {
        RevisionChanges {
            revision: self.revision,
            count: self.count,
            encoded: self.out.into(),
        }
    }
}

impl RevisionChanges {
    /// Returns the size of the changes in bytes.
    pub fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Decodes the changes one by one. The values share the buffer.
    pub(super) fn events(&self) -> impl Iterator<Item = Result<ChangeEvent, DecodeError>> {
        let mut input = Decoder::new(self.encoded.clone());
        let mut key = Bytes::new();
        (0..self.count).map(move |_| {
            let event = event(&mut input, self.revision, &key)?;
            key = event.key.clone();
            Ok(event)
        })
    }

    /// Appends the changes to `out`.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.revision);
        put_varint(out, self.count);
        put_bytes(out, &self.encoded);
    }

    /// Decodes the frame of the changes. [`Self::events`] checks their content.
    pub(super) fn decode(input: &mut Decoder) -> Result<RevisionChanges, DecodeError> {
        let changes = RevisionChanges {
            revision: input.varint("a revision")?,
            count: input.varint("a number of changes")?,
            encoded: input.bytes("the changes of a revision")?,
        };
        if !(1..=changes.encoded.len() as u64).contains(&changes.count) {
            return Err(input.error("a number of changes that their bytes cannot have"));
        }
        Ok(changes)
    }
}

/// Decodes the change that follows one of `last_key`.
fn event(
    input: &mut Decoder,
    revision: Revision,
    last_key: &[u8],
) -> Result<ChangeEvent, DecodeError> {
    let shared = usize::try_from(input.varint("the shared length of a key")?);
    let shared = shared.ok().and_then(|length| last_key.get(..length));
    let shared = shared.ok_or_else(|| input.error("more shared bytes than a key has"))?;
    let key = Bytes::from([shared, &input.bytes("a key")?].concat());
    let mut kv = None;
    if flags(input, IS_PUT)? == IS_PUT {
        kv = Some(KeyValue {
            key: key.clone(),
            create_revision: input.varint("a create revision")?,
            mod_revision: revision,
            version: input.varint("a version")?,
            lease: input.u64("a lease")? as i64,
            value: input.bytes("a value")?,
        });
    }
    Ok(ChangeEvent { revision, key, kv })
}
