//! The choice between the ways into a cluster.

use std::sync::Arc;

use crate::{
    config::Config,
    env::Disk,
    node,
    rpc::peers::PeerSecurity,
    service::{
        Dialer, LocalMember, StartError, assembly::remove_other_members, bootstrap,
        options::StartupOptions, ports::ask_peer,
    },
};

/// Determines which member the node is. With etcd's settings, `config` receives the id of the cluster.
pub(super) async fn enter(
    config: &mut Config,
    options: &StartupOptions,
    disk: &Arc<dyn Disk>,
    dialer: &Dialer,
    peers: &PeerSecurity,
) -> Result<LocalMember, StartError> {
    let unusable = |error| StartError::Node {
        dir: config.data_dir.display().to_string(),
        error,
    };
    if let Some(fault) = options.initial_fault()
        && node::look(disk.as_ref()).await.map_err(unusable)?.is_none()
    {
        return Err(fault.into());
    }
    if options.force_new_cluster {
        let forced = remove_other_members(config, disk, &dialer.clock).await;
        forced.map_err(unusable)?;
    }
    let Some(initial) = &options.initial_cluster else {
        return bootstrap(config, disk, dialer).await;
    };
    let ask =
        |peer: &str, is_linearizable| ask_peer(peers.clone(), peer.to_owned(), is_linearizable);
    LocalMember::of_initial_cluster(config, initial.is_existing, disk, dialer, ask).await
}
