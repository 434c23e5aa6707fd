//! The memory for the replies to writes.
//!
//! A write cannot be executed again if its reply finds no memory. So one that may return much first reads the same keys from this
//! node's own state, and waits for that much memory. That also keeps such writes from filling the log ahead of small ones.

use std::pin::pin;

use futures_util::{StreamExt, stream};

use super::{
    Gateway, RequestContext,
    admission::{is_large, page_bytes, results_bytes},
};
use crate::{
    GatewayResult,
    env::rare,
    machine::{KeyRange, Op, Query, REPLY_BYTES_MAX, RangeEnd, Reader, Reply, Txn},
};

/// The most keys that a write returns without an estimate. The updates of Kubernetes and the recipes of locks stay within that.
const FEW_KEYS: u64 = 4;

/// The number of reads of one estimate at a time, if shards are on other nodes. Each then costs a round trip.
const REMOTE_READS_MAX: usize = 32;

/// The keys that an operation may return.
enum ReturnedKeys<'a> {
    Read(&'a Query),
    Overwritten(&'a bytes::Bytes),
    Deleted(&'a KeyRange),
}

impl ReturnedKeys<'_> {
    /// Visits those of both branches of a transaction.
    fn visit(txn: &Txn, visitor: &mut impl FnMut(ReturnedKeys<'_>)) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Txn(nested) => ReturnedKeys::visit(nested, visitor),
                Op::Range(query) | Op::Select(query, _) if !query.count_only => {
                    visitor(ReturnedKeys::Read(query));
                }
                Op::Put {
                    key,
                    want_previous: true,
                    ..
                }
                | Op::PutLeased {
                    key,
                    want_previous: true,
                    ..
                } => visitor(ReturnedKeys::Overwritten(key)),
                Op::Delete {
                    keys,
                    want_previous: true,
                } => visitor(ReturnedKeys::Deleted(keys)),
                _ => {}
            }
        }
    }

    /// Returns their greatest possible number.
    fn count_max(&self) -> u64 {
        match self {
            ReturnedKeys::Overwritten(_) => 1,
            ReturnedKeys::Read(Query { keys, .. }) | &ReturnedKeys::Deleted(keys)
                if keys.end == RangeEnd::Single =>
            {
                1
            }
            ReturnedKeys::Read(query) if query.limit > 0 => query.limit,
            _ => u64::MAX,
        }
    }

    fn query(&self) -> Query {
        let query = match *self {
            ReturnedKeys::Read(query) => query.clone(),
            ReturnedKeys::Overwritten(key) => Query::of(KeyRange::single(key.clone())),
            ReturnedKeys::Deleted(keys) => Query::of(keys.clone()),
        };
        Query {
            skip_count: true,
            ..query
        }
    }
}

impl Gateway {
    /// Returns true if the reply to a write may be large, and needs a [reservation](Self::reserve_reply).
    pub(super) fn may_return_much(&self, txn: &Txn) -> bool {
        let mut count = 0_u64;
        ReturnedKeys::visit(txn, &mut |it| count = count.saturating_add(it.count_max()));
        count > FEW_KEYS || count > 0 && self.large_replies.is_expected(self.clock.now_us())
    }

    /// Waits for the memory of the reply to a write. Errors: it is not available in time.
    pub(super) async fn reserve_reply(&self, txn: &Txn, context: &RequestContext) -> GatewayResult {
        let bytes = match self.estimate_reply(txn, context).await {
            Ok(bytes) if is_large(bytes) => {
                rare::probe("a write reserved the memory of its reply");
                self.large_replies.record(self.clock.now_us());
                bytes
            }
            // This node's state is unavailable, which must not stop the write. Other large replies may be the cause.
            Err(_) if self.large_replies.is_expected(self.clock.now_us()) => REPLY_BYTES_MAX,
            _ => return Ok(()),
        };
        self.reserve_response(bytes, context).await
    }

    /// Takes note of a large reply to a write.
    pub(super) fn observe_reply(&self, reply: &Reply) {
        if is_large(results_bytes(&reply.results)) {
            self.large_replies.record(self.clock.now_us());
        }
    }

    /// Returns the memory of the keys that a write may return, in bytes. A range of more than a page counts as the largest reply.
    ///
    /// A transaction would fetch all keys in one round, but would hold them before their memory is reserved.
    async fn estimate_reply(&self, txn: &Txn, context: &RequestContext) -> GatewayResult<usize> {
        let patience = self.election_timeout().min(self.remaining(context) / 4);
        let context = self.context(patience).for_caller(context.caller.clone());
        let reader = self.stale_reader(0, &context).await?;
        let (mut queries, mut bytes) = (Vec::new(), 0);
        ReturnedKeys::visit(txn, &mut |it| queries.push(it.query()));
        let reads = stream::iter(queries).map(|query| self.estimate_read(&reader, query, &context));
        let shards = reader.slot_map().map(|map| map.all()).unwrap_or_default();
        let reads_max = match shards.iter().any(|shard| reader.is_remote(shard)) {
            true => rare::bound("the reads of an estimate", REMOTE_READS_MAX, 1),
            // Local scans would only wait for each other, with their memory.
            false => 1,
        };
        let mut sizes = reads.buffer_unordered(reads_max);
        while bytes < REPLY_BYTES_MAX
            && let Some(size) = sizes.next().await
        {
            bytes += size?;
        }
        Ok(bytes.min(REPLY_BYTES_MAX))
    }

    /// Returns the memory of the keys of one operation.
    async fn estimate_read(
        &self,
        reader: &Reader,
        query: Query,
        context: &RequestContext,
    ) -> GatewayResult<usize> {
        let read = pin!(reader.query(&query));
        let read = self.await_shards(reader, &query.keys, context, read);
        Ok(match read.await? {
            Ok((_, page)) if page.is_cut_short(&query) => REPLY_BYTES_MAX,
            Ok((_, page)) => page_bytes(&page),
            // The write itself meets the same refusal, unless it takes the other branch.
            Err(_) => 0,
        })
    }
}
