//! The data of a restore from a running node: the stream of `Maintenance/Snapshot`, as a file or as a backup.

use std::time::Duration;

use bytes::Bytes;
use sisyphus::{
    api::auth::CommonName,
    backup::{BackupError, BackupManifest, BackupWriter, OWN_FORMAT, SentSnapshot},
    env::{Clock, task::Receiver},
    machine::ROOT,
    migration::ScratchSpace,
    rng::Rng,
    rpc::proto::etcdserverpb::{
        SnapshotRequest, SnapshotResponse, maintenance_server::Maintenance,
    },
    types::{Index, NodeId},
};
use tokio::time::{sleep, timeout};
use tonic::{Request, Status, metadata::MetadataValue};

use super::{
    Backups,
    sources::{RestoreData, RestoreInput, wanted},
};
use crate::{
    oracle::{
        Violation,
        backups::{BackupEvent, OPERATOR},
    },
    plan::RestoreSource,
    world::World,
};

/// The time that a node has for each response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause of an operator who reads slowly.
const SLOW_READ: Duration = Duration::from_millis(300);

/// A snapshot that a node is sending.
struct Download {
    node: NodeId,
    incarnation: u64,
    responses: Receiver<Result<SnapshotResponse, Status>>,
    /// The last entry that was acknowledged before the request.
    acknowledged: Index,
}

/// Returns a request with the client certificate of the root user.
fn as_root<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(CommonName(ROOT.into()));
    request
}

impl Download {
    /// Returns the next bytes, or `None` after the last ones. Errors: the snapshot has ended early.
    async fn next(&mut self, world: &World) -> Result<Option<Bytes>, BackupError> {
        let reason = match timeout(RESPONSE_TIMEOUT, self.responses.recv()).await {
            Ok(Some(Ok(response))) => return Ok(Some(response.blob)),
            Ok(None) if world.is_alive(self.node, self.incarnation) => return Ok(None),
            Ok(Some(Err(status))) => status.message().to_owned(),
            Ok(None) | Err(_) => "the connection is lost".to_owned(),
        };
        Err(BackupError::Unavailable(reason))
    }
}

impl Backups {
    /// Requests a snapshot from the nodes in turn. `None` if none sends one to its end.
    pub(super) async fn download(
        &self,
        source: RestoreSource,
        rng: &mut Rng,
    ) -> Result<Option<RestoreInput>, Violation> {
        let world = self.world.get();
        let is_own = matches!(source, RestoreSource::Saved | RestoreSource::Snapshot);
        let mut nodes = world.node_ids();
        let first = rng.below(nodes.len() as u64);
        nodes.rotate_left(first as usize);
        for node in nodes.into_iter().take(3) {
            let Some(download) = self.request_snapshot(node, is_own).await else {
                continue;
            };
            let description = format!("the snapshot of {node} ({source:?})");
            let wanted = wanted(description, download.acknowledged, Index::MAX);
            let data = match source {
                RestoreSource::Saved => self.save(download, rng).await,
                _ => self.read_file(download, source, rng).await,
            };
            return match data {
                Ok(data) => Ok(Some(RestoreInput {
                    data,
                    wanted,
                    may_fail: false,
                })),
                Err(error @ BackupError::Snapshot(_)) => {
                    let what = format!("{}: {error}", wanted.description);
                    Err(Violation::new("BAK", what))
                }
                Err(_) => Ok(None),
            };
        }
        Ok(None)
    }

    async fn request_snapshot(&self, node: NodeId, is_own: bool) -> Option<Download> {
        let world = self.world.get();
        let node = world.occupant(world.with_node(node, |state| state.machine));
        let acknowledged = world.ask_oracles(|oracles| oracles.acknowledged());
        let mut request = as_root(SnapshotRequest {});
        if is_own {
            let (name, format) = (OWN_FORMAT.0, MetadataValue::from_static(OWN_FORMAT.1));
            request.metadata_mut().insert(name, format);
        }
        let incarnation = world.incarnation(node);
        let (disk, reserve_bytes) = world.server(node)?.scratch_space();
        let response = world.serve(node, true, |_, services| async move {
            let (service, scratch) = (
                services.maintenance.clone(),
                ScratchSpace::new(disk, reserve_bytes),
            );
            service.with_etcd_snapshots(scratch).snapshot(request).await
        })?;
        let response = timeout(RESPONSE_TIMEOUT, response).await.ok()?.ok()?;
        Some(Download {
            node,
            incarnation,
            responses: response.ok()?.into_inner().into_inner(),
            acknowledged,
        })
    }

    /// Reads a snapshot as `etcdctl snapshot save` does.
    async fn read_file(
        &self,
        mut download: Download,
        source: RestoreSource,
        rng: &mut Rng,
    ) -> Result<RestoreData, BackupError> {
        if rng.chance(0.2) {
            sleep(SLOW_READ).await;
        }
        let mut bytes = Vec::new();
        while let Some(blob) = download.next(&self.world.get()).await? {
            bytes.extend_from_slice(&blob);
        }
        Ok(RestoreData::File {
            bytes: bytes.into(),
            is_import: source == RestoreSource::Import,
        })
    }

    /// Saves, verifies and prunes as `sicli backup save --keep` does.
    async fn save(&self, download: Download, rng: &mut Rng) -> Result<RestoreData, BackupError> {
        let world = self.world.get();
        let store = self.object_store(OPERATOR);
        let writer = BackupWriter::begin(&store, &Clock::system(), rng.chance(0.3)).await?;
        let (name, manifest) = self.transfer(download, writer).await?;
        store.verify_or_remove(&name, &manifest, |_| ()).await?;
        self.show_oracles(OPERATOR, BackupEvent::Verified(&name));
        let place = self.state.lock().place.clone();
        if !place.is_intact(&name) {
            return Err(BackupError::Incomplete(name));
        }
        let keep = world.plan.backups.map_or(1, |backups| backups.keep);
        if store.prune(&name, keep).await.is_ok() {
            self.show_oracles(OPERATOR, BackupEvent::Pruned(&name));
        }
        Ok(RestoreData::Stored {
            place,
            name,
            manifest: Box::new(manifest),
            until: None,
        })
    }

    async fn transfer(
        &self,
        mut download: Download,
        mut writer: BackupWriter<'_>,
    ) -> Result<(String, BackupManifest), BackupError> {
        let world = self.world.get();
        let mut snapshot = SentSnapshot::default();
        loop {
            match download.next(&self.world.get()).await {
                Ok(Some(blob)) => snapshot.push(&blob),
                Ok(None) => break,
                Err(error) => return writer.abandon().await.and(Err(error)),
            }
            while let Some(piece) = snapshot.next_piece()? {
                writer.add_piece(piece).await?;
            }
        }
        let cluster = world.cluster_id();
        writer.finish().await?.commit(cluster, None).await
    }
}
