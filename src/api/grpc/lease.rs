//! etcd's Lease service.

use tonic::{
    Request, Response, Status, Streaming, codegen::tokio_stream::wrappers::ReceiverStream,
};

use super::{Frontend, errors, frontend::credentials};
use crate::{
    api::{
        auth::Credentials,
        etcd::{not_done, signed},
    },
    env::{
        rare,
        task::{channel, oneshot, select, spawn, watch},
    },
    gateway::LEASE_TTL_MAX,
    machine::Access,
    proto::etcdserverpb::{
        LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
        LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
        LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, lease_server::Lease,
    },
};

/// The number of keep-alives of a stream that are in progress at a time.
const RENEWALS_MAX: usize = 256;

/// The number of responses that wait for a client. They are sent together.
const RESPONSES_AHEAD: usize = 256;

/// The remaining time in the response about a lease that does not exist.
const NO_LEASE: i64 = -1;

/// Implementation of etcd's Lease service.
#[derive(Clone)]
pub struct LeaseService {
    frontend: Frontend,
    stopping: watch::Receiver<bool>,
}

type Renewal = Result<LeaseKeepAliveResponse, Status>;

impl LeaseService {
    /// Creates the service. Its streams end when `stopping` becomes true.
    pub fn new(frontend: Frontend, stopping: watch::Receiver<bool>) -> Self {
        LeaseService { frontend, stopping }
    }

    /// Renews a lease. A duration of 0 in the response tells that it has ended.
    async fn renew(&self, id: i64, credentials: &Credentials) -> Renewal {
        let context = self.frontend.message_context(credentials).await;
        let context = context.map_err(errors::of_request)?;
        let renewed = self.frontend.gateway.lease_keep_alive(id, &context).await;
        let renewed = renewed.map_err(errors::of_request)?;
        Ok(LeaseKeepAliveResponse {
            header: self.frontend.local_header().encode(),
            id,
            ttl: renewed.map_or(0, |time| signed(time.granted_s)),
        })
    }
}

#[tonic::async_trait]
impl Lease for LeaseService {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let context = self.frontend.admit("Lease/LeaseGrant", &request).await?;
        let LeaseGrantRequest { ttl, id } = request.into_inner();
        // As in etcd, a negative duration is the shortest one.
        let ttl_s = u64::try_from(ttl).unwrap_or(0);
        if ttl_s > LEASE_TTL_MAX {
            let status = Status::out_of_range("etcdserver: too large lease TTL");
            return Err(not_done(status));
        }
        let granted = self.frontend.gateway.lease_grant(id, ttl_s, &context).await;
        let (id, ttl_s, written) = granted.map_err(errors::of_request)?;
        Ok(Response::new(LeaseGrantResponse {
            header: self.frontend.header_of(&written),
            id,
            ttl: signed(ttl_s),
            error: String::new(),
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let context = self.frontend.admit("Lease/LeaseRevoke", &request).await?;
        let id = request.into_inner().id;
        let revoked = self.frontend.gateway.lease_revoke(id, &context).await;
        let written = revoked.map_err(errors::of_request)?;
        let header = self.frontend.header_of(&written);
        Ok(Response::new(LeaseRevokeResponse { header }))
    }

    type LeaseKeepAliveStream = ReceiverStream<Renewal>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        self.frontend
            .admit("Lease/LeaseKeepAlive", &request)
            .await?;
        let credentials = credentials(&request);
        let interruption =
            self.frontend
                .interruption(request.metadata(), false, self.stopping.clone());
        let mut requests = request.into_inner();
        let (responses, stream) = channel(rare::bound("responses of renewals", RESPONSES_AHEAD, 1));
        // Renewals run side by side. Their responses keep the order of the requests.
        let (renewals, mut renewed) = channel::<oneshot::Receiver<Renewal>>(rare::bound(
            "renewals of a stream",
            RENEWALS_MAX,
            1,
        ));
        let service = self.clone();
        spawn(async move {
            while let Some(request) = requests.message().await.transpose() {
                let (done, renewal) = oneshot::channel();
                if renewals.send(renewal).await.is_err() {
                    return;
                }
                let id = match request {
                    Ok(request) => request.id,
                    Err(status) => return drop(done.send(Err(status))),
                };
                let (service, credentials) = (service.clone(), credentials.clone());
                spawn(async move { drop(done.send(service.renew(id, &credentials).await)) });
            }
        });
        spawn(async move {
            let respond = async {
                while let Some(renewal) = renewed.recv().await
                    && let Ok(response) = renewal.await
                {
                    let has_failed = response.is_err();
                    if responses.send(response).await.is_err() || has_failed {
                        return;
                    }
                }
            };
            select! {
                biased;
                status = interruption => drop(responses.send(Err(status)).await),
                () = respond => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let context = self
            .frontend
            .admit("Lease/LeaseTimeToLive", &request)
            .await?;
        let LeaseTimeToLiveRequest { id, keys } = request.into_inner();
        let gateway = &self.frontend.gateway;
        let time = gateway.lease_time_to_live(id, &context).await;
        let time = time.map_err(errors::of_request)?;
        let keys = match keys && time.is_some() {
            true => gateway.attached_keys(id, Access::Read, &context).await,
            false => Ok(Vec::new()),
        };
        Ok(Response::new(LeaseTimeToLiveResponse {
            header: self.frontend.local_header().encode(),
            id,
            ttl: time.map_or(NO_LEASE, |time| signed(time.remaining_s)),
            granted_ttl: time.map_or(0, |time| signed(time.granted_s)),
            keys: keys.map_err(errors::of_request)?,
        }))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let context = self.frontend.admit("Lease/LeaseLeases", &request).await?;
        let leases = self.frontend.gateway.lease_ids(&context).await;
        let leases = leases.map_err(errors::of_request)?.into_iter();
        Ok(Response::new(LeaseLeasesResponse {
            header: self.frontend.local_header().encode(),
            leases: leases.map(|id| LeaseStatus { id }).collect(),
        }))
    }
}
