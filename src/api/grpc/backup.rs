//! Backups: the state of a node as a stream of bytes, for `etcdctl snapshot save`.
//!
//! ```text
//! backup   contents | zeros up to a multiple of 512 bytes | SHA-256 of everything before it (32 bytes)
//! ```
//!
//! The contents are the chunks that nodes send each other (`machine/snapshot/chunk`), or a database of etcd (`migration/export`).
//! Padding and hash are as in etcd's backups: `etcdctl` accepts no file of another size. A backup that fails ends with an error
//! in place of the hash.

use std::time::Duration;

use bytes::Bytes;
use ring::digest::{Context, SHA256};
use tonic::{Code, Status, metadata::MetadataMap};

use super::{Frontend, MaintenanceService, errors, frontend::requires_leader};
use crate::{
    api::etcd::{ETCD_CLUSTER_VERSION, not_done, reason_of},
    backup::{OWN_FORMAT, piece_bytes},
    env::{
        rare,
        task::{OwnedSemaphorePermit, Receiver, Sender, channel, timeout, yield_now},
    },
    gateway::admission::spawn_for_client,
    gateway::with_snapshot_remedy,
    machine::{Caller, Snapshot},
    migration::{ExportError, ScratchSpace, SortingExport},
    node::RequestError,
    proto::etcdserverpb::{ResponseHeader, SnapshotResponse},
};

/// The size of the blocks to which a backup is padded.
const BLOCK_BYTES: usize = 512;

/// The time that a client may take to read a chunk.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

type Part = Result<SnapshotResponse, Status>;

/// The format of backups for clients that ask for none.
#[derive(Clone, Default)]
pub(super) struct BackupFormat {
    /// The place where a database of etcd is sorted; `None` for chunks.
    etcd: Option<ScratchSpace>,
    /// True if only a cluster that began with the data of an etcd sends a database.
    follows_origin: bool,
}

impl MaintenanceService {
    /// Returns the service with snapshots in etcd's format if the cluster was imported from etcd.
    #[doc(hidden)]
    pub fn with_snapshots_by_origin(mut self, scratch: ScratchSpace) -> Self {
        self.format.follows_origin = true;
        self.with_etcd_snapshots(scratch)
    }

    /// Returns the service with snapshots in etcd's format, which are sorted in `scratch`.
    #[doc(hidden)]
    pub fn with_etcd_snapshots(mut self, scratch: ScratchSpace) -> Self {
        self.format.etcd = Some(scratch);
        self
    }
}

impl BackupFormat {
    /// Begins to send a backup, which holds the permit until its end. Errors: this node cannot.
    pub async fn send(
        &self,
        frontend: &Frontend,
        request: &MetadataMap,
        permit: OwnedSemaphorePermit,
    ) -> Result<Receiver<Part>, Status> {
        let snapshot = frontend.gateway.snapshot().await;
        let snapshot = snapshot.map_err(|error| match error {
            RequestError::Unavailable(reason) => not_repeated(format!("etcdserver: {reason}")),
            error => errors::of_request(error),
        })?;
        let (parts, stream) = channel(2);
        let end = parts.clone().try_reserve_owned();
        let end = end.expect("a new queue has room");
        let (name, own) = OWN_FORMAT;
        let is_own = request.get(name).is_some_and(|format| format == own)
            || self.follows_origin && !frontend.gateway.began_in_etcd();
        let etcd = self.etcd.clone().filter(|_| !is_own);
        // etcd sends none.
        let has_header = etcd.is_none() || !frontend.answers_as_etcd;
        let backup = Backup {
            header: frontend.local_header().encode().filter(|_| has_header),
            frontend: frontend.clone(),
            parts,
            hash: Context::new(&SHA256),
            bytes: 0,
            total_bytes: 0,
            _permit: permit,
        };
        spawn_for_client(async move {
            // The error has its own place in the queue, because a stream that just ends would count as complete.
            if let Some(status) = backup.run(snapshot, etcd).await {
                end.send(Err(status));
            }
        });
        Ok(stream)
    }
}

/// Converts the error of a node that cannot tell yet whether the caller may have a backup.
pub(super) fn refused_for_good(status: Status, request: &MetadataMap) -> Status {
    // A caller that requires a leader has asked for the usual error.
    if status.code() != Code::Unavailable || requires_leader(request) {
        return status;
    }
    let reason = reason_of(&status).unwrap_or(status.message());
    not_repeated(format!("etcdserver: {}", with_snapshot_remedy(reason)))
}

/// Returns an error that etcd's client shows. It repeats a call that is unavailable without end.
fn not_repeated(message: String) -> Status {
    not_done(Status::failed_precondition(message))
}

