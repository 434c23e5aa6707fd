//! Pages: the results of range reads.

use bytes::Bytes;

use super::{cursor::Cursor, scan_turns::Slices};
use crate::{Bounds, KeyValue, MachineError, Page, Query, RangeEnd, env::rare};

/// Size of a key in a response beside its bytes: its numbers and lengths, at most.
const NUMBERS_BYTES: usize = 40;

/// The keys that are counted in a slice.
const COUNTED_KEYS: usize = 2_048;

/// Estimates the size of `kv` in a response, in bytes.
pub(crate) fn answer_bytes(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + NUMBERS_BYTES
}

/// Collects the page that `query` asks for, and counts its keys. If there are more, the cursor is behind the first
/// of them. Ends early if the slices are [overdrawn](Slices::is_overdrawn): the scan must then begin again in a turn.
pub(crate) async fn collect(
    cursor: &mut Cursor<'_>,
    query: &Query,
    bounds: &Bounds,
    slices: &mut Slices<'_>,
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
            kv.value = Bytes::new();
        }
        let kv_bytes = answer_bytes(&kv);
        bytes += kv_bytes;
        // A value larger than a page must be readable too, so the first key is always let in.
        if bytes > bounds.page_bytes_max && !page.kvs.is_empty() {
            page.more = true;
            break;
        }
        page.kvs.push(kv);
        page.count += 1;
        if query.keys.end != RangeEnd::Single && slices.ends_with(kv_bytes) {
            if slices.is_overdrawn() {
                break;
            }
            slices.next().await;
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
pub(crate) fn needs_count(query: &Query, page: &Page) -> bool {
    query.count_only || page.more && !query.skip_count
}

/// Returns the number of keys in the whole range, of which `page` was collected. Stops once the cursor has read
/// more than `reads_max` keys; the number is then too low.
pub(crate) async fn count(
    cursor: &mut Cursor<'_>,
    page: &Page,
    reads_max: u64,
    slices: &mut Slices<'_>,
) -> Result<u64, MachineError> {
    let keys_max = rare::bound("the counted keys of a turn", COUNTED_KEYS, 1) as u64;
    let (mut count, mut in_slice) = (page.count + u64::from(page.more), 0);
    while cursor.reads() <= reads_max
        && let keys @ 1.. = cursor.skip(keys_max).await?
    {
        count += keys;
        in_slice += keys;
        if in_slice >= keys_max {
            in_slice = 0;
            slices.next_holding(slices.all_bytes()).await;
        }
    }
    Ok(count)
}
