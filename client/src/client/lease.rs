//! Leases.

use tokio_stream::once;
use tonic::{Response, Status};

use super::{Client, ClientError, call::AttemptMetadata};
use crate::rpc::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, lease_client::LeaseClient,
};

impl Client {
    /// Creates a lease that ends `ttl_s` seconds after its last renewal. `id` 0 lets the cluster choose one. Returns the
    /// id and the duration in seconds, which the cluster may have extended.
    pub async fn grant_lease(&mut self, ttl_s: i64, id: i64) -> Result<(i64, i64), ClientError> {
        let message = LeaseGrantRequest { ttl: ttl_s, id };
        let send = |channel, metadata: AttemptMetadata| {
            let request = metadata.request(message);
            async move { LeaseClient::new(channel).lease_grant(request).await }
        };
        let granted = self.admin(send).await?;
        Ok((granted.id, granted.ttl))
    }

    /// Ends a lease and deletes its keys.
    pub async fn revoke_lease(&mut self, id: i64) -> Result<(), ClientError> {
        let send = |channel, metadata: AttemptMetadata| {
            let request = metadata.request(LeaseRevokeRequest { id });
            async move { LeaseClient::new(channel).lease_revoke(request).await }
        };
        self.admin(send).await.map(drop)
    }

    /// Renews a lease. Returns its duration in seconds; 0 if it has ended.
    pub async fn keep_alive(&mut self, id: i64) -> Result<i64, ClientError> {
        let send = |channel, metadata: AttemptMetadata| {
            let request = metadata.request(once(LeaseKeepAliveRequest { id }));
            async move {
                let renewals = LeaseClient::new(channel).lease_keep_alive(request).await?;
                let renewed = renewals.into_inner().message().await?;
                let missing = || Status::unavailable("the server ended the stream");
                renewed.map(Response::new).ok_or_else(missing)
            }
        };
        Ok(self.read(send).await?.ttl)
    }

    /// Returns the times of a lease, and its keys if `keys` is true. A lease that does not exist has -1 seconds left.
    pub async fn lease_time(
        &mut self,
        id: i64,
        keys: bool,
    ) -> Result<LeaseTimeToLiveResponse, ClientError> {
        let send = |channel, metadata: AttemptMetadata| {
            let request = metadata.request(LeaseTimeToLiveRequest { id, keys });
            async move { LeaseClient::new(channel).lease_time_to_live(request).await }
        };
        self.read(send).await
    }

    /// Returns the ids of all leases.
    pub async fn leases(&mut self) -> Result<Vec<i64>, ClientError> {
        let send = |channel, metadata: AttemptMetadata| {
            let request = metadata.request(LeaseLeasesRequest {});
            async move { LeaseClient::new(channel).lease_leases(request).await }
        };
        let leases = self.read(send).await?.leases.into_iter();
        Ok(leases.map(|lease| lease.id).collect())
    }
}
