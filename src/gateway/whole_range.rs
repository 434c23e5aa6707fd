//! Ranges that are larger than a page.
//!
//! The state machine answers in pages of limited size. A range is read page by page, all at the revision of the first
//! one. Clients receive the pages one by one, or joined in one response, as most of etcd's expect. Few ranges are joined at
//! a time; the others wait, so that the memory for them is bounded. A joined range of the present begins again if a compaction
//! overtakes its pages, because its client has named no revision that could be compacted.
//!
//! A range with a limit that is too large ends early, with `more`: kube-apiserver asks for 10,000 keys whatever their size, and
//! continues such a response. A sorted or filtered one has no such continuation, and is whole or refused.
//!
//! The ranges of a transaction cannot be read in pages. The state machine answers them whole, or refuses the transaction.

use std::{future::ready, sync::Arc, time::Duration};

use super::{
    Consistency, Gateway, ReadReply, RequestContext, SHARD, admission::wait_within, validate,
};
use crate::{
    GatewayError, GatewayResult,
    env::{
        rare,
        task::{OwnedSemaphorePermit, Semaphore, oneshot},
    },
    machine::{KeyValue, Op, Query, RangeEnd, Refusal, Selection, Selector, SortBy, Txn, since},
    types::key_after,
};

/// The size of the keys and values at which a range with a limit ends early, in bytes.
const RANGE_BYTES_MAX: usize = 128 << 20;

/// The number of ranges that are joined at a time.
const JOINED_MAX: usize = 2;

/// The memory of the most candidates that are sorted on a thread of the runtime, in bytes.
const INLINE_SORT_BYTES: usize = 512 << 10;

/// The ranges of a node that are being joined. Clones share the limit.
#[derive(Clone)]
pub(super) struct WholeRanges(Arc<Semaphore>);

impl Default for WholeRanges {
    fn default() -> Self {
        WholeRanges(Arc::new(Semaphore::new(rare::bound(
            "joined ranges",
            JOINED_MAX,
            1,
        ))))
    }
}

/// A range that is read page by page.
#[derive(Clone, Debug)]
pub struct RangePages {
    /// The query for the next page.
    query: Query,
    consistency: Consistency,
    has_begun: bool,
    is_complete: bool,
}

impl RangePages {
    /// Begins to read all keys that a query asks for.
    pub fn new(query: Query, consistency: Consistency) -> RangePages {
        RangePages {
            query,
            consistency,
            has_begun: false,
            is_complete: false,
        }
    }

    /// Returns true after the last page.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Determines the query for the page after this one.
    fn advance(&mut self, page: &ReadReply) {
        self.has_begun = true;
        let query = &mut self.query;
        let received = page.page.kvs.len() as u64;
        let is_enough = query.limit > 0 && received >= query.limit;
        let last = page.page.kvs.last();
        let Some(last) = last.filter(|_| page.page.more && !is_enough) else {
            self.is_complete = true;
            return;
        };
        query.keys.start = key_after(&last.key).into();
        if query.revision == 0 {
            query.revision = page.revision;
        }
        // 0 stands for all keys, and stays so.
        query.limit = query.limit.saturating_sub(received);
        query.skip_count = true;
        self.consistency = Consistency::Stale(page.revision);
    }
}

impl Gateway {
    /// Reads the next page of a range that is not complete. Only the first page has the number of keys in the range.
    #[doc(hidden)]
    pub async fn query_page(
        &self,
        pages: &mut RangePages,
        context: &RequestContext,
    ) -> GatewayResult<ReadReply> {
        // A later page begins after a stored key, which may be longer than today's limit.
        if !pages.has_begun {
            validate::query(&pages.query)?;
        }
        let read = self.read_valid(pages.query.clone(), pages.consistency, context);
        let page = read.await?;
        pages.advance(&page);
        Ok(page)
    }

    /// Reads all keys that a query asks for. If they are too large for one response, a query with a limit gets the first ones, and
    /// `more`. Errors: it has no limit.
    #[doc(hidden)]
    pub async fn query_whole(
        &self,
        query: Query,
        consistency: Consistency,
        context: &RequestContext,
    ) -> GatewayResult<ReadReply> {
        let grow = |bytes| {
            ready(match bytes > range_bytes_max() {
                true => Err(GatewayError::TooLarge(format!(
                    "the range has more than {} bytes: read it in pages, with `limit`",
                    range_bytes_max()
                ))),
                false => Ok(()),
            })
        };
        let join = |joined: &mut Vec<KeyValue>, kvs: Vec<KeyValue>| {
            let bytes = bytes_of(&kvs);
            joined.extend(kvs);
            bytes
        };
        let read = self.read_whole_within(query, consistency, context, grow, join);
        let (mut reply, mut joined) = read.await?;
        reply.page.kvs.append(&mut joined);
        Ok(reply)
    }

