//! SCAN.
//!
//! Clients take a cursor for a number, so it cannot contain its key. It has the revision at which the scan began, and the number of keys
//! that were passed at that revision. So any node finds the place, and continues there. Each remembers the keys of the places that it has
//! found, and passes only those that other nodes have returned since.
//!
//! ```text
//! cursor   passed keys | (revision + digest of the ranges) mod 2^29
//! ```
//!
//! It stays below 2^53, which JavaScript can represent, for 16 million keys. If its revision is compacted, or its pattern has changed,
//! the scan continues at the last place that the node remembers, or begins again. It may then repeat keys, as Redis may, and misses none.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ring::digest::{SHA256, digest};

use super::{
    FoundNames, Listing, ListingResult, PAGE_KEYS,
    pages::{self, KeyPages},
};
use crate::{
    commands::{integer, keyword},
    env::rare,
    frame::{RespFrame, error, syntax_error},
    gateway::{Consistency, GatewayError, GatewayResult},
    glob,
    machine::{KeyRange, KeyValue, Refusal},
    types::Revision,
};

/// The bits of a cursor that tell its revision, which must be among that many latest ones.
const REVISION_BITS: u32 = 29;
const REVISION_MASK: u64 = (1 << REVISION_BITS) - 1;

/// The most keys that are passed at a time.
const SKIPPED_KEYS: u64 = 10_000;

/// The memory of all places of a node, and that of one beside its key, in bytes.
const POSITION_BYTES_MAX: usize = 8 << 20;
const ENTRY_BYTES: usize = 128;

/// A place in a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScanCursor {
    /// The digest of the database and of the pattern's prefix.
    subject: u64,
    revision: Revision,
    /// The number of keys before the place, at that revision.
    passed: u64,
}

/// The keys at which the last scans continue.
#[derive(Default)]
pub(crate) struct ScanPositions {
    keys: BTreeMap<ScanCursor, Bytes>,
    /// The cursors in the order of their arrival.
    order: VecDeque<ScanCursor>,
    bytes: usize,
}

impl ScanCursor {
    fn encode(self) -> u64 {
        self.passed << REVISION_BITS | self.revision.wrapping_add(self.subject) & REVISION_MASK
    }

    /// Decodes a client's number when the store is at a revision. `None` if no scan of the subject has returned it.
    fn decode(number: u64, subject: u64, present: Revision) -> Option<ScanCursor> {
        let age = present.wrapping_add(subject).wrapping_sub(number) & REVISION_MASK;
        Some(ScanCursor {
            subject,
            revision: present.checked_sub(age).filter(|revision| *revision > 0)?,
            passed: number >> REVISION_BITS,
        })
    }
}

impl ScanPositions {
    fn add(&mut self, cursor: ScanCursor, key: &Bytes) {
        if self.keys.contains_key(&cursor) {
            return;
        }
        self.bytes += ENTRY_BYTES + key.len();
        self.keys.insert(cursor, key.clone());
        self.order.push_back(cursor);
        while self.bytes > rare::bound("the memory of cursors", POSITION_BYTES_MAX, 1 << 10)
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= ENTRY_BYTES + self.keys.remove(&oldest).map_or(0, |key| key.len());
        }
    }

    /// Returns the last known place of a scan up to a cursor: its number of passed keys, and its key.
    fn nearest(&self, cursor: ScanCursor) -> (u64, Bytes) {
        let start = ScanCursor {
            passed: 0,
            ..cursor
        };
        let known = self.keys.range(start..=cursor).next_back();
        known.map_or((0, Bytes::new()), |(it, key)| (it.passed, key.clone()))
    }
}

