//! Encodings that the samples do not contain, and bytes that pass a checksum but mean nothing.

use bytes::Bytes;
use proptest::prelude::*;

use crate::{
    format1::{command, metadata, table},
    machine::{KeyValue, OpResult, Page, Refusal, members_of_command},
    types::{NodeId, RequestId},
};

/// A list of members: 9 was the highest id, and only node 1 is left.
const MEMBERS: &[u8] = b"\x01\x09\x01\x01\x01n\x03h:1\x03h:2\x03h:3\x01\x07\0\0\0\0\0\0\0";

/// A put of `k` in request 2 of client 7, proposed at 5 ms.
const PUT: &[u8] = b"\x01\x01\x07\0\0\0\0\0\0\0\x02\x05\0\x01\x01\0\x01k\x01v\0";

/// Metadata with two sessions: client 7 has a reply with a result of each kind, and client 8 a refusal.
fn two_sessions() -> Vec<u8> {
    let kv = b"\x01k\x02\x03\x02\x01v";
    let reply = [
        b"\x01\0\x01\x03\x03",
        &b"\x01\x01"[..],
        kv,
        b"\x02\x01\x01",
        kv,
        b"\x03\x01\x09\x01",
        kv,
    ]
    .concat();
    let position_and_hash = [1, 1, 5, 3, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    let parts: [&[u8]; 8] = [
        &position_and_hash,
        &[0, 0, 0, MEMBERS.len() as u8],
        MEMBERS,
        &[2],
        &[7, 0, 0, 0, 0, 0, 0, 0, 2, 4, reply.len() as u8],
        &reply,
        &[8, 0, 0, 0, 0, 0, 0, 0, 1, 5],
        b"\x04\x01\x05\x01k",
    ];
    parts.concat()
}

#[test]
fn the_conversion_of_entries_is_frozen() {
    let converted = |data: &[u8]| {
        command::convert(Bytes::copy_from_slice(data))
            .unwrap()
            .data()
            .to_vec()
    };
    assert_eq!(converted(b""), [11]);
    assert_eq!(
        converted(PUT),
        b"\x0b\x01\x01\x07\0\0\0\0\0\0\0\x02\0\0\x01\x01\0\x01k\x01v\0"
    );
    let list = converted(&[&[2], MEMBERS].concat());
    assert_eq!(
        list,
        b"\x0b\x02\0\x01\x09\x01\x01\x01n\x0ahttp://h:1\x0ahttp://h:2\x01\x07\0\0\0\0\0\0\0\x01"
    );
    let members = members_of_command(&list.into()).unwrap().unwrap();
    assert!(members.len() == 1 && members.was_removed(NodeId(9)));
}

#[test]
fn sessions_keep_their_replies_and_refusals() {
    let state = metadata::decode(two_sessions().into()).unwrap().unwrap();
    let kv = KeyValue {
        key: "k".into(),
        create_revision: 2,
        mod_revision: 3,
        version: 2,
        lease: 0,
        value: "v".into(),
    };
    let (previous, kvs) = (vec![kv.clone()], vec![kv.clone()]);
    let results = [
        OpResult::Put(Some(kv)),
        OpResult::Delete {
            deleted: 1,
            previous,
        },
        OpResult::Range(Page {
            kvs,
            more: true,
            count: 9,
        }),
    ];
    let [replied, refused] = &state.sessions[..] else {
        panic!("{state:?}");
    };
    assert_eq!(
        replied.request,
        RequestId {
            client: 7,
            sequence: 2
        }
    );
    assert_eq!(replied.outcome.as_ref().unwrap().results, results);
    assert_eq!(refused.outcome, Err(Refusal::DuplicateKey("k".into())));
}

proptest! {
    #[test]
    fn changed_bytes_are_decoded_or_refused_and_shortened_ones_are_refused(at: prop::sample::Index, byte: u8) {
        let block = b"\0\x01\x02\x02kv\x01\x01\x01\0l\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0";
        prop_assert_eq!(table::entries(block[..].into()).unwrap().len(), 2);
        let changed = |valid: &[u8]| {
            let mut changed = valid.to_vec();
            *at.get_mut(&mut changed) = byte;
            Bytes::from(changed)
        };
        let shortened = |valid: &[u8]| Bytes::copy_from_slice(&valid[..1 + at.index(valid.len() - 1)]);
        for valid in [PUT, &[&[2], MEMBERS].concat()] {
            drop(command::convert(changed(valid)));
            prop_assert!(command::convert(shortened(valid)).is_err());
        }
        drop(metadata::decode(changed(&two_sessions())));
        prop_assert!(metadata::decode(shortened(&two_sessions())).is_err());
        drop(table::entries(changed(block)));
    }
}
