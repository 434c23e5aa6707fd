//! The commands for a mirror. Each may be repeated, like a read.

use bytes::Bytes;
use sisyphus_proto::generated::mirror::{
    CancelPromotionRequest, PromoteRequest, PromoteResponse, VerifyRequest, VerifyResponse,
    mirror_client::MirrorClient,
};
use tonic::transport::Channel;

use super::{Client, ClientError, call::AttemptMetadata};

#[doc(hidden)]
impl Client {
    /// Compares the keys from `start` on with those of the source, at a revision; with 0, at the latest one.
    pub async fn verify_mirror(
        &mut self,
        revision: u64,
        start: Bytes,
    ) -> Result<VerifyResponse, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let start = start.clone();
            let request = metadata.request(VerifyRequest { revision, start });
            let mut client = MirrorClient::new(channel).max_decoding_message_size(usize::MAX);
            async move { client.verify(request).await }
        };
        self.read(send).await
    }

    /// Makes a mirror a cluster of its own.
    pub async fn promote_mirror(
        &mut self,
        request: PromoteRequest,
    ) -> Result<PromoteResponse, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(request);
            async move { MirrorClient::new(channel).promote(request).await }
        };
        self.read(send).await
    }

    /// Voids a promotion that is in progress, and lifts its fence.
    pub async fn cancel_promotion(&mut self) -> Result<(), ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(CancelPromotionRequest {});
            async move { MirrorClient::new(channel).cancel_promotion(request).await }
        };
        self.read(send).await.map(drop)
    }
}
