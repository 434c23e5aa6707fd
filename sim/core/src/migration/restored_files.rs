//! The files that `etcdutl snapshot restore` writes, in their simplest form. No code of the server has a part in them.
//!
//! The formats are documented where the server reads them: `migration/bbolt`, `migration/records`, `migration/restored/log`.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::json;
use sisyphus::{codec::put_varint, rng::Rng};

use super::cluster::KnownChange;
use crate::draw::fingerprint;

/// The size of a page of the database, in bytes.
const PAGE_BYTES: usize = 4_096;

/// The size of the head of a page, and of an element of a leaf, in bytes.
const HEAD_BYTES: usize = 16;

/// The number of keys in a history.
const KEYS: u64 = 12;

/// etcd's id of the restored cluster.
const CLUSTER_ID: u64 = 0xe7cd;

/// A message in protobuf.
#[derive(Default)]
struct ProtoFields(Vec<u8>);

impl ProtoFields {
    fn number(mut self, tag: u64, number: u64) -> ProtoFields {
        put_varint(&mut self.0, tag << 3);
        put_varint(&mut self.0, number);
        self
    }

    fn bytes(mut self, tag: u64, bytes: &[u8]) -> ProtoFields {
        put_varint(&mut self.0, tag << 3 | 2);
        put_varint(&mut self.0, bytes.len() as u64);
        self.0.extend(bytes);
        self
    }
}

/// Draws the history of an etcd. Returns its changes, and the file `member/snap/db`.
pub(super) fn database(rng: &mut Rng, revisions: u64) -> (Vec<KnownChange>, Bytes) {
    let (mut changes, mut records) = (Vec::new(), Vec::new());
    // The revision of its creation and the version of each key that exists.
    let mut keys: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    for revision in 2..2 + revisions {
        let first = rng.below(KEYS);
        for operation in 0..*rng.pick(&[1_u64, 1, 2, 3]) {
            let number = (first + operation) % KEYS;
            let key = Bytes::from(format!("restored/{number}"));
            let mut place = [&revision.to_be_bytes()[..], b"_", &operation.to_be_bytes()].concat();
            let record = ProtoFields::default().bytes(1, &key);
            if rng.chance(0.2) && keys.remove(&number).is_some() {
                place.push(b't');
                records.push((place, record.0));
                changes.push((revision, key, None));
                continue;
            }
            let value = Bytes::from(format!("{revision}. ").repeat(rng.below(30) as usize));
            let (created, version) = keys.entry(number).or_insert((revision, 0));
            *version += 1;
            let record = record
                .number(2, *created)
                .number(3, revision)
                .number(4, *version)
                .bytes(5, &value);
            records.push((place, record.0));
            changes.push((revision, key, Some(value)));
        }
    }
    // Two meta pages, the root, and the bucket `key`.
    let bucket = [3_u64, 0].map(u64::to_le_bytes).concat();
    let tree = [
        leaf(2, 1, &[(b"key".to_vec(), bucket)]),
        leaf(3, 0, &records),
    ]
    .concat();
    let pages = 2 + (tree.len() / PAGE_BYTES) as u64;
    (
        changes,
        [meta(0, pages), meta(1, pages), tree].concat().into(),
    )
}

/// Returns a meta page of a database with so many pages.
fn meta(id: u64, pages: u64) -> Vec<u8> {
    let head = [0xed0c_daed, 2, PAGE_BYTES as u32, 0]
        .map(u32::to_le_bytes)
        .concat();
    let summed = [
        head,
        [2, 0, u64::MAX, pages, id].map(u64::to_le_bytes).concat(),
    ]
    .concat();
    page(
        id,
        4,
        0,
        &[&summed[..], &fingerprint(&summed).to_le_bytes()].concat(),
    )
}

/// Returns a leaf whose elements have these flags.
fn leaf(id: u64, flags: usize, elements: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    let (mut index, mut data) = (Vec::new(), Vec::new());
    for (at, (key, value)) in elements.iter().enumerate() {
        let offset = (elements.len() - at) * HEAD_BYTES + data.len();
        index.extend(
            [flags, offset, key.len(), value.len()]
                .map(|number| (number as u32).to_le_bytes())
                .concat(),
        );
        data.extend(key.iter().chain(value));
    }
    page(id, 2, elements.len() as u16, &[index, data].concat())
}

/// Returns a page with those in which it continues.
fn page(id: u64, kind: u16, count: u16, body: &[u8]) -> Vec<u8> {
    let pages = (HEAD_BYTES + body.len()).div_ceil(PAGE_BYTES);
    let overflow = (pages as u32 - 1).to_le_bytes();
    let mut page = [
        &id.to_le_bytes()[..],
        &kind.to_le_bytes(),
        &count.to_le_bytes(),
        &overflow,
        body,
    ]
    .concat();
    page.resize(pages * PAGE_BYTES, 0);
    page
}

/// Returns the log of the member `own`, in a cluster of these names and peer addresses. A restore leaves the term 1; an etcd
/// that has campaigned has a later one.
pub(super) fn log(members: &BTreeMap<String, String>, own: &str, term: u64) -> Bytes {
    let (new, id) = (ProtoFields::default, |name: &str| {
        fingerprint(name.as_bytes())
    });
    let mut records = vec![(1, new().number(1, id(own)).number(2, CLUSTER_ID))];
    for (index, (name, peer)) in (1..).zip(members) {
        let member =
            json!({ "id": id(name), "name": name, "peerURLs": [format!("http://{peer}")] });
        let change = new().bytes(4, member.to_string().as_bytes());
        records.push((
            2,
            new()
                .number(1, 1)
                .number(2, 1)
                .number(3, index)
                .bytes(4, &change.0),
        ));
    }
    records.extend([
        (3, new().number(1, term)),
        (5, new().number(1, members.len() as u64)),
    ]);
    let (mut file, mut checksum) = (Vec::new(), 0);
    for (kind, ProtoFields(data)) in records {
        checksum = crc32c::crc32c_append(checksum, &data);
        let ProtoFields(record) = new()
            .number(1, kind)
            .number(2, checksum.into())
            .bytes(3, &data);
        let padding = record.len().next_multiple_of(8) - record.len();
        let mark = if padding == 0 {
            0
        } else {
            0x80 | padding as u64
        };
        file.extend((mark << 56 | record.len() as u64).to_le_bytes());
        file.extend(record.into_iter().chain([0; 8].into_iter().take(padding)));
    }
    file.into()
}
