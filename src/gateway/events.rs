//! Access to events and to what their watches depend on.

use super::{Gateway, SHARD};
use crate::{
    GatewayResult,
    machine::{Caller, KeyRange, Reader, ScanTurn},
    node::RequestError,
    types::{Revision, Term},
};

impl Gateway {
    /// Returns a reader of this node's own state, for the watches of a caller. Errors: the node has not caught up
    /// since its start.
    pub fn event_reader(&self, caller: &Caller) -> Result<Reader, RequestError> {
        Ok(self.local_reader()?.for_caller(caller.clone()))
    }

    /// Returns the checksum of all keys of this node at a revision (0: the latest), that revision, and the oldest
    /// readable one.
    #[doc(hidden)]
    pub async fn hash_keys(&self, revision: Revision) -> GatewayResult<(u32, Revision, Revision)> {
        let reader = self.event_reader(&Caller::Cluster)?.stale_from(0);
        let (all, context) = (KeyRange::all(), self.context(self.request_timeout()));
        match (self.await_shards(&reader, &all, &context, Box::pin(reader.hash(revision)))).await? {
            Ok((hash, revision)) => Ok((hash, revision, reader.compacted())),
            Err(error) => Err(self.read_error(error, &Caller::Cluster).await.into()),
        }
    }

    /// Waits until work on the result of a scan does not delay others.
    #[doc(hidden)]
    pub async fn scan_turn(&self) -> Option<ScanTurn> {
        Some(self.host.stale(SHARD).ok()?.scan_turn().await)
    }

    /// Returns the current term as far as this node knows.
    pub fn term(&self) -> Term {
        self.host.term(SHARD)
    }
}
