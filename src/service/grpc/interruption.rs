//! The reasons for which the server ends a call that lasts.

use tonic::{Status, metadata::MetadataMap};

use super::{Frontend, errors, frontend::requires_leader, watch_session::stopped};
use crate::env::task::{select, watch};

impl Frontend {
    /// Waits until the server stops, or until there is no leader although the client requires one. Returns the status
    /// with which the call ends.
    pub(super) fn interruption(
        &self,
        metadata: &MetadataMap,
        mut stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = Status> + Send + use<> {
        let (gateway, requires_leader) = (self.gateway.clone(), requires_leader(metadata));
        async move {
            select! {
                biased;
                () = stopped(&mut stopping) => errors::stopping(),
                () = gateway.leader_absent(), if requires_leader => errors::no_leader(),
            }
        }
    }
}
