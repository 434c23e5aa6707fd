//! The first state of a mirror. The sole initial member imports a snapshot of the source, before its first start.

use std::{error::Error, sync::Arc};

use bytes::Bytes;

use super::{
    calls::SourceSnapshot,
    source::{SourceCluster, SourceMember},
};
use crate::{
    backup::SentSnapshot,
    client::ClientSecurity,
    config::{Config, ConfigError},
    env::{Disk, File},
    lifecycle::{Dialer, LocalMember, StartError, bootstrap, founding_member, node_config},
    machine::{MirrorSource, SourceKind},
    migration::{ImportError, ScratchSpace, import_mirror},
    node::{self, DataDirImport, DataDirRestore, NodeConfig},
    types::Revision,
};

/// The failure of a transfer: on the side of the source, in its data, or on the disk.
pub(super) type TransferFailure = Box<dyn Error + Send + Sync>;

/// Determines which member the node is. If it is to found the cluster, it imports the source at these addresses first.
pub(in crate::lifecycle) async fn enter(
    config: &Config,
    disk: &Arc<dyn Disk>,
    dialer: &Dialer,
    addresses: &[String],
    security: ClientSecurity,
) -> Result<LocalMember, StartError> {
    let local = match node::look(disk.as_ref()).await {
        Err(node::StartError::UnfinishedImport) => founding_member(config, &dialer.rng),
        _ => bootstrap(config, disk, dialer).await?,
    };
    if local.founders.get(local.node).is_none() || node::is_confirmed(disk.as_ref()).await? {
        return Ok(local);
    }
    let listed = addresses.join(",");
    let unusable = |problem: &str, remedy: &str| {
        StartError::from(ConfigError::new("mirror.from", &listed, problem, remedy))
    };
    let failed = |error: &dyn std::fmt::Display| {
        let remedy = "check the addresses, the certificates, the login of a root user and the free space, and start again";
        unusable(&format!("cannot be imported: {error}"), remedy)
    };
    let source = SourceCluster::new(addresses, security, None).map_err(|error| failed(&error))?;
    let member = source.member().await.map_err(|error| failed(&error))?;
    if member.cluster() == config.cluster_id() {
        let remedy = "give the mirror another name with --cluster";
        return Err(unusable("is a cluster of this name", remedy));
    }
    if !(member.fences().await.map_err(|error| failed(&error))?).is_empty() {
        let remedy = "follow the cluster that has taken its place; to return to that one, start this node with --join";
        return Err(unusable("is fenced by the promotion of a mirror", remedy));
    }

    tracing::info!("importing a snapshot of {listed}");
    let tag = dialer.rng.fork("mirror").next_u64() as u32;
    let now_ms = dialer.clock.wall_ms();
    let mirrored = MirrorSource::new(member.cluster(), member.kind(), listed.clone(), tag, now_ms);
    let imported = Box::pin(import(&member, mirrored, node_config(config, &local), disk)).await;
    let revision = imported.map_err(|error| failed(&error))?;
    tracing::info!("imported revision {revision}; this cluster is a mirror of {listed}");
    bootstrap(config, disk, dialer).await
}

/// Writes the data directory. Returns the revision of the snapshot.
async fn import(
    member: &SourceMember<'_>,
    mirrored: MirrorSource,
    config: NodeConfig,
    disk: &Arc<dyn Disk>,
) -> Result<Revision, TransferFailure> {
    let mut snapshot = member.snapshot().await?;
    // The directory stays as it is unless the source permits the snapshot.
    let first = snapshot.next().await?;
    DataDirImport::prepare(config.clone(), disk.clone()).await?;
    if mirrored.kind == SourceKind::Etcd {
        let file = download(first, snapshot, &ScratchSpace::new(disk.clone(), 0)).await?;
        let summary = import_mirror(file, mirrored, config, disk.clone()).await?;
        return Ok(summary.revision);
    }
    let mut restore = DataDirRestore::begin(config, disk.clone()).await?;
    let mut sent = SentSnapshot::default();
    let mut part = first;
    while let Some(bytes) = part {
        sent.push(&bytes);
        while let Some(piece) = sent.next_piece()? {
            restore.add_piece(&piece).await?;
        }
        part = snapshot.next().await?;
    }
    if !sent.is_intact() {
        return Err(ImportError::WrongChecksum.into());
    }
    let mut restored = restore.finish().await?;
    restored.state.make_mirror(mirrored);
    Ok(restored.accept(0).await?)
}

/// Stores the `first` bytes of a snapshot, and its rest, in a temporary file.
pub(super) async fn download(
    first: Option<Bytes>,
    mut rest: SourceSnapshot<'_>,
    scratch: &ScratchSpace,
) -> Result<Arc<dyn File>, TransferFailure> {
    let mut file = scratch.file();
    let mut part = first;
    while let Some(bytes) = part {
        file.append(&bytes).await?;
        part = rest.next().await?;
    }
    Ok(file.into_file().ok_or(ImportError::NoChecksum)?)
}
