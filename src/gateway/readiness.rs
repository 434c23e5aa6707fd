//! The readiness of a node. Probes check a read and the replicas; the health service and systemd wait for the replicas alone.

use std::sync::atomic::Ordering::Relaxed;

use super::{Consistency, Gateway, RequestContext};
use crate::{GatewayError, GatewayResult, machine::Txn};

#[doc(hidden)]
impl Gateway {
    /// Errors: this node serves no read of this consistency. It reads no key, so that a shard without a majority
    /// does not take all nodes out of service; a linearizable read then also [awaits the node's replicas](Self::await_replicas).
    pub async fn check_ready(
        &self,
        consistency: Consistency,
        context: &RequestContext,
    ) -> GatewayResult {
        match consistency {
            Consistency::Linearizable => {
                self.read_txn(Txn::default(), context).await?;
                // A new member may have learned of the shards during the read.
                self.await_replicas(context).await?;
                self.was_ready.store(true, Relaxed);
                Ok(())
            }
            Consistency::Stale(least) => Ok(self.stale_reader(least, context).await.map(drop)?),
        }
    }

    /// Waits until this node holds its replicas of data shards, caught up and verified. Errors: what it lacks at the deadline.
    pub async fn await_replicas(&self, context: &RequestContext) -> GatewayResult {
        let reported = self.host.reported_revisions();
        // A node that serves does not leave the service for the sake of a zone.
        let zone = || (!self.was_ready.load(Relaxed)).then(|| self.host.lacks_zone_replica())?;
        while let Some(reason) = (self.host.lacks_replicas(&reported, self.absence())).or_else(zone)
        {
            if !self.pause(context).await {
                return Err(GatewayError::Unavailable(reason.into()));
            }
        }
        Ok(())
    }
}
