//! SNAP, snapshot reads: every read shows a single point of history, with all writes up to the revision in the
//! reply and no later ones (thesis §6.4).
//!
//! Every reply to a read is compared with the [`ReferenceStore`] at its revision, key by key, metadata included.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;
use sisyphus::{
    machine::{KeyValue, Page, Query},
    types::{NodeId, Revision},
};

use sisyphus_sim_core::{
    oracle::{OracleResult, Violation, exchange::Arrangement},
    trace::{describe_difference, describe_keys, describe_kv},
};

use super::reference::{ReferenceStore, end_early};

/// Checks the reply of `node` to `query`: `page`, read at `revision`.
pub(super) fn check_page(
    reference: &ReferenceStore,
    node: NodeId,
    query: &Query,
    revision: Revision,
    page: &Page,
) -> OracleResult {
    check_arranged(
        reference,
        node,
        (query, &Arrangement::default()),
        revision,
        page,
    )
}

/// Checks a reply with selected and sorted keys.
pub(super) fn check_arranged(
    reference: &ReferenceStore,
    node: NodeId,
    (query, arrangement): (&Query, &Arrangement),
    revision: Revision,
    page: &Page,
) -> OracleResult {
    let at = match query.revision {
        0 => revision,
        asked => asked,
    };
    if at > reference.latest() {
        let what = format!(
            "{node} returns revision {at}, but the newest revision is {}",
            reference.latest()
        );
        return Err(Violation::new("SNAP", what));
    }
    let mut expected = arranged(reference, query, arrangement, at);
    if *arrangement == Arrangement::default() {
        end_early(&mut expected, query, page.kvs.len());
    }
    if expected == *page {
        return Ok(());
    }
    let what = format!(
        "{node} returns for {} at revision {at}: {}",
        describe_keys(&query.keys),
        difference(&expected, page)
    );
    Err(Violation::new("SNAP", what))
}

/// Returns the expected page. The limit applies to the selected keys, their number to all.
fn arranged(
    reference: &ReferenceStore,
    query: &Query,
    arrangement: &Arrangement,
    at: Revision,
) -> Page {
    if *arrangement == Arrangement::default() {
        return reference.page(query, at);
    }
    let whole = Query {
        limit: 0,
        ..query.clone()
    };
    let mut page = reference.page(&whole, at);
    page.kvs
        .retain(|kv| kv.mod_revision >= arrangement.changed_since);
    if arrangement.latest_first {
        page.kvs.sort_by_key(|kv| Reverse(kv.mod_revision));
    }
    let limit = query.limit as usize;
    if limit > 0 && page.kvs.len() > limit {
        page.kvs.truncate(limit);
        page.more = true;
    }
    page
}

/// Returns the first difference as text.
fn difference(expected: &Page, page: &Page) -> String {
    let (right, found) = (by_key(expected), by_key(page));
    let mut keys: Vec<&Bytes> = right.keys().chain(found.keys()).copied().collect();
    keys.sort();
    let differs = |key: &&&Bytes| right.get(**key) != found.get(**key);
    match keys.iter().find(differs) {
        Some(key) => {
            let [found, right] = [&found, &right].map(|kvs| kvs.get(*key).copied());
            let detail = found
                .zip(right)
                .map(|(found, right)| format!("\n{}", describe_difference(found, right)));
            format!(
                "{}, expected {}{}",
                told(found),
                told(right),
                detail.unwrap_or_default()
            )
        }
        None if expected.kvs != page.kvs => "the right keys in the wrong order".to_owned(),
        None => format!(
            "{} keys, more: {}, expected {} keys, more: {}",
            page.count, page.more, expected.count, expected.more
        ),
    }
}

fn by_key(page: &Page) -> BTreeMap<&Bytes, &KeyValue> {
    page.kvs.iter().map(|kv| (&kv.key, kv)).collect()
}

fn told(kv: Option<&KeyValue>) -> String {
    kv.map_or("no such key".to_owned(), describe_kv)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::reference::tests::{all, put, truth};

    #[test]
    fn a_page_that_mixes_two_revisions_is_a_violation() {
        let truth = truth(&[
            (None, put("a", "1")),
            (None, put("b", "2")),
            (None, put("a", "3")),
        ]);
        let check = |revision, page: &Page| check_page(&truth, NodeId(1), &all(), revision, page);
        let (old, new) = (truth.page(&all(), 3), truth.page(&all(), 4));
        assert_eq!(check(3, &old), Ok(()));
        assert_eq!(check(4, &new), Ok(()));
        let mut mixed = old.clone();
        mixed.kvs[0] = new.kvs[0].clone();
        for revision in [3, 4] {
            mixed.count = 1;
            assert!(check(revision, &mixed).is_err());
        }
        assert!(check(4, &old).is_err(), "a value of the past");
        assert!(check(5, &new).is_err(), "a revision that nobody made");
    }

    #[test]
    fn a_limit_applies_to_the_selected_keys_in_their_order() {
        let truth = truth(&[
            (None, put("a", "1")),
            (None, put("b", "2")),
            (None, put("c", "3")),
            (None, put("a", "4")),
        ]);
        let (query, latest) = (
            Query { limit: 2, ..all() },
            Arrangement {
                changed_since: 3,
                latest_first: true,
            },
        );
        let check = |kvs: &[KeyValue]| {
            let page = Page {
                kvs: kvs.to_vec(),
                more: true,
                count: 3,
            };
            check_arranged(&truth, NodeId(1), (&query, &latest), 5, &page).is_ok()
        };
        let kvs = truth.page(&all(), 5).kvs;
        assert!(check(&[kvs[0].clone(), kvs[2].clone()]));
        assert!(!check(&[kvs[2].clone(), kvs[0].clone()]), "another order");
        assert!(!check(&[kvs[0].clone(), kvs[1].clone()]), "an older change");
    }

    #[test]
    fn a_read_of_a_past_revision_must_show_it() {
        let truth = truth(&[(None, put("a", "1")), (None, put("a", "2"))]);
        let query = Query {
            revision: 2,
            ..all()
        };
        let (past, now) = (truth.page(&all(), 2), truth.page(&all(), 3));
        assert_eq!(check_page(&truth, NodeId(1), &query, 3, &past), Ok(()));
        assert!(check_page(&truth, NodeId(1), &query, 3, &now).is_err());
    }
}
