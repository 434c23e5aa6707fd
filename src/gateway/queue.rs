//! Queues of clients: the recipe behind locks and elections.
//!
//! Each client creates a key below a common prefix, attached to its lease. The oldest key is at the head of the queue. A
//! client waits for the deletion of the key before its own, so the end of a lease wakes one client, not all.

use bytes::Bytes;

use super::{Consistency, Gateway, RequestContext, admission::AdmittedRequest};
use crate::{
    GatewayError, GatewayResult,
    env::{
        rare,
        task::{timeout, yield_now},
    },
    machine::{
        Caller, Compare, KeyRange, KeyValue, Op, OpResult, Query, QueryError, RangeEnd, Refusal,
        Relation, Target, Txn, WatchSet,
    },
    node::RequestError,
    types::Revision,
};

/// The size of a page of events, in bytes.
const EVENT_BYTES: usize = 64 << 10;

/// A place in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuePlace {
    /// The key, which exists as long as the place.
    pub key: Bytes,
    /// The revision that created it.
    pub created: Revision,
    /// The revision of the store when the place was taken or reached.
    pub revision: Revision,
}

impl Gateway {
    /// Takes a place in a queue, with a value, or returns the place that the lease has already. Also returns true if it is new.
    pub(super) async fn take_place(
        &self,
        name: &Bytes,
        lease: i64,
        value: Bytes,
        context: &RequestContext,
    ) -> GatewayResult<(QueuePlace, bool)> {
        let key = Bytes::from([name, &format!("/{lease:x}").into_bytes()[..]].concat());
        let txn = Txn {
            compares: vec![Compare::of(
                key.clone(),
                Relation::Equal,
                Target::CreateRevision(0),
            )],
            success: vec![Op::put_leased(key.clone(), value, lease)],
            failure: vec![Op::Range(Query::of(KeyRange::single(key.clone())))],
        };
        let reply = self.transact(txn, context).await?.reply;
        let created = match reply.results.first() {
            Some(OpResult::Range(page)) => page.kvs.first().map(|kv| kv.create_revision),
            _ => Some(reply.revision),
        };
        let place = QueuePlace {
            key,
            created: created.unwrap_or(reply.revision),
            revision: reply.revision,
        };
        Ok((place, reply.succeeded))
    }

    /// Waits until a place is at the head of its queue. Errors: it was deleted, since its lease has ended.
    #[doc(hidden)]
    pub async fn wait_for_head(
        &self,
        name: &Bytes,
        mut place: QueuePlace,
        context: &RequestContext,
    ) -> GatewayResult<QueuePlace> {
        loop {
            let (queue, revision) = self.queue(name, context).await?;
            // Another call with this lease may have created the key again, at the end of the queue.
            let is_own = |kv: &KeyValue| kv.key == place.key && kv.create_revision == place.created;
            if !queue.iter().any(is_own) {
                let reason = "the lease has ended, and with it the place in the queue";
                return Err(GatewayError::Invalid(reason.into()));
            }
            let before = queue
                .into_iter()
                .filter(|kv| kv.create_revision < place.created);
            let Some(before) = before.max_by_key(|kv| kv.create_revision) else {
                place.revision = revision;
                return Ok(place);
            };
            let gone = self.await_deletion(&before.key, revision + 1, &context.caller);
            match timeout(self.remaining(context), gone).await {
                Ok(result) => result?,
                Err(_) => {
                    let reason = "others have been in the queue for all of this time";
                    return Err(GatewayError::Unavailable(reason.into()));
                }
            }
        }
    }

    /// Returns the head of a queue and the revision of the store; `None` if the queue is empty.
    #[doc(hidden)]
    pub async fn head_of_queue(
        &self,
        name: &Bytes,
        context: &RequestContext,
    ) -> GatewayResult<(Option<KeyValue>, Revision)> {
        let (queue, revision) = self.queue(name, context).await?;
        let head = queue.into_iter().min_by_key(|kv| kv.create_revision);
        Ok((head, revision))
    }

    /// Waits until a key below a queue's prefix changes after a revision, or a compaction hides whether one has.
    pub async fn await_queue_change(
        &self,
        name: &Bytes,
        after: Revision,
        caller: &Caller,
    ) -> Result<(), RequestError> {
        let keys = members(name);
        self.await_event(&keys, after + 1, caller, |_| true).await
    }

    async fn await_deletion(
        &self,
        key: &Bytes,
        from: Revision,
        caller: &Caller,
    ) -> Result<(), RequestError> {
        let keys = KeyRange::single(key.clone());
        self.await_event(&keys, from, caller, |kv| kv.is_none())
            .await
    }

    /// Waits for an event of a range from a revision on, or for the compaction of that revision. The caller then reads the queue again.
    async fn await_event(
        &self,
        keys: &KeyRange,
        from: Revision,
        caller: &Caller,
        is_wanted: impl Fn(&Option<KeyValue>) -> bool,
    ) -> Result<(), RequestError> {
        let page_bytes = rare::bound("a page of events of a queue", EVENT_BYTES, 1);
        let mut watches = WatchSet::new(self.event_reader(caller)?, page_bytes);
        watches.add(0, keys.clone(), from);
        while watches.ready().await {
            watches.begin_round();
            while let Some((_, page)) = watches.next_page() {
                match page {
                    Ok(page) if page.events.iter().any(|it| is_wanted(&it.kv)) => return Ok(()),
                    Ok(_) => {}
                    Err(QueryError::Refused(Refusal::BadRevision { .. })) => {
                        rare::probe("a compaction overtook a waiter in a queue");
                        return Ok(());
                    }
                    Err(error) => return Err(self.read_error(error, caller).await),
                }
            }
            yield_now().await;
        }
        Err(RequestError::Unavailable("this node is stopping".into()))
    }

    /// Reads the keys of a queue.
    async fn queue(
        &self,
        name: &Bytes,
        context: &RequestContext,
    ) -> GatewayResult<(Vec<KeyValue>, Revision)> {
        // Its response is small, and may follow much later.
        AdmittedRequest::current().inspect(|request| request.forgo_reservations());
        let query = Query {
            skip_count: true,
            ..Query::of(members(name))
        };
        let read = self.query_whole(query, Consistency::Linearizable, context);
        read.await.map(|reply| (reply.page.kvs, reply.revision))
    }
}

/// The keys of a queue: all below `name/`. The next character is `0`.
fn members(name: &Bytes) -> KeyRange {
    let with = |last: u8| Bytes::from([name, &[last][..]].concat());
    KeyRange {
        start: with(b'/'),
        end: RangeEnd::Before(with(b'/' + 1)),
    }
}
