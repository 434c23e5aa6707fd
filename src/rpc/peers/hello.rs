//! Conversion of the first message of a stream.

use tonic::{Request, metadata::MetadataMap};

use super::secret::{Signer, hello_text};
use crate::{
    cluster::{Hello, NotStartedClaim, StatedOrigin},
    proto::peer,
    types::{InvalidEndpoint, NodeId},
};

/// The metadata with the digest of the data with which the sender began. Release 0.2 neither sends nor reads it.
const ORIGIN: &str = "sisyphus-origin";

/// The metadata that is present if the sender waits for that data.
const LACKS_DATA: &str = "sisyphus-lacks-data";

/// The metadata that is present if the receiver has never started in the sender's cluster. It is 1 from an initial member.
const NOT_STARTED: &str = "sisyphus-not-started";

/// The metadata with the number that the sender has drawn at its start. Release 0.3 neither sends nor reads it.
const PROCESS: &str = "sisyphus-process";

/// Returns the request for a stream of a sender with this origin, this claim and this number.
pub(super) fn request<T>(
    stream: T,
    origin: Option<StatedOrigin>,
    claim: Option<NotStartedClaim>,
    process: Option<u64>,
) -> Request<T> {
    let mut request = Request::new(stream);
    if let Some(process) = process {
        request.metadata_mut().insert(PROCESS, process.into());
    }
    if let Some(NotStartedClaim { is_initial }) = claim {
        (request.metadata_mut()).insert(NOT_STARTED, u32::from(is_initial).into());
    }
    if let Some(StatedOrigin { digest, lacks_data }) = origin {
        request.metadata_mut().insert(ORIGIN, digest.into());
        if lacks_data {
            request.metadata_mut().insert(LACKS_DATA, 1.into());
        }
    }
    request
}

/// Returns the origin that the sender of a stream states.
pub(super) fn origin(metadata: &MetadataMap) -> Option<StatedOrigin> {
    Some(StatedOrigin {
        digest: metadata.get(ORIGIN)?.to_str().ok()?.parse().ok()?,
        lacks_data: metadata.contains_key(LACKS_DATA),
    })
}

/// Returns the claim of the sender of a stream.
pub(super) fn claim(metadata: &MetadataMap) -> Option<NotStartedClaim> {
    let is_initial = metadata.get(NOT_STARTED)? == "1";
    Some(NotStartedClaim { is_initial })
}

/// Returns the number of the process that opens a stream.
pub(super) fn process(metadata: &MetadataMap) -> Option<u64> {
    metadata.get(PROCESS)?.to_str().ok()?.parse().ok()
}

/// Converts a hello for sending, and signs it if there is a secret.
pub(super) fn encode(hello: &Hello, signer: Signer<'_>) -> peer::Hello {
    peer::Hello {
        cluster: hello.cluster,
        from: hello.from.0,
        to: hello.to.0,
        founders_digest: hello.founders_digest,
        data_dir_id: hello.data_dir_id,
        peer_url: hello.peer.as_ref().map(ToString::to_string),
        mac: signer.sign(&hello_text(hello)).into(),
    }
}

/// Converts a received hello. Errors: the peer URL is invalid.
pub(super) fn decode(hello: &peer::Hello) -> Result<Hello, InvalidEndpoint> {
    Ok(Hello {
        cluster: hello.cluster,
        from: NodeId(hello.from),
        to: NodeId(hello.to),
        founders_digest: hello.founders_digest,
        data_dir_id: hello.data_dir_id,
        peer: hello.peer_url.as_deref().map(str::parse).transpose()?,
    })
}