/// A backup in progress.
struct Backup {
    frontend: Frontend,
    header: Option<ResponseHeader>,
    parts: Sender<Part>,
    /// The hash of everything sent so far.
    hash: Context,
    /// The number of bytes sent so far.
    bytes: usize,
    /// The length of the contents; 0 if it is not known ahead.
    total_bytes: usize,
    _permit: OwnedSemaphorePermit,
}

/// The reason why a backup ends early.
enum BackupEnd {
    /// The client has gone.
    ClientGone,
    /// The client does not read.
    ClientSlow,
    /// The contents cannot be produced.
    Failed(ExportError),
}

impl Backup {
    /// Sends everything. Returns the error for the client, if there is one.
    async fn run(mut self, snapshot: Snapshot, etcd: Option<ScratchSpace>) -> Option<Status> {
        let sent = match etcd {
            Some(scratch) => {
                self.send_database(SortingExport::new(snapshot, &scratch))
                    .await
            }
            None => self.send_chunks(snapshot).await,
        };
        match sent.err()? {
            BackupEnd::ClientGone => None,
            BackupEnd::ClientSlow => Some(Status::deadline_exceeded(format!(
                "etcdserver: the snapshot was not read for {CLIENT_TIMEOUT:?}"
            ))),
            BackupEnd::Failed(error) => Some(self.explain(error).await),
        }
    }

    async fn send_chunks(&mut self, mut snapshot: Snapshot) -> Result<(), BackupEnd> {
        while let Some(chunk) = self.step(snapshot.next_chunk(piece_bytes())).await? {
            self.send(chunk).await?;
        }
        self.send_hash().await
    }

    async fn send_database(&mut self, mut export: SortingExport) -> Result<(), BackupEnd> {
        while self.step(export.step()).await? {}
        let export = export.finish();
        let mut trial = self.step(export.pages()).await?;
        while let Some(pages) = self.step(trial.next()).await? {
            self.total_bytes += pages.len();
        }
        self.total_bytes += trial.first.len();
        self.send(trial.first).await?;
        let mut layout = self.step(export.pages()).await?;
        while let Some(mut pages) = self.step(layout.next()).await? {
            // A page with a large value exceeds the messages that clients accept.
            while !pages.is_empty() {
                self.send(pages.split_to(pages.len().min(piece_bytes())))
                    .await?;
            }
        }
        self.send_hash().await
    }

    /// Does a piece of work when that delays nobody, unless the client has gone.
    async fn step<T, E: Into<ExportError>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, BackupEnd> {
        yield_now().await;
        if self.parts.is_closed() {
            return Err(BackupEnd::ClientGone);
        }
        let _turn = self.frontend.gateway.scan_turn().await;
        work.await.map_err(|error| BackupEnd::Failed(error.into()))
    }

    async fn explain(&self, error: ExportError) -> Status {
        let error = match error {
            ExportError::State(error) => {
                let gateway = &self.frontend.gateway;
                return errors::of_request(
                    gateway.read_error(error.into(), &Caller::Cluster).await,
                );
            }
            ExportError::Scratch(error) => error,
        };
        let reason = format!(
            "a snapshot in etcd's format cannot be sorted in the data directory: {error}; free as much space as the data \
             takes uncompressed, ask another member, or use `sicli backup save`"
        );
        tracing::warn!("{reason}");
        match error.is_full() {
            true => Status::resource_exhausted(format!("etcdserver: {reason}")),
            false => Status::internal(format!("etcdserver: {reason}")),
        }
    }

    async fn send_hash(&mut self) -> Result<(), BackupEnd> {
        let padding = self.bytes.next_multiple_of(BLOCK_BYTES) - self.bytes;
        if padding > 0 {
            self.send(vec![0; padding].into()).await?;
        }
        let hash = self.hash.clone().finish();
        self.send(Bytes::copy_from_slice(hash.as_ref())).await
    }

    async fn send(&mut self, blob: Bytes) -> Result<(), BackupEnd> {
        self.hash.update(&blob);
        self.bytes += blob.len();
        let part = SnapshotResponse {
            header: self.header,
            remaining_bytes: self.total_bytes.saturating_sub(self.bytes) as u64,
            blob,
            version: ETCD_CLUSTER_VERSION.to_owned(),
        };
        let within = rare::interval(
            "reader of a snapshot",
            CLIENT_TIMEOUT,
            Duration::from_millis(50),
        );
        let sent = timeout(within, self.parts.send(Ok(part))).await;
        sent.map_err(|_| BackupEnd::ClientSlow)?
            .map_err(|_| BackupEnd::ClientGone)
    }
}