    /// Reads as many of these keys as `grow` permits, which is awaited with their memory in bytes. If there are several pages, `join`
    /// collects their keys beside the reply, and returns the memory that they take. Errors: `grow` refuses the first page, or any
    /// page of a query without a limit.
    #[doc(hidden)]
    pub async fn read_whole_within<J: Default, F: Future<Output = GatewayResult>>(
        &self,
        query: Query,
        consistency: Consistency,
        context: &RequestContext,
        grow: impl Fn(usize) -> F,
        join: impl Fn(&mut J, Vec<KeyValue>) -> usize,
    ) -> GatewayResult<(ReadReply, J)> {
        let read = || async {
            let mut joined = J::default();
            let join = |kvs| join(&mut joined, kvs);
            let read = self.join_pages(query.clone(), consistency, context, &grow, join);
            Ok((read.await?, joined))
        };
        self.until_whole(&query, context, read).await
    }

    /// Repeats the read of a query of the present while compactions overtake its pages, until the deadline.
    async fn until_whole<T, F: Future<Output = GatewayResult<T>>>(
        &self,
        query: &Query,
        context: &RequestContext,
        read: impl Fn() -> F,
    ) -> GatewayResult<T> {
        loop {
            match read().await {
                Err(GatewayError::Refused(Refusal::BadRevision { .. })) if query.revision == 0 => {}
                result => return result,
            }
            if self.remaining(context).is_zero() {
                let reason = "compactions keep overtaking the range: compact less often, or read it in pages";
                return Err(GatewayError::Unavailable(reason.into()));
            }
        }
    }

    async fn join_pages<F: Future<Output = GatewayResult>>(
        &self,
        query: Query,
        consistency: Consistency,
        context: &RequestContext,
        grow: impl Fn(usize) -> F,
        mut join: impl FnMut(Vec<KeyValue>) -> usize,
    ) -> GatewayResult<ReadReply> {
        let has_limit = query.limit > 0;
        let mut pages = RangePages::new(query, consistency);
        let mut reply = self.query_page(&mut pages, context).await?;
        if pages.is_complete() {
            return Ok(reply);
        }
        let _room = self.room_to_join(context).await?;
        let (mut kvs, mut more) = (std::mem::take(&mut reply.page.kvs), true);
        let (mut stored_bytes, mut memory_bytes) = (0, 0);
        loop {
            let may_end = has_limit && stored_bytes > 0;
            let page_bytes = bytes_of(&kvs);
            stored_bytes += page_bytes;
            if may_end && stored_bytes > range_bytes_max() {
                rare::probe("a range ended before its limit");
                return Ok(reply);
            }
            let grown = self.wait_for_room(grow(memory_bytes + page_bytes), context);
            match grown.await? {
                Err(GatewayError::TooLarge(_)) if may_end => return Ok(reply),
                grown => grown?,
            }
            memory_bytes += join(kvs);
            reply.page.more = more;
            if pages.is_complete() {
                return Ok(reply);
            }
            let next = self.query_page(&mut pages, context).await?.page;
            (kvs, more) = (next.kvs, next.more);
        }
    }

    /// Reads all keys of a query, filters and sorts them, and applies its limit. Before the result grows further, `grow` is
    /// awaited with the memory that it takes, in bytes. `offload` runs long work on another thread. Errors: `grow` refuses.
    #[doc(hidden)]
    pub async fn read_selected_within<F, O>(
        &self,
        query: Query,
        selection: &Selection,
        consistency: Consistency,
        context: &RequestContext,
        grow: impl Fn(usize) -> F,
        offload: impl Fn(Box<dyn FnOnce() + Send>) -> O,
    ) -> GatewayResult<ReadReply>
    where
        F: Future<Output = GatewayResult>,
        O: Future<Output = GatewayResult>,
    {
        if query.count_only {
            return self.query(query, consistency, context).await;
        }
        let read = || self.select_pages(&query, selection, consistency, context, &grow, &offload);
        self.until_whole(&query, context, read).await
    }

