//! Conversion of the first message of a stream.

use tonic::{Request, metadata::MetadataMap};

use super::secret::{Signer, hello_text};
use crate::{
    cluster::{Hello, NotStartedClaim, StatedIds, StatedOrigin},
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

/// The metadata with the id of the data directory that the sender expects of the receiver. Release 0.3 neither sends nor reads it.
const RECEIVER_DIR: &str = "sisyphus-receiver-dir";

/// The metadata that is present if the sender's committed list has its own data directory. Release 0.3 neither sends nor reads it.
const PUBLISHED: &str = "sisyphus-published";

/// Returns the request for a stream of a sender with this origin, this claim and these ids.
pub(super) fn request<T>(
    stream: T,
    origin: Option<StatedOrigin>,
    claim: Option<NotStartedClaim>,
    ids: StatedIds,
) -> Request<T> {
    let mut request = Request::new(stream);
    for (key, id) in [(PROCESS, ids.process), (RECEIVER_DIR, ids.receiver_dir)] {
        if let Some(id) = id {
            request.metadata_mut().insert(key, id.into());
        }
    }
    if ids.is_published {
        request.metadata_mut().insert(PUBLISHED, 1.into());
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
        digest: number(metadata, ORIGIN)?,
        lacks_data: metadata.contains_key(LACKS_DATA),
    })
}

/// Returns the claim of the sender of a stream.
pub(super) fn claim(metadata: &MetadataMap) -> Option<NotStartedClaim> {
    let is_initial = metadata.get(NOT_STARTED)? == "1";
    Some(NotStartedClaim { is_initial })
}

/// Returns the ids that the sender of a stream states.
pub(super) fn ids(metadata: &MetadataMap) -> StatedIds {
    StatedIds {
        process: number(metadata, PROCESS),
        receiver_dir: number(metadata, RECEIVER_DIR),
        is_published: metadata.contains_key(PUBLISHED),
    }
}

fn number(metadata: &MetadataMap, key: &str) -> Option<u64> {
    metadata.get(key)?.to_str().ok()?.parse().ok()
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
