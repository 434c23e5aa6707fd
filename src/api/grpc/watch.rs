//! etcd's Watch service.

use tonic::{
    Request, Response, Status, Streaming, codegen::tokio_stream::wrappers::ReceiverStream,
};

use super::{
    Frontend, WatchSession, WatchStreams,
    frontend::{credentials, requires_leader},
};
use crate::{
    env::{
        rare,
        task::{channel, watch},
    },
    gateway::admission::spawn_for_client,
    proto::etcdserverpb::{WatchRequest, WatchResponse, watch_server::Watch},
};

/// The number of small responses that wait for a client. They are sent together.
const RESPONSES_AHEAD: usize = 64;

/// The number of requests that wait while responses are sent.
const REQUESTS_AHEAD: usize = 16;

/// Implementation of etcd's Watch service.
pub struct WatchService {
    frontend: Frontend,
    stopping: watch::Receiver<bool>,
}

impl WatchService {
    /// Creates the service. Its streams end when `stopping` becomes true.
    pub fn new(frontend: Frontend, stopping: watch::Receiver<bool>) -> Self {
        WatchService { frontend, stopping }
    }
}

#[tonic::async_trait]
impl Watch for WatchService {
    type WatchStream = ReceiverStream<Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let requires_leader = requires_leader(request.metadata());
        let context = self.frontend.admit("Watch/Watch", &request).await?;
        let ready = self.frontend.gateway.await_local_state(&context);
        (self.frontend)
            .begin_stream(request.metadata(), self.stopping.clone(), ready)
            .await?;
        let (responses, stream) = channel(rare::bound("responses of a stream", RESPONSES_AHEAD, 1));
        let session = WatchSession::new(
            self.frontend.clone(),
            context.caller,
            requires_leader,
            responses.clone(),
            WatchStreams::default(),
            self.stopping.clone(),
        )?
        .with_credentials(credentials(&request))
        .with_memory(request.extensions().get().cloned());
        let mut requests = request.into_inner();
        let (sender, received) = channel(rare::bound("requests of a stream", REQUESTS_AHEAD, 1));
        spawn_for_client(session.run(received));
        // The stream of responses ends with the session.
        let responses = responses.downgrade();
        spawn_for_client(async move {
            loop {
                match requests.message().await {
                    Ok(Some(request)) => {
                        if sender.send(request).await.is_err() {
                            return;
                        }
                    }
                    Ok(None) => return,
                    // Otherwise the client would wait for answers to requests that nobody reads.
                    Err(status) => {
                        if let Some(responses) = responses.upgrade() {
                            let _ = responses.send(Err(status)).await;
                        }
                        return;
                    }
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}
