//! Backups.

use std::time::Duration;

use super::{Gateway, SHARD};
use crate::{
    GatewayError, GatewayResult,
    env::task::timeout,
    machine::{Caller, KeyRange, Snapshot},
    node::{AppliedEntries, RequestError},
    types::LogPosition,
};

/// The time that the node has to provide its state or its log.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the remedy to the reason why no quorum confirms a snapshot.
pub fn with_snapshot_remedy(reason: &str) -> String {
    format!(
        "{reason}, so this node may lack writes: ask another one, or save the data of a lone survivor with \
         `sicli backup save DESTINATION --survivor DATA_DIR`"
    )
}

impl Gateway {
    /// Returns true if the cluster began with the data of an etcd, as far as this node knows.
    #[doc(hidden)]
    pub fn began_in_etcd(&self) -> bool {
        self.host.stale(SHARD).is_ok_and(|it| it.began_in_etcd())
    }

    /// Returns the state of this node, with every write that was acknowledged before. Errors: no quorum confirms that.
    pub async fn snapshot(&self) -> Result<Snapshot, RequestError> {
        self.confirmed_snapshot().await.map_err(|error| {
            let error = error.released();
            let RequestError::Unavailable(reason) = error else {
                return error;
            };
            if self.host.is_disputed(SHARD) {
                return RequestError::Unavailable(reason);
            }
            RequestError::Unavailable(with_snapshot_remedy(&reason))
        })
    }

    async fn confirmed_snapshot(&self) -> GatewayResult<Snapshot> {
        let context = self.context(self.request_timeout());
        if !self.await_leader(&context).await {
            return Err(GatewayError::Unavailable("there is no leader".into()));
        }
        self.linearizable_reader(&context).await?;
        let (reader, all) = (self.local_reader()?, KeyRange::all());
        loop {
            let snapshot = timeout(NODE_TIMEOUT, self.host.snapshot(SHARD)).await;
            let whole = reader.with_all_keys(snapshot.unwrap_or_else(|_| Err(busy()))?);
            match (self.await_shards(&reader, &all, &context, Box::pin(whole))).await? {
                // After a repair the snapshot may be that of an empty replica.
                Some(snapshot) if !reader.is_gone() => return Ok(snapshot),
                None if self.pause(&context).await => {}
                _ => return Err(busy().into()),
            }
        }
    }

    /// Returns the log entries after a position that this node has applied, of at most `bytes_max` together; at least one if
    /// there are any. `None` if its log does not contain the position. With shards, each entry has the changes at its revisions, and
    /// the result is also `None` if those are compacted.
    pub async fn applied_after(
        &self,
        after: LogPosition,
        bytes_max: usize,
    ) -> Result<Option<AppliedEntries>, RequestError> {
        let entries = self.host.applied_after(SHARD, after, bytes_max);
        let entries = timeout(NODE_TIMEOUT, entries).await;
        let mut applied = entries.unwrap_or_else(|_| Err(busy()))?;
        // Afterwards, since the entries may contain the split.
        if let (Some(applied), Some(_)) = (&mut applied, self.host.data_shards()) {
            let (reader, context) = (
                self.host.stale(SHARD)?,
                self.context(self.request_timeout()),
            );
            let added = Box::pin(reader.add_changes(&mut applied.entries, bytes_max));
            match self
                .await_shards(&reader, &KeyRange::all(), &context, added)
                .await
                .map_err(GatewayError::released)?
            {
                Ok(true) => {}
                Ok(false) => return Ok(None),
                Err(error) => return Err(self.read_error(error, &Caller::Cluster).await),
            }
            let last = after.index + applied.entries.len() as u64;
            applied.states.retain(|state| state.index <= last);
        }
        // Read after the last wait, because the caller pairs it with the wall time.
        let log_time_ms = self.log_time_ms();
        Ok(applied.map(|applied| AppliedEntries {
            log_time_ms,
            ..applied
        }))
    }
}

fn busy() -> RequestError {
    RequestError::Unavailable("its state machine does not respond in time".to_owned())
}
