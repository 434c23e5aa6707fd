//! Released methods, whose errors have texts as reasons. The server calls the methods behind them.

use bytes::Bytes;

use super::{
    Consistency, Gateway, GatewayError, QueuePlace, RangePages, ReadReply, RequestContext,
    WriteReply,
};
use crate::{
    machine::{Access, AuthChange, Caller, KeyValue, Query, Txn},
    node::RequestError,
    rpc::LeaseTime,
    types::{NodeId, Revision},
};

/// Defines each released method as a call of the one after `=`.
macro_rules! released {
    ($($(#[$doc:meta])* $name:ident($($argument:ident: $type:ty),*) -> $output:ty = $typed:ident;)*) => {
        impl Gateway {$(
            $(#[$doc])*
            pub async fn $name(&self, $($argument: $type),*) -> Result<$output, RequestError> {
                self.$typed($($argument),*).await.map_err(GatewayError::released)
            }
        )*}
    };
}

released! {
    /// Executes a transaction; exactly once if the context has an identity.
    write(txn: Txn, context: &RequestContext) -> WriteReply = transact;
    /// Compacts the history before `revision`, which stays readable.
    compact(revision: Revision, is_physical: bool, context: &RequestContext) -> WriteReply = compact_history;
    /// Reads keys.
    read(query: Query, consistency: Consistency, context: &RequestContext) -> ReadReply = query;
    /// Reads all keys that a query asks for.
    read_whole(query: Query, consistency: Consistency, context: &RequestContext) -> ReadReply = query_whole;
    /// Reads the next page of a range that is not complete.
    next_page(pages: &mut RangePages, context: &RequestContext) -> ReadReply = query_page;
    /// Creates a lease of at least the shortest duration that a change of leader does not exceed.
    grant_lease(id: i64, ttl_s: u64, context: &RequestContext) -> (i64, u64, WriteReply) = lease_grant;
    /// Ends a lease and deletes its keys.
    revoke_lease(id: i64, context: &RequestContext) -> WriteReply = lease_revoke;
    /// Renews a lease for its whole duration.
    keep_alive(id: i64, context: &RequestContext) -> Option<LeaseTime> = lease_keep_alive;
    /// Returns the times of a lease, or `None` if it does not exist or has ended.
    lease_time(id: i64, context: &RequestContext) -> Option<LeaseTime> = lease_time_to_live;
    /// Returns the ids of all leases, ascending.
    leases(context: &RequestContext) -> Vec<i64> = lease_ids;
    /// Returns the keys of a lease, ascending.
    lease_keys(id: i64, access: Access, context: &RequestContext) -> Vec<Bytes> = attached_keys;
    /// Waits until a place is at the head of its queue.
    await_head(name: &Bytes, place: QueuePlace, context: &RequestContext) -> QueuePlace = wait_for_head;
    /// Returns the head of a queue and the revision of the store; `None` if the queue is empty.
    queue_head(name: &Bytes, context: &RequestContext) -> (Option<KeyValue>, Revision) = head_of_queue;
    /// Takes a place in a queue and waits until it is at the head.
    await_turn(name: &Bytes, lease: i64, value: Bytes, caller: &Caller) -> (QueuePlace, i64) = wait_for_turn;
    /// Changes users and roles.
    change_users(change: AuthChange, context: &RequestContext) -> WriteReply = change_auth;
    /// Raises or ends the alarm that a member has no space; 0 stands for all members.
    set_alarm(member: NodeId, is_active: bool, context: &RequestContext) -> WriteReply = change_space_alarm;
    /// Raises or ends the alarm that the state of a member was wrong.
    set_corruption_alarm(member: NodeId, is_active: bool, context: &RequestContext) -> WriteReply = change_corruption_alarm;
    /// Returns the checksum of all keys of this node at a revision (0: the latest), that revision, and the oldest readable one.
    key_hash(revision: Revision) -> (u32, Revision, Revision) = hash_keys;
}

impl Gateway {
    /// Takes a place in a queue, with a value, or returns the place that the lease has already.
    pub async fn enqueue(
        &self,
        name: &Bytes,
        lease: i64,
        value: Bytes,
        context: &RequestContext,
    ) -> Result<QueuePlace, RequestError> {
        let taken = self.take_place(name, lease, value, context).await;
        Ok(taken.map_err(GatewayError::released)?.0)
    }
}
