//! The choice between the ways into a cluster.

use std::sync::Arc;

use crate::{
    config::Config,
    env::{Clock, Disk},
    node,
    rpc::peers::PeerSecurity,
    service::{
        Dialer, LocalMember, StartError, bootstrap, options::StartupOptions, ports::ask_peer,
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
        let forced = remove_others(config, disk, &dialer.clock).await;
        forced.map_err(unusable)?;
    }
    let Some(initial) = &options.initial_cluster else {
        return bootstrap(config, disk, dialer).await;
    };
    let ask =
        |peer: &str, is_linearizable| ask_peer(peers.clone(), peer.to_owned(), is_linearizable);
    LocalMember::of_initial_cluster(config, initial.is_existing, disk, dialer, ask).await
}

/// Makes the owner of the data directory the only voter. An empty directory and a single voter stay as they are, so that
/// a flag that is left in a manifest changes nothing until the cluster grows.
async fn remove_others(
    config: &Config,
    disk: &Arc<dyn Disk>,
    clock: &Clock,
) -> Result<(), node::StartError> {
    if node::look(disk.as_ref()).await?.is_none() {
        return Ok(());
    }
    let force = |confirmed| node::force_new_cluster(disk.clone(), &config.limits, clock, confirmed);
    if force(false)
        .await?
        .iter()
        .all(|plan| plan.others.is_empty())
    {
        return Ok(());
    }
    for recovery in force(true).await? {
        tracing::warn!(
            "--force-new-cluster has removed the members {:?}, and the writes after entry {} are lost: never start \
             them on their present data, and remove the flag before you add members",
            recovery.others.iter().map(|id| id.0).collect::<Vec<_>>(),
            recovery.last.index
        );
    }
    Ok(())
}
