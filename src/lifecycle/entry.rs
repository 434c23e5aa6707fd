//! The choice between the ways into a cluster.

use std::sync::Arc;

use super::{Dialer, LocalMember, StartError, assembly::remove_other_members, bootstrap};
use crate::{
    config::{Config, ConfigError},
    env::Disk,
    node,
    proto::etcdserverpb::MemberListResponse,
    types::Endpoint,
};

/// The part of etcd's settings for members that [`Config`] has no fields for.
#[derive(Clone, Debug, PartialEq)]
pub struct InitialCluster {
    /// True if an empty data directory takes a prepared place instead of founding the cluster.
    pub is_existing: bool,
    /// The advertised URL for clients. It may be a plain one although another one is encrypted.
    pub client_url: Endpoint,
    /// A fault of the initial settings. It is an error only for an empty data directory, since others ignore them.
    pub fault: Option<ConfigError>,
}

/// Determines which member the node is. With etcd's settings, `config` receives the id of the cluster. `ask` is as for
/// [`LocalMember::of_initial_cluster`].
pub async fn enter<F: Future<Output = Result<MemberListResponse, String>> + Send + 'static>(
    config: &mut Config,
    initial: Option<&InitialCluster>,
    forces_new_cluster: bool,
    disk: &Arc<dyn Disk>,
    dialer: &Dialer,
    ask: impl Fn(&str, bool) -> F,
) -> Result<LocalMember, StartError> {
    let unusable = |error| StartError::Node {
        dir: config.data_dir.display().to_string(),
        error,
    };
    if let Some(fault) = initial.and_then(|initial| initial.fault.clone())
        && node::look(disk.as_ref()).await.map_err(unusable)?.is_none()
    {
        return Err(fault.into());
    }
    if forces_new_cluster {
        let forced = remove_other_members(config, disk, &dialer.clock).await;
        forced.map_err(unusable)?;
    }
    let Some(initial) = initial else {
        return bootstrap(config, disk, dialer).await;
    };
    LocalMember::of_initial_cluster(config, initial.is_existing, disk, dialer, ask).await
}
