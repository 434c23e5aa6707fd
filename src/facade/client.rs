//! A client of the cluster: that of the package [`sisyphus_client`]. It uses etcd's protocol, so it works with etcd as well.

pub use sisyphus_client::{
    Client, ClientError, ClientSecurity, Compared, Connections, Deleted, Got, Login, ScanPage,
    ScanRequest, Stored,
};

// The names of release 0.1.
pub use sisyphus_client::ScanRequest as Scan;
