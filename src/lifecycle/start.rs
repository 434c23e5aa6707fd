//! The start of a node: its data directory, its member, its replicas, its background tasks, and its ports.

use std::sync::Arc;

use super::{
    AssembledNode, Dialer, LocalMember, MembershipSync, Mirror, PeerPorts, Platform, StartError,
    bootstrap, cluster_view, etcd_directory::DirectoryOpening, load_members, mirror, node_config,
    settings::Settings,
};
use crate::{
    client::ClientSecurity,
    cluster::Directory,
    config::Config,
    env::{
        Clock, Disk,
        task::{Tasks, boxed},
    },
    gateway::Gateway,
    node::{self, Environment, Node, NodeConfig, NodeOptions},
};

/// Starts a node once. [`Supervisor`](super::Supervisor) also applies its memory budget, and starts it again.
pub async fn start(
    settings: &Settings,
    platform: &mut impl Platform,
) -> Result<AssembledNode, StartError> {
    let (startup, dialer) = (&settings.startup, platform.dialer());
    let listed_url = (startup.initial_cluster.as_ref()).map(|initial| initial.client_url.clone());
    let opening = DirectoryOpening {
        config: &settings.config,
        access: platform.directory(),
        has_etcd_settings: listed_url.is_some(),
        serves_etcd_jobs: settings.snapshot.is_for_etcd(),
        rng: dialer.rng.fork("opening"),
    };
    let disk = opening.open().await?;
    let source_security = platform.source_security();
    let (config, local) = boxed(enter(
        settings,
        &disk,
        &dialer.fork("entry"),
        platform.peer_ports(),
        source_security.clone().unwrap_or_default(),
    ))
    .await?;

    let process = dialer.rng.fork("process").next_u64();
    let directory = Directory::of_process(
        cluster_view(&config, &local),
        dialer.clock.clone(),
        Some(process),
    );
    if listed_url.is_some() {
        // The configured URL is an initial one. The log, which is not open yet, has the present one.
        directory.set_peer_url(None);
    }
    directory.set_former_dirs(node::former_data_dirs(&disk).await?);
    let attached = platform.connect(&local, &directory).await;

    let node = NodeConfig {
        supported_version: attached.supported_version,
        ..node_config(&config, &local)
    };
    let environment = Environment {
        disk: disk.clone(),
        transport: attached.transport,
        clock: dialer.clock.clone(),
        rng: dialer.rng.fork("host"),
        observer: attached.observer,
    };
    let options = NodeOptions {
        compaction_interval_ms: startup.compaction_interval_ms,
        zone: startup.zone.clone(),
        learners_max: startup.max_learners,
    };
    let host = Node::start_with(node, environment, options).await;
    let host = host.map_err(|error| StartError::in_data_dir(&config, error))?;
    load_members(&host, &directory);
    let mut gateway = Gateway::new(host.clone(), dialer.clock.clone(), config.limits.clone());
    if let Some(most) = startup.max_txn_ops {
        gateway = gateway.with_operations_max(most.get());
    }
    let mirror = Mirror::new(
        host.clone(),
        &mut gateway,
        settings.mirror.addresses(),
        source_security.clone().unwrap_or_default(),
        dialer.clock.clone(),
    );

    let mut node = AssembledNode {
        host,
        gateway,
        mirror,
        directory,
        disk,
        cluster: config.cluster.clone(),
        tasks: Tasks::default(),
        archiver: None,
        orchestrator: attached.orchestrator,
    };
    if let Some((target, schedule)) = attached.backups.zip(config.backup.clone()) {
        node.begin_backups(target, schedule, local.data_dir_id, dialer.clock.clone());
    }
    let sync = MembershipSync {
        host: node.host.clone(),
        gateway: node.gateway.clone(),
        directory: node.directory.clone(),
        config,
        local,
        dialer: dialer.fork("presence"),
    };
    match listed_url {
        Some(url) => sync.begin_listed(url, platform.peer_ports(), &mut node.tasks),
        None => sync.begin(&mut node.tasks),
    }
    if let Some(orchestrator) = node.orchestrator.clone() {
        (node.tasks).spawn(orchestrator.maintain(node.host.clone(), node.gateway.clone()));
    }
    if let Some(shards) = startup.shards.filter(|shards| *shards > 1) {
        (node.tasks).spawn(
            node.gateway
                .clone()
                .split_from_size(shards, startup.split_at_bytes),
        );
    }
    if source_security.is_some() {
        node.tasks.spawn(node.mirror.clone().run());
    }
    platform.serve(settings, &mut node).await;
    Ok(node)
}

/// Determines which member the node is. Returns it with the configuration that has the id of its cluster, which etcd's settings lack.
async fn enter(
    settings: &Settings,
    disk: &Arc<dyn Disk>,
    dialer: &Dialer,
    ports: Arc<dyn PeerPorts>,
    source_security: ClientSecurity,
) -> Result<(Config, LocalMember), StartError> {
    let (mut config, startup) = (settings.config.clone(), &settings.startup);
    let unusable = |error| StartError::in_data_dir(&settings.config, error);
    if let Some(fault) = startup.initial_fault.clone()
        && node::look(disk.as_ref()).await.map_err(unusable)?.is_none()
    {
        return Err(fault.into());
    }
    if startup.force_new_cluster {
        let forced = remove_other_members(&config, disk, &dialer.clock).await;
        forced.map_err(unusable)?;
    }
    let source = settings.mirror.addresses();
    let local = match &startup.initial_cluster {
        None if !source.is_empty() => {
            boxed(mirror::enter(
                &config,
                disk,
                dialer,
                &source,
                source_security,
            ))
            .await?
        }
        None => bootstrap(&config, disk, dialer).await?,
        Some(initial) => {
            LocalMember::of_initial_cluster(&mut config, initial.is_existing, disk, dialer, &ports)
                .await?
        }
    };
    Ok((config, local))
}

/// Makes the owner of the data directory the only voter. An empty directory and a single voter stay as they are, so that
/// a flag that is left in a manifest changes nothing until the cluster grows.
pub async fn remove_other_members(
    config: &Config,
    disk: &Arc<dyn Disk>,
    clock: &Clock,
) -> Result<(), node::StartError> {
    if node::look(disk.as_ref()).await?.is_none() {
        return Ok(());
    }
    let force = |confirmed| node::force_new_cluster(disk.clone(), &config.limits, clock, confirmed);
    let is_alone = force(false)
        .await?
        .iter()
        .all(|plan| plan.others.is_empty());
    // With its old id it would take the backups of the lost cluster for its own.
    if is_alone && !node::is_force_unfinished(disk).await? {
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
