//! Pages: the results of range reads.

use super::{Bounds, KeyValue, MachineError, Page, Query, cursor::Cursor};
use crate::env::{rare, task};

/// Size of a key in a response beside its bytes: its numbers and lengths, at most.
const NUMBERS_BYTES: usize = 40;

/// Keys after which a long scan yields. Without it, a range that lies in memory would never await and
/// would block its thread.
const KEYS_PER_TURN: usize = 256;

/// Returns true if a scan that has read so many keys should yield.
pub(super) fn ends_turn(keys: u64) -> bool {
    keys.is_multiple_of(rare::bound("the keys of a turn", KEYS_PER_TURN, 1) as u64)
}

/// Estimates the size of `kv` in a response, in bytes.
pub(super) fn answer_bytes(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + NUMBERS_BYTES
}

/// Collects the page that `query` asks for, and counts its keys. If there are more, the cursor is behind the first
/// of them.
pub(super) async fn collect(
    cursor: &mut Cursor<'_>,
    query: &Query,
    bounds: &Bounds,
) -> Result<Page, MachineError> {
    let keys_max = match query.limit {
        0 => bounds.page_keys_max,
        limit => limit.min(bounds.page_keys_max),
    };
    let mut page = Page::default();
    let mut bytes = 0;
    while !query.count_only
        && let Some(hit) = cursor.next().await?
    {
        if page.count == keys_max {
            page.more = true;
            break;
        }
        let mut kv = hit.decode()?;
        if query.keys_only {
            kv.value.clear();
        }
        bytes += answer_bytes(&kv);
        // A value larger than a page must be readable too, so the first key is always let in.
        if bytes > bounds.page_bytes_max && !page.kvs.is_empty() {
            page.more = true;
            break;
        }
        page.kvs.push(kv);
        page.count += 1;
        if ends_turn(page.count) {
            task::yield_now().await;
        }
    }
    Ok(page)
}

impl Page {
    /// Returns true if the page ends before the limit of its query, because of its size.
    pub fn is_cut_short(&self, query: &Query) -> bool {
        self.more && (query.limit == 0 || (self.kvs.len() as u64) < query.limit)
    }
}

/// Returns true if the answer to `query` needs the number of keys behind this page.
pub(super) fn needs_count(query: &Query, page: &Page) -> bool {
    query.count_only || page.more && !query.skip_count
}

/// Returns the number of keys in the whole range, of which `page` was collected. Stops once the cursor has read
/// more than `reads_max` keys; the number is then too low.
pub(super) async fn count(
    cursor: &mut Cursor<'_>,
    page: &Page,
    reads_max: u64,
) -> Result<u64, MachineError> {
    let mut count = page.count + u64::from(page.more);
    while cursor.reads() <= reads_max && cursor.next().await?.is_some() {
        count += 1;
        if ends_turn(count) {
            task::yield_now().await;
        }
    }
    Ok(count)
}
