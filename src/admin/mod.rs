//! The gRPC services for operators: members, maintenance, users, shards, repairs, mirrors, health and reflection.
//!
//! Tonic's code for streams and codecs is compiled once for each method, and two thirds of all methods are here. No read or
//! write passes through them. So they have a crate of their own, which the profile `release` does not optimise. The
//! handlers of etcd's methods are in [`sisyphus_api`], and are optimised.
//!
//! | module | purpose |
//! |---|---|
//! | `shards`, `repair` | the administration of shards and of their repairs |
//! | `mirror` | the comparison and the promotion of a mirror |
//! | `etcd_additions` | the parts of etcd's protocol that the released types lack |
//! | `health`, `reflection` | the standard services of gRPC |

mod etcd_additions;
mod health;
mod mirror;
mod reflection;
mod repair;
mod shards;

use std::num::NonZero;

// The names by which the files of this crate import other layers.
use sisyphus_api as api;
use sisyphus_base::types;
use sisyphus_cluster::Directory;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_lifecycle::Mirror;
use sisyphus_machine as machine;
use sisyphus_node as node;
use sisyphus_proto::generated as proto;
use tonic::service::Routes;

use self::{
    api::grpc::{AuthService, ClusterService, DiscoveryService, Frontend, MaintenanceService},
    env::{
        Clock,
        task::{Tasks, watch},
    },
    etcd_additions::StatusMethod,
    gateway::Gateway,
    mirror::MirrorService,
    proto::{
        etcdserverpb::{
            auth_server::AuthServer, cluster_server::ClusterServer,
            maintenance_server::MaintenanceServer,
        },
        mirror::mirror_server::MirrorServer,
        repair::repair_server::RepairServer,
        shards::shards_server::ShardsServer,
        sisyphuspb::discovery_server::DiscoveryServer,
    },
    repair::RepairService,
    shards::ShardsService,
};

/// Returns the routes of all these services. The task that follows the node's health ends when `stopping` is true.
pub fn routes(
    frontend: Frontend,
    (gateway, mirror): (Gateway, Mirror),
    directory: Directory,
    (maintenance, quota_bytes): (MaintenanceService, Option<NonZero<u64>>),
    clock: Clock,
    tasks: &mut Tasks,
    stopping: watch::Receiver<bool>,
) -> Routes {
    let members = ClusterService::new(frontend.clone(), directory.clone());
    let status = StatusMethod {
        maintenance: maintenance.clone(),
        gateway: gateway.clone(),
        quota_bytes,
    };
    let routes = Routes::new(ClusterServer::new(members))
        .add_service(DiscoveryServer::new(DiscoveryService::new(
            frontend.clone(),
            directory,
        )))
        .add_service(MaintenanceServer::new(maintenance))
        .add_service(ShardsServer::new(ShardsService {
            frontend: frontend.clone(),
            gateway: gateway.clone(),
        }))
        .add_service(RepairServer::new(RepairService {
            frontend: frontend.clone(),
            gateway: gateway.clone(),
        }))
        .add_service(MirrorServer::new(MirrorService {
            frontend: frontend.clone(),
            mirror,
        }))
        .add_service(AuthServer::new(AuthService::new(frontend.clone())))
        .add_service(health::service(
            tasks,
            gateway,
            clock,
            frontend.answers_as_etcd,
            stopping,
        ));
    reflection::add_to(etcd_additions::add_to(routes, status, frontend))
}
