//! The identity of a write, as a request carries it.

use sisyphus::{
    rpc::etcd::{CLIENT_ID, SEQUENCE, SESSION_START},
    types::WriteIdentity,
};
use tonic::Request;

/// Adds an identity. Start 0 is sent as no start, which must mean the same.
pub(crate) fn with_identity<T>(
    mut request: Request<T>,
    identity: Option<WriteIdentity>,
) -> Request<T> {
    if let Some(WriteIdentity { id, session_start }) = identity {
        let metadata = request.metadata_mut();
        metadata.insert(CLIENT_ID, id.client.into());
        metadata.insert(SEQUENCE, id.sequence.into());
        if session_start > 0 {
            metadata.insert(SESSION_START, session_start.into());
        }
    }
    request
}
