//! The services and routes of the port for clients.

use std::sync::Arc;

use axum::{http::Uri, response::Response};
use tonic::{Status, service::Routes};

use super::{
    connections::FileShares,
    console,
    dispatch::{ClientHandler, GrpcServices, LongRequests, ServiceHandler},
    http::App,
    json,
    messages::MessageRules,
    ports::Ports,
};
use crate::{
    api::{
        auth::{Authenticator, Passwords},
        grpc::{
            ConcurrencyService, Frontend, KvService, LeaseService, MaintenanceService, WatchService,
        },
    },
    env::task::{Semaphore, Tasks, watch},
    lifecycle::settings::SnapshotFormat,
    migration::ScratchSpace,
    proto::{
        etcdserverpb::{kv_server::KvServer, lease_server::LeaseServer, watch_server::WatchServer},
        v3electionpb::election_server::ElectionServer,
        v3lockpb::lock_server::LockServer,
    },
};

/// Maximum size of a gRPC message in addition to two of the largest values: keys and small operations. The
/// transport rejects larger messages; up to this size, validation names the field that is too large.
const MESSAGE_OVERHEAD: usize = 2 << 20;

impl Ports<'_> {
    /// Returns the state of the HTTP routes.
    pub(super) fn app(&self) -> App {
        let passwords = Passwords::new(self.settings.config.auth.bcrypt_cost);
        let auth = Authenticator::new(self.gateway.clone(), self.tokens.clone(), passwords);
        App::new(
            self.gateway.clone(),
            auth,
            self.metrics.clone(),
            &self.settings.config,
            self.certificates.client.clone(),
        )
        .with_settings(self.settings)
        .with_peers(self.directory.clone(), self.certificates.peer.clone())
        .with_health(self.health.clone(), self.timeline.clone())
    }

    /// Returns the state of gRPC services, which know the callers as the HTTP routes do.
    pub(super) fn frontend(&self, app: &App) -> Frontend {
        let (gateway, auth) = (self.gateway.clone(), app.authenticator().clone());
        let (cluster, limits) = (self.host.status().cluster, &self.settings.config.limits);
        Frontend::new(gateway, auth, cluster, self.host.id(), limits)
    }

    /// Returns the Maintenance service, which sends snapshots in the configured format.
    fn maintenance(&self, frontend: Frontend) -> MaintenanceService {
        let service = MaintenanceService::new(frontend);
        let (disk, reserve_bytes) = self.host.scratch_space();
        let scratch = ScratchSpace::new(disk, reserve_bytes);
        match self.settings.snapshot.format {
            SnapshotFormat::Auto => service.with_snapshots_by_origin(scratch),
            SnapshotFormat::Etcd => service.with_etcd_snapshots(scratch),
            SnapshotFormat::Sisyphus => service,
        }
    }

    /// Returns the handler of all requests of clients.
    pub(super) fn client_handler(
        &self,
        app: App,
        files: FileShares,
        tasks: &mut Tasks,
        stopping: watch::Receiver<bool>,
    ) -> ClientHandler {
        let limits = &self.settings.config.limits;
        let frontend = self
            .frontend(&app)
            .with_etcd_answers(self.settings.startup.initial_cluster.is_some())
            .with_progress_interval(self.settings.api.watch_progress_interval());
        let watches = Arc::new(WatchService::new(frontend.clone(), stopping.clone()));
        let leases = LeaseService::new(frontend.clone(), stopping.clone());
        let queues = ConcurrencyService::new(frontend.clone(), stopping.clone());
        let long_requests = LongRequests::new(self.gateway.clone(), stopping.clone());
        let for_operators = sisyphus_admin::routes(
            frontend.clone(),
            (self.gateway.clone(), self.mirror.clone()),
            self.directory.clone(),
            (
                self.maintenance(frontend.clone()),
                self.settings.startup.quota_bytes,
            ),
            self.clock.clone(),
            tasks,
            stopping,
        );
        let rules = Arc::new(MessageRules {
            gateway: self.gateway.clone(),
            auth: app.authenticator().clone(),
            bytes_max: 2 * limits.value_bytes_max + MESSAGE_OVERHEAD,
        });
        let offload = frontend.offload.clone();
        let kv = KvService::new(frontend);
        let others = for_operators
            .add_service(KvServer::new(kv.clone()))
            .add_service(WatchServer::from_arc(watches.clone()))
            .add_service(LeaseServer::new(leases))
            .add_service(LockServer::new(queues.clone()))
            .add_service(ElectionServer::new(queues));
        let others = Routes::from(others.into_axum_router().fallback(unsupported_method));
        let grpc = Arc::new(GrpcServices {
            kv,
            watches,
            others: others.prepare(),
            rules,
            offload,
            metrics: self.metrics.clone(),
            long_requests,
        });
        let others = json::routes(grpc.clone()).merge(console::routes());
        ClientHandler {
            http: ServiceHandler(app.router(others)),
            grpc,
            reports: Arc::new(Semaphore::new(files.reports)),
        }
    }
}

/// Handles methods of etcd that are not supported.
async fn unsupported_method(uri: Uri) -> Response {
    let method = uri.path();
    Status::unimplemented(format!("etcdserver: {method} is not supported")).into_http()
}
