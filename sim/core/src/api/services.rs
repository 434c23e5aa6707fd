//! The gRPC services of a node, and the dispatch of a request to its handler.

use sisyphus::{
    api::grpc::{
        AuthService, ClusterService, ConcurrencyService, DiscoveryService, Frontend, KvService,
        LeaseService, MaintenanceService, WatchService,
    },
    cluster::Directory,
    gateway::Gateway,
    rpc::proto::{
        etcdserverpb::{
            auth_server::Auth, cluster_server::Cluster, kv_server::Kv, lease_server::Lease,
            maintenance_server::Maintenance, watch_server::Watch,
        },
        v3electionpb::election_server::Election,
        v3lockpb::lock_server::Lock,
    },
};
use tokio::sync::mpsc::Receiver;
use tonic::{
    Request, Response, Status, Streaming,
    codegen::{
        BoxStream,
        tokio_stream::{StreamExt, wrappers::ReceiverStream},
    },
};

use super::{ApiRequest, ApiResponse, CallerConnections, RedisFrontEnd};

/// The services of one process.
pub(crate) struct Services {
    pub gateway: Gateway,
    /// The Redis front end, in runs with such clients.
    pub redis: Option<RedisFrontEnd>,
    pub connections: CallerConnections,
    pub kv: KvService,
    pub auth: AuthService,
    pub cluster: ClusterService,
    pub discovery: DiscoveryService,
    pub maintenance: MaintenanceService,
    watch: WatchService,
    lease: LeaseService,
    concurrency: ConcurrencyService,
}

impl Services {
    /// Creates the services. Their streams end when `stopping` becomes true, or loses its sender.
    pub fn new(
        gateway: Gateway,
        frontend: Frontend,
        directory: Directory,
        stopping: sisyphus::env::watch::Receiver<bool>,
        redis: Option<RedisFrontEnd>,
        connections: CallerConnections,
    ) -> Self {
        Services {
            gateway,
            redis,
            connections,
            kv: KvService::new(frontend.clone()),
            auth: AuthService::new(frontend.clone()),
            cluster: ClusterService::new(frontend.clone(), directory.clone()),
            discovery: DiscoveryService::new(frontend.clone(), directory),
            maintenance: MaintenanceService::new(frontend.clone()),
            watch: WatchService::new(frontend.clone(), stopping.clone()),
            lease: LeaseService::new(frontend.clone(), stopping.clone()),
            concurrency: ConcurrencyService::new(frontend, stopping),
        }
    }

    /// Executes a call that has one response, or a stream of them that ends by itself.
    pub async fn call(&self, request: Request<ApiRequest>) -> Result<ApiResponse, Status> {
        let (metadata, extensions, message) = request.into_parts();
        macro_rules! dispatch {
            ($($method:ident => $service:ident.$handler:ident,)*) => {
                match message {
                    $(ApiRequest::$method(message) => {
                        let request = Request::from_parts(metadata, extensions, message);
                        ApiResponse::$method(self.$service.$handler(request).await?.into_inner())
                    })*
                    ApiRequest::RangeStream(message) => {
                        let request = Request::from_parts(metadata, extensions, message);
                        ApiResponse::RangeStream(collect(self.kv.range_stream(request).await?).await?)
                    }
                    ApiRequest::Snapshot(message) => {
                        let request = Request::from_parts(metadata, extensions, message);
                        ApiResponse::Snapshot(collect(self.maintenance.snapshot(request).await?).await?)
                    }
                    ApiRequest::Watch(_) | ApiRequest::LeaseKeepAlive(_) | ApiRequest::Observe(_) => {
                        unreachable!("a stream is opened")
                    }
                }
            };
        }
        Ok(dispatch! {
            Range => kv.range,
            Put => kv.put,
            DeleteRange => kv.delete_range,
            Txn => kv.txn,
            Compact => kv.compact,
            LeaseGrant => lease.lease_grant,
            LeaseRevoke => lease.lease_revoke,
            LeaseTimeToLive => lease.lease_time_to_live,
            LeaseLeases => lease.lease_leases,
            MemberAdd => cluster.member_add,
            MemberRemove => cluster.member_remove,
            MemberUpdate => cluster.member_update,
            MemberPromote => cluster.member_promote,
            MemberList => cluster.member_list,
            Alarm => maintenance.alarm,
            Status => maintenance.status,
            MoveLeader => maintenance.move_leader,
            Defragment => maintenance.defragment,
            Hash => maintenance.hash,
            HashKv => maintenance.hash_kv,
            AuthEnable => auth.auth_enable,
            AuthDisable => auth.auth_disable,
            AuthStatus => auth.auth_status,
            Authenticate => auth.authenticate,
            UserAdd => auth.user_add,
            UserGet => auth.user_get,
            UserList => auth.user_list,
            UserDelete => auth.user_delete,
            UserChangePassword => auth.user_change_password,
            UserGrantRole => auth.user_grant_role,
            UserRevokeRole => auth.user_revoke_role,
            RoleAdd => auth.role_add,
            RoleGet => auth.role_get,
            RoleList => auth.role_list,
            RoleDelete => auth.role_delete,
            RoleGrantPermission => auth.role_grant_permission,
            RoleRevokePermission => auth.role_revoke_permission,
            Lock => concurrency.lock,
            Unlock => concurrency.unlock,
            Campaign => concurrency.campaign,
            Proclaim => concurrency.proclaim,
            Leader => concurrency.leader,
            Resign => concurrency.resign,
        })
    }

    /// Opens a stream of the kind of `request`. The messages of the client, if the method has any, are `messages`.
    pub async fn open(
        &self,
        request: Request<ApiRequest>,
        messages: Receiver<ApiRequest>,
    ) -> Result<BoxStream<ApiResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        macro_rules! streaming {
            ($method:ident) => {{
                let messages = ReceiverStream::new(messages).map(|message| match message {
                    ApiRequest::$method(message) => Ok(message),
                    other => unreachable!("{other} is sent on the wrong stream"),
                });
                Request::from_parts(
                    metadata,
                    extensions,
                    Streaming::from_stream(Box::pin(messages)),
                )
            }};
        }
        Ok(match message {
            ApiRequest::Watch(_) => boxed(
                self.watch.watch(streaming!(Watch)).await?,
                ApiResponse::Watch,
            ),
            ApiRequest::LeaseKeepAlive(_) => {
                let opened = self.lease.lease_keep_alive(streaming!(LeaseKeepAlive));
                boxed(opened.await?, ApiResponse::LeaseKeepAlive)
            }
            ApiRequest::Observe(message) => {
                let request = Request::from_parts(metadata, extensions, message);
                boxed(
                    self.concurrency.observe(request).await?,
                    ApiResponse::Observe,
                )
            }
            other => unreachable!("{other} opens no stream"),
        })
    }
}

type ResponseStream<T> = Response<ReceiverStream<Result<T, Status>>>;

fn boxed<T: Send + 'static>(
    stream: ResponseStream<T>,
    wrap: fn(T) -> ApiResponse,
) -> BoxStream<ApiResponse> {
    Box::pin(stream.into_inner().map(move |message| message.map(wrap)))
}

/// Reads a stream to its end. Time passes after each message, so that the store can change between two pages.
async fn collect<T>(stream: ResponseStream<T>) -> Result<Vec<T>, Status> {
    let (mut stream, mut messages) = (stream.into_inner(), Vec::new());
    while let Some(message) = stream.next().await {
        messages.push(message?);
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    Ok(messages)
}
