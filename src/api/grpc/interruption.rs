//! The reasons for which the server ends a call that lasts.

use tonic::{Status, metadata::MetadataMap};

use super::{Frontend, errors, frontend::requires_leader, watch_session::stopped};
use crate::{
    env::task::{select, watch},
    gateway::GatewayError,
};

impl Frontend {
    /// Waits until the server stops, or until there is no leader although the client requires one. Returns the status
    /// with which the call ends. The leaders of data shards count if the call `reads_keys`.
    pub(super) fn interruption(
        &self,
        metadata: &MetadataMap,
        reads_keys: bool,
        mut stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = Status> + Send + use<> {
        let (gateway, requires_leader) = (self.gateway.clone(), requires_leader(metadata));
        async move {
            select! {
                biased;
                () = stopped(&mut stopping) => errors::stopping(),
                () = gateway.leader_absent_for(|_| reads_keys), if requires_leader => errors::no_leader(),
            }
        }
    }

    /// Waits for the step with which a stream begins. Errors: it fails, or the call is [interrupted](Self::interruption).
    pub(super) fn begin_stream<T, E: Into<GatewayError>, F>(
        &self,
        metadata: &MetadataMap,
        stopping: watch::Receiver<bool>,
        step: F,
    ) -> impl Future<Output = Result<T, Status>> + use<T, E, F>
    where
        F: Future<Output = Result<T, E>>,
    {
        let interruption = self.interruption(metadata, false, stopping);
        async move {
            select! {
                biased;
                result = step => result.map_err(errors::of_request),
                status = interruption => Err(status),
            }
        }
    }
}
