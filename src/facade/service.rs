//! A node with its interfaces for clients and operators. [`sisyphus_server`], [`sisyphus_api`] and [`sisyphus_lifecycle`] document its design.

pub use sisyphus_api::{request_id, write_identity};
pub use sisyphus_lifecycle::{
    Dialer, LocalMember, MembershipSync, StartError, bootstrap, cluster_view, founding_member,
    load_members, node_config,
};
pub use sisyphus_server::{Addresses, Listeners, RESERVED_FILES, Server, has_started};

// The names of release 0.1.
pub use sisyphus_lifecycle::{
    LocalMember as Entry, MembershipSync as Presence, cluster_view as me,
    load_members as recall_members, node_config as settings,
};

/// The identification of callers.
pub mod auth {
    pub use sisyphus_api::auth::{
        Authenticator, CommonName, Credentials, Passwords, Tokens, common_name,
    };
}

/// The handlers of etcd's gRPC API.
pub mod grpc {
    pub use sisyphus_api::grpc::{
        AuthService, ClusterService, ConcurrencyService, Frontend, KvService, LeaseService,
        MaintenanceService, WatchService, WatchSession, WatchStreams,
    };

    // The names of release 0.1.
    pub use sisyphus_api::grpc::Frontend as Face;
}

/// The HTTP API.
pub mod http {
    pub use sisyphus_server::http::App;
}

/// Prometheus metrics.
pub mod metrics {
    pub use sisyphus_server::metrics::{BackupMetrics, GrpcCall, Metrics};
}
