//! The receiving side: the gRPC service for the streams of peers.

use std::sync::Arc;

use bytes::Bytes;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{
    MESSAGE_BYTES_MAX, PeerSecurity, PeerTraffic, hello, rejection,
    secret::{REMEDY, Signer, hello_text},
};
use crate::{
    cluster::{AcceptedStream, Directory, Hello, PeerRejection, RejectionKind, StatedIds},
    env::{
        Inbound,
        task::{select, watch},
    },
    proto::peer::{
        Batch, DeliverEnd,
        peer_server::{Peer, PeerServer},
    },
    tls::Security,
};

/// Accepts streams from peers after verifying their identity, and delivers their frames.
pub struct PeerService {
    directory: Directory,
    inbound: Arc<dyn Inbound>,
    security: PeerSecurity,
    traffic: PeerTraffic,
    stopping: watch::Receiver<bool>,
}

/// The reason for ending a stream.
enum StreamEnd {
    /// The call has failed, or the peer may retry.
    Failed(Status),
    /// The peer will never be accepted again.
    Rejected(Box<Response<DeliverEnd>>),
}

impl PeerService {
    /// Creates the service. It counts frames in `traffic`, and delivers them to `inbound` until `stopping` is true, which also ends all
    /// streams.
    pub fn service(
        directory: Directory,
        inbound: Arc<dyn Inbound>,
        security: PeerSecurity,
        traffic: PeerTraffic,
        stopping: watch::Receiver<bool>,
    ) -> PeerServer<Self> {
        let incoming = PeerService {
            directory,
            inbound,
            security,
            traffic,
            stopping,
        };
        PeerServer::new(incoming).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Delivers the frames of a stream until it ends.
    async fn receive(&self, request: Request<Streaming<Batch>>) -> Result<(), StreamEnd> {
        let security = request.extensions().get().copied();
        let security = security.unwrap_or(Security::Plain);
        let origin = hello::origin(request.metadata());
        let claim = hello::claim(request.metadata());
        let ids = hello::ids(request.metadata());
        let mut stream = request.into_inner();
        let mut stopping = self.stopping.clone();
        let mut changes = self.directory.watch();
        let (hello, signer, accepted) = self.accept(&mut stream, security, ids).await?;
        let admitted = self.directory.admit(hello.from, claim, origin);
        admitted.map_err(|reason| self.refuse(&hello, Code::FailedPrecondition, reason))?;
        let traffic = self.traffic.of(accepted.from());
        loop {
            let batch = select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => None,
                _ = changes.changed() => {
                    accepted.recheck().map_err(|rejected| reject(&hello, signer, rejected))?;
                    if security == Security::Plain {
                        self.check_plain(&hello)?;
                    }
                    continue;
                }
                batch = stream.message() => batch?,
            };
            let Some(batch) = batch else {
                return Ok(());
            };
            (accepted.hear()).map_err(|rejected| reject(&hello, signer, rejected))?;
            for frame in batch.envelopes {
                traffic.received(frame.len());
                self.inbound.deliver(accepted.from(), detach(frame));
            }
        }
    }

    /// Reads the first message of a stream, and verifies its sender. Also returns the signer of a rejection.
    async fn accept(
        &self,
        stream: &mut Streaming<Batch>,
        security: Security,
        ids: StatedIds,
    ) -> Result<(Hello, Signer<'_>, AcceptedStream), StreamEnd> {
        let first = stream.message().await?;
        let Some(received) = first.and_then(|batch| batch.hello) else {
            let problem = "the first message of a stream must be a hello";
            return Err(Status::invalid_argument(problem).into());
        };
        let hello = hello::decode(&received)
            .map_err(|error| Status::invalid_argument(format!("peer URL: {error}")))?;
        // Before anything else, so that a stranger leaves no traces in the directory.
        if security == Security::Plain {
            self.check_plain(&hello)?;
        }
        let signer = if self.security.has_verified(security) {
            Signer::default()
        } else {
            self.authenticate(&hello, &received.mac)?
        };
        match self.directory.accept_from(hello.clone(), ids) {
            Ok(accepted) => Ok((hello, signer, accepted)),
            Err(rejected) => Err(reject(&hello, signer, rejected)),
        }
    }

    /// Verifies the sender of a stream by the cluster secret.
    fn authenticate(&self, hello: &Hello, mac: &[u8]) -> Result<Signer<'_>, Status> {
        let from = hello.from;
        if let Some(signer) = self.security.verify(&hello_text(hello), mac) {
            return Ok(signer);
        }
        let reason = format!("{from} does not know the secret of this cluster: {REMEDY}");
        Err(self.refuse(hello, Code::Unauthenticated, reason))
    }

    /// Errors: this node has certificates, and the sender is not a member that still has to get its own.
    fn check_plain(&self, hello: &Hello) -> Result<(), Status> {
        let from = hello.from;
        if self.security.tls.is_none() || self.directory.is_unencrypted_member(from) {
            return Ok(());
        }
        let reason = format!(
            "{from} connects without TLS, and is not a member that has published a plain URL: start it with \
             --peer-cert-file"
        );
        Err(self.refuse(hello, Code::FailedPrecondition, reason))
    }

    /// Logs the reason for refusing a peer that may try again, and returns it.
    fn refuse(&self, hello: &Hello, code: Code, reason: String) -> Status {
        self.directory.log_rejection(hello.from, &reason);
        Status::new(code, reason)
    }
}

/// Moves a frame out of its stream's buffer, which the entries in it would keep alive. Tonic makes that buffer larger than a message
/// by the part that arrives first, so twice as large as a short one. If nothing keeps the buffer, tonic reuses it, and saves a copy.
fn detach(frame: Bytes) -> Bytes {
    const COPIED_BYTES_MAX: usize = 1 << 20;
    match frame.len() <= COPIED_BYTES_MAX {
        true => Bytes::copy_from_slice(&frame),
        false => frame,
    }
}

/// Returns the end of the stream of a rejected peer.
fn reject(hello: &Hello, signer: Signer<'_>, rejection: PeerRejection) -> StreamEnd {
    match rejection.kind {
        RejectionKind::Temporary => Status::failed_precondition(rejection.reason).into(),
        _ => StreamEnd::Rejected(Box::new(rejection::encode(hello, signer, rejection))),
    }
}

impl From<Status> for StreamEnd {
    fn from(status: Status) -> Self {
        StreamEnd::Failed(status)
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn deliver(
        &self,
        request: Request<Streaming<Batch>>,
    ) -> Result<Response<DeliverEnd>, Status> {
        match self.receive(request).await {
            Ok(()) => Ok(Response::new(DeliverEnd::default())),
            Err(StreamEnd::Rejected(response)) => Ok(*response),
            Err(StreamEnd::Failed(status)) => Err(status),
        }
    }
}