    async fn select_pages<F, O>(
        &self,
        query: &Query,
        selection: &Selection,
        consistency: Consistency,
        context: &RequestContext,
        grow: impl Fn(usize) -> F,
        offload: impl Fn(Box<dyn FnOnce() + Send>) -> O,
    ) -> GatewayResult<ReadReply>
    where
        F: Future<Output = GatewayResult>,
        O: Future<Output = GatewayResult>,
    {
        let mut selector = Selector::new(selection, query, usize::MAX);
        let all = Query {
            limit: 0,
            keys_only: query.keys_only && selection.sort_by != SortBy::Value,
            skip_count: true,
            ..query.clone()
        };
        let mut pages = RangePages::new(all, consistency);
        let mut reply = self.query_page(&mut pages, context).await?;
        let _room = match pages.is_complete() {
            true => None,
            false => Some(self.room_to_join(context).await?),
        };
        let mut kvs = std::mem::take(&mut reply.page.kvs);
        loop {
            let bytes = selector.memory_bytes();
            let add = move || {
                kvs.into_iter()
                    .try_for_each(|kv| selector.add(kv))
                    .map(|()| selector)
            };
            selector = sort(bytes, &offload, add).await?;
            let bytes = selector.memory_bytes();
            self.wait_for_room(grow(bytes), context).await??;
            if pages.is_complete() {
                reply.page = sort(bytes, &offload, || selector.finish()).await?;
                return Ok(reply);
            }
            kvs = self.query_page(&mut pages, context).await?.page.kvs;
        }
    }

    async fn room_to_join(&self, context: &RequestContext) -> GatewayResult<OwnedSemaphorePermit> {
        let room = async {
            let room = self.whole_ranges.0.clone().acquire_owned().await;
            let tick = Duration::from_millis(self.limits.tick_ms);
            if rare::buggify("wait for room to join a range") {
                self.clock.sleep(4 * tick).await;
            }
            // Joined ranges outgrow the memory that their first pages have reserved.
            while self.admission.budget().is_overdrawn() {
                self.clock.sleep(tick).await;
            }
            room.expect("the semaphore is never closed")
        };
        self.wait_for_room(room, context).await
    }

    async fn wait_for_room<T>(
        &self,
        room: impl Future<Output = T>,
        context: &RequestContext,
    ) -> GatewayResult<T> {
        let reason = "too many large ranges are being read: read them in pages";
        wait_within(self.remaining(context), reason, room).await
    }

    /// Returns true if all members answer the ranges of a transaction whole, and can sort them.
    pub fn has_whole_ranges(&self) -> bool {
        self.host.cluster_version(SHARD) >= since::WHOLE_RANGES
    }

    /// Errors: members of release 0.2 would cut a range of this transaction at the end of a page, as the keys are now.
    pub(super) async fn check_ranges_fit(
        &self,
        txn: &Txn,
        context: &RequestContext,
    ) -> GatewayResult {
        let mut ops: Vec<&Op> = txn.success.iter().chain(&txn.failure).collect();
        while let Some(op) = ops.pop() {
            match op {
                Op::Txn(txn) => ops.extend(txn.success.iter().chain(&txn.failure)),
                Op::Range(query) if query.keys.end != RangeEnd::Single => {
                    let read = self
                        .query(query.clone(), Consistency::Linearizable, context)
                        .await;
                    // The transaction itself meets other errors, or takes another branch.
                    if read.is_ok_and(|reply| reply.page.is_cut_short(query)) {
                        return self.await_whole_ranges(context).await;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn await_whole_ranges(&self, context: &RequestContext) -> GatewayResult {
        while !self.has_whole_ranges() {
            if !self.pause(context).await {
                let (needed, version) = (since::WHOLE_RANGES, self.host.cluster_version(SHARD));
                return Err(Refusal::VersionTooLow { needed, version }.into());
            }
        }
        Ok(())
    }
}

/// Does work that may sort candidates of so many bytes, through `offload` if they are many.
async fn sort<T: Send + 'static, O: Future<Output = GatewayResult>>(
    bytes: usize,
    offload: &impl Fn(Box<dyn FnOnce() + Send>) -> O,
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> GatewayResult<T> {
    if bytes <= INLINE_SORT_BYTES {
        return Ok(work()?);
    }
    let (done, result) = oneshot::channel();
    offload(Box::new(move || drop(done.send(work())))).await?;
    Ok(result.await.expect("the work has ended")?)
}

/// Returns the size of the keys and values of a page.
fn bytes_of(kvs: &[KeyValue]) -> usize {
    kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum()
}

fn range_bytes_max() -> usize {
    rare::bound("the size of a range", RANGE_BYTES_MAX, 512)
}
