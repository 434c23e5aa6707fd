//! The gRPC service for the commands of a mirror.

use std::time::Duration;

use futures_util::future::try_join_all;
use sisyphus_client::Connections;
use sisyphus_cluster::Reason;
use sisyphus_lifecycle::Mirror;
use sisyphus_tls::fetch_metrics;
use tonic::{Request, Response, Status};

use crate::{
    api::grpc::{Frontend, errors},
    env::task::timeout,
    gateway::{GatewayError, GatewayResult, RequestContext},
    machine::MirrorPromotion,
    proto::mirror::{
        CancelPromotionRequest, CancelPromotionResponse, PromoteRequest, PromoteResponse,
        VerifyRequest, VerifyResponse, mirror_server,
    },
};

/// The metric with the number of a member's streams of watches. Some releases of etcd miscount the watches themselves.
const STREAMS: &str = "etcd_debugging_mvcc_watch_stream_total ";

/// The time in which a member of the source must send its metrics.
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);

/// Implementation of the service for mirrors.
pub(super) struct MirrorService {
    pub frontend: Frontend,
    pub mirror: Mirror,
}

#[tonic::async_trait]
impl mirror_server::Mirror for MirrorService {
    async fn verify(
        &self,
        request: Request<VerifyRequest>,
    ) -> Result<Response<VerifyResponse>, Status> {
        self.frontend.admit("Mirror/Verify", &request).await?;
        let page = self.mirror.verify(request.into_inner()).await;
        page.map(Response::new).map_err(errors::of_request)
    }

    async fn promote(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        let context = self.frontend.admit("Mirror/Promote", &request).await?;
        let promotion = self.promotion(request.into_inner(), &context).await;
        let promotion = promotion.map_err(errors::of_request)?;
        Ok(Response::new(PromoteResponse {
            revision: promotion.followed,
            revision_time_ms: promotion.followed_ms,
            is_fenced: promotion.is_fenced,
        }))
    }

    async fn cancel_promotion(
        &self,
        request: Request<CancelPromotionRequest>,
    ) -> Result<Response<CancelPromotionResponse>, Status> {
        let admitted = self.frontend.admit("Mirror/CancelPromotion", &request);
        let cancelled = self.mirror.cancel_promotion(&admitted.await?).await;
        cancelled.map_err(errors::of_request)?;
        Ok(Response::new(CancelPromotionResponse {}))
    }
}

impl MirrorService {
    async fn promotion(
        &self,
        request: PromoteRequest,
        context: &RequestContext,
    ) -> GatewayResult<MirrorPromotion> {
        if request.is_source_lost {
            return self.mirror.promote_without_source(context).await;
        }
        if !request.is_forced
            && let Some((source, members)) = self.mirror.source_members().await?
            && let Err(doubt) = check_abandoned(&source, members).await
        {
            return Err(GatewayError::Invalid(Reason::ReadOnly(format!(
                "{doubt}; a client that stays there reads old values, and believes that it holds its locks: move all clients to the \
                 mirror, or promote with --force"
            ))));
        }
        self.mirror.promote(context).await
    }
}

/// Errors: others than the mirror watch a source with so many members, or may do so.
async fn check_abandoned(source: &Connections, members: usize) -> Result<(), String> {
    let named = source.len();
    if named < members {
        return Err(format!(
            "the source has {members} members, of which --mirror-from names {named}, so its clients cannot be counted"
        ));
    }
    let counts = try_join_all((0..named).map(|at| async move {
        let address = source.address(at);
        let count = count_streams(source, at).await;
        count.map_err(|why| format!("the clients of {address} cannot be counted: {why}"))
    }));
    match counts.await?.iter().sum::<u64>().saturating_sub(1) {
        0 => Ok(()),
        others => Err(format!(
            "the source still has streams of watches beside the mirror's: {others}"
        )),
    }
}

async fn count_streams(source: &Connections, at: usize) -> Result<u64, String> {
    let page = timeout(
        METRICS_TIMEOUT,
        fetch_metrics(source.tls(), source.endpoint(at)),
    )
    .await;
    let (status, page) = page.map_err(|_| "it sends no metrics")??;
    let page = String::from_utf8_lossy(&page);
    let count = page.lines().find_map(|line| line.strip_prefix(STREAMS));
    let count = count.and_then(|it| it.parse().ok());
    count.ok_or_else(|| format!("its metrics, with HTTP status {status}, lack their number"))
}