impl Listing<'_> {
    pub(super) async fn scan(&mut self, words: &[Bytes]) -> ListingResult {
        let number = str::from_utf8(&words[1]).ok();
        let number = number.and_then(|it| it.parse::<u64>().ok());
        let number = number.ok_or_else(|| error("invalid cursor"))?;
        let mut pattern = &b"*"[..];
        let mut count = 10;
        let mut wants_strings = true;
        for option in words[2..].chunks(2) {
            match (keyword(&option[0]).as_str(), option.get(1)) {
                ("match", Some(text)) => pattern = text,
                ("count", Some(number)) if integer(number)? > 0 => count = integer(number)? as u64,
                ("type", Some(name)) => wants_strings = keyword(name) == "string",
                _ => return Err(syntax_error().into()),
            }
        }
        let ranges = self.ranges_of(pattern)?;
        let server = self.server;
        let context = self.context;
        let present = (server.gateway).read_keys(&[], Consistency::Linearizable, context);
        let present = present.await?.revision;
        let subject = self.subject_of(pattern);
        let start = ScanCursor {
            subject,
            revision: present,
            passed: 0,
        };
        let given = ScanCursor::decode(number, subject, present).filter(|_| number != 0);
        let mut cursor = given.unwrap_or(start);
        let (pages, page) = loop {
            match self.page_at(&ranges, cursor, count.min(PAGE_KEYS)).await {
                Err(GatewayError::Refused(Refusal::BadRevision { latest, .. })) => {
                    cursor = self.rebase(&ranges, cursor, latest).await?;
                }
                read => break read?,
            }
        };
        cursor.passed += page.len() as u64;
        let mut found = FoundNames::default();
        let mut next = 0;
        if wants_strings {
            let is_old = cursor.revision < present;
            self.add_matches(&mut found, page, pattern, is_old).await?;
            if let Some(key) = pages.position() {
                server.positions.lock().add(cursor, key);
                next = cursor.encode();
            }
        }
        Ok(RespFrame::Array(vec![
            RespFrame::text(next.to_string()),
            RespFrame::Array(found.names),
        ]))
    }

    fn subject_of(&self, pattern: &[u8]) -> u64 {
        let beginning = glob::literal_prefix(pattern).into();
        let digest = digest(&SHA256, &self.database.stored(&beginning));
        u64::from_le_bytes(*digest.as_ref().first_chunk().expect("32 bytes"))
    }

    /// Reads the page at a cursor. Also returns the keys behind it.
    async fn page_at(
        &self,
        ranges: &[KeyRange],
        cursor: ScanCursor,
        keys_max: u64,
    ) -> GatewayResult<(KeyPages, Vec<KeyValue>)> {
        let gateway = &self.server.gateway;
        let positions = &self.server.positions;
        let mut pages = KeyPages::new(ranges.to_vec(), cursor.revision);
        let (mut passed, key) = positions.lock().nearest(cursor);
        pages.skip_to(&key);
        while passed < cursor.passed && pages.position().is_some() {
            let lacking = SKIPPED_KEYS.min(cursor.passed - passed);
            passed += pages.next(gateway, lacking, self.context).await?.len() as u64;
            // If the deadline ends this command, its repetition continues here.
            if let Some(key) = pages.position() {
                positions.lock().add(ScanCursor { passed, ..cursor }, key);
            }
        }
        let page = pages.next(gateway, keys_max, self.context).await?;
        Ok((pages, page))
    }

    /// Returns a cursor at another revision for the last known place up to one whose revision is compacted.
    async fn rebase(
        &self,
        ranges: &[KeyRange],
        cursor: ScanCursor,
        revision: Revision,
    ) -> GatewayResult<ScanCursor> {
        let (_, key) = self.server.positions.lock().nearest(cursor);
        let before = KeyPages::new(ranges.to_vec(), revision).skip_to(&key);
        let cursor = ScanCursor {
            revision,
            passed: pages::count(&self.server.gateway, before, revision, self.context).await?,
            ..cursor
        };
        self.server.positions.lock().add(cursor, &key);
        Ok(cursor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_decoded_at_later_revisions_and_fits_into_a_double() {
        for (subject, revision) in [(0, 1), (u64::MAX, 7), (12_345, (1 << 40) - 1)] {
            let cursor = ScanCursor {
                subject,
                revision,
                passed: (1 << 24) - 1,
            };
            assert!(cursor.encode() < 1 << 53);
            for age in [0, 1, REVISION_MASK] {
                let decoded = ScanCursor::decode(cursor.encode(), subject, revision + age);
                assert_eq!(decoded, Some(cursor));
            }
        }
    }
}
