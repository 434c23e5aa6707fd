//! Append lists: keys that hold all elements ever appended to them, in order. A client appends by
//! compare-and-set of the last list that it read. So a list contains its whole past: every acknowledged element
//! is in it once, and of two reads of a list one is a prefix of the other.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::types::Revision;
use sisyphus_checker::history::{Call, Outcome};

use super::{GeneratedOp, Generator, OpContext};
use crate::{
    client::call::{outcome_of, request_of},
    oracle::{
        OracleResult, Violation,
        exchange::{ClientReply, ClientRequest, Freshness},
    },
};

/// The size in bytes from which on a list is only read.
const LIST_BYTES_MAX: usize = 1_000;

/// The separator between two elements.
const SEPARATOR: u8 = b' ';

/// The lists as one client knows them.
pub(in crate::client) struct AppendLists {
    count: u64,
    known: BTreeMap<Bytes, AppendList>,
}

/// One list.
#[derive(Default)]
struct AppendList {
    /// The latest read, with the store's revision at that time.
    latest: (Revision, Option<Bytes>),
    /// The elements whose append was acknowledged to this client.
    appended: Vec<Bytes>,
    /// Set after another client's append: the list must be read before the next attempt.
    is_outdated: bool,
}

impl AppendLists {
    /// This number of lists.
    pub fn new(count: u64) -> Self {
        AppendLists {
            count,
            known: BTreeMap::new(),
        }
    }
}

impl Generator for AppendLists {
    fn next(&mut self, context: &mut OpContext) -> GeneratedOp {
        let key = Bytes::from(format!("l{}", context.rng.below(self.count)));
        let known = self.known.get(&key);
        let latest = known.and_then(|list| list.latest.1.clone());
        let is_long = latest
            .as_ref()
            .is_some_and(|list| list.len() > LIST_BYTES_MAX);
        let is_outdated = known.is_none_or(|list| list.is_outdated);
        if is_long || is_outdated || context.rng.chance(0.2) {
            let call = Call::Get { key };
            let mut request = request_of(&call);
            if let ClientRequest::Read { freshness, .. } = &mut request {
                *freshness = context.freshness;
            }
            let call = (context.freshness == Freshness::Linearizable).then_some(call);
            return GeneratedOp { request, call };
        }
        let call = Call::CompareAndSet {
            key,
            new: longer(latest.as_ref(), &context.tag),
            expected: latest,
        };
        GeneratedOp {
            request: request_of(&call),
            call: Some(call),
        }
    }

    fn learn(&mut self, op: &GeneratedOp, reply: &ClientReply) -> OracleResult {
        match (&op.call, &op.request) {
            (Some(call @ Call::CompareAndSet { key, expected, new }), _) => {
                let list = self.known.entry(key.clone()).or_default();
                let Outcome::CompareAndSet {
                    succeeded,
                    revision,
                } = outcome_of(call, reply)
                else {
                    unreachable!("a reply has the kind of its call");
                };
                if !succeeded {
                    list.is_outdated = true;
                    return Ok(());
                }
                let from = expected.as_ref().map_or(0, Bytes::len);
                list.appended.push(new.slice(from..));
                list.check(revision.unwrap_or(0), Some(new.clone()))
            }
            (_, ClientRequest::Read { query, .. }) => {
                let ClientReply::Read { page, revision, .. } = reply else {
                    unreachable!("the reply to a read is a page");
                };
                let list = self.known.entry(query.keys.start.clone()).or_default();
                list.check(*revision, page.kvs.first().map(|kv| kv.value.clone()))
            }
            _ => Ok(()),
        }
    }
}

impl AppendList {
    /// Checks another read of the list, perhaps at an older revision.
    fn check(&mut self, revision: Revision, found: Option<Bytes>) -> OracleResult {
        let (known_at, known) = &self.latest;
        let (older, newer) = match revision >= *known_at {
            true => (known.as_ref(), found.as_ref()),
            false => (found.as_ref(), known.as_ref()),
        };
        let bytes = |list: Option<&Bytes>| list.cloned().unwrap_or_default();
        let (older, newer) = (bytes(older), bytes(newer));
        if !newer.starts_with(&older) {
            let (older, newer) = (older.escape_ascii(), newer.escape_ascii());
            let what =
                format!("a list was \"{older}\" and later \"{newer}\" (revision {revision})");
            return Err(Violation::new("XO", what));
        }
        if revision >= *known_at {
            self.latest = (revision, found);
            self.is_outdated = false;
            self.check_appended()?;
        }
        Ok(())
    }

    /// Checks that every acknowledged element is in the list exactly once.
    fn check_appended(&self) -> OracleResult {
        let list = self.latest.1.clone().unwrap_or_default();
        let elements = || list.split(|byte| *byte == SEPARATOR);
        for mine in &self.appended {
            let mine = mine.trim_ascii();
            let count = elements().filter(|element| *element == mine).count();
            if count != 1 {
                let (mine, list) = (mine.escape_ascii(), list.escape_ascii());
                let what =
                    format!("\"{mine}\" was appended once, but occurs {count} times in \"{list}\"");
                return Err(Violation::new("XO", what));
            }
        }
        Ok(())
    }
}

fn longer(list: Option<&Bytes>, element: &str) -> Bytes {
    let mut bytes = list.map(|list| list.to_vec()).unwrap_or_default();
    if !bytes.is_empty() {
        bytes.push(SEPARATOR);
    }
    bytes.extend_from_slice(element.as_bytes());
    bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(list: &mut AppendList, revision: Revision, found: &'static str) -> bool {
        list.check(revision, Some(Bytes::from(found))).is_ok()
    }

    #[test]
    fn a_list_that_loses_or_repeats_an_element_is_a_violation() {
        let mut list = AppendList::default();
        list.appended.push(Bytes::from(" 1.2"));
        assert!(look(&mut list, 5, "1.1 1.2"));
        assert!(look(&mut list, 4, "1.1"), "a read of the past");
        assert!(!look(&mut list, 4, "1.3"), "another past");
        assert!(!look(&mut list, 6, "1.1"), "shorter than before");
        assert!(look(&mut list, 7, "1.1 1.2 2.1"));
        assert!(!look(&mut list, 8, "1.1 1.2 2.1 1.2"), "twice");
    }
}
