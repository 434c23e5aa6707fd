//! Calls that may last for long: at one endpoint after the other, with the token of the user.

use std::time::Duration;

use tonic::{Code, Request, Response, Status, transport::Channel};

use super::{ClusterSession, CommandError};
use crate::{
    client::Connections,
    env::task::{JoinHandle, sleep, spawn},
};

/// The pause before the next endpoint is tried.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// The endpoints, of which one is used at a time.
pub(super) struct Endpoints<'a> {
    connections: &'a Connections,
    /// The time to connect.
    within: Duration,
    at: usize,
}

impl<'a> Endpoints<'a> {
    /// Begins with the first endpoint.
    pub fn new(session: &'a ClusterSession) -> Self {
        Endpoints {
            connections: &session.connections,
            within: session.timeout,
            at: 0,
        }
    }

    /// The number of endpoints.
    pub fn len(&self) -> usize {
        self.connections.len()
    }

    /// The address of the present endpoint.
    pub fn address(&self) -> &str {
        self.connections.address(self.at)
    }

    /// Makes a call at the present endpoint.
    pub async fn call<M, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        message: M,
        call: impl FnOnce(Channel, Request<M>) -> F,
    ) -> Result<T, Status> {
        let connected = self.connections.connect(self.at, self.within).await;
        let (_, channel) = connected.map_err(Status::unavailable)?;
        let request = Request::new(message);
        let authorised = self.connections.authorise(request, &channel, self.within);
        let request = authorised.await?;
        Ok(call(channel, request).await?.into_inner())
    }

    /// Changes to the next endpoint after a pause.
    pub async fn advance(&mut self) {
        self.at = (self.at + 1) % self.len();
        sleep(PAUSE).await;
    }

    /// Makes a call until an endpoint responds. The lease of the caller limits the time.
    pub async fn call_any<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &mut self,
        message: &M,
        call: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, CommandError> {
        loop {
            match self.call(message.clone(), &call).await {
                Ok(response) => return Ok(response),
                Err(status) if is_final(&status) => {
                    return Err(CommandError::usage(describe_error(&status)));
                }
                Err(_) => self.advance().await,
            }
        }
    }
}

/// Returns the message of an error, with the reason that a node has put beside it.
pub(super) fn describe_error(status: &Status) -> String {
    match crate::api::etcd::reason_of(status) {
        Some(reason) => format!("{} ({reason})", status.message()),
        None => status.message().to_owned(),
    }
}

/// Asks all endpoints at the same time, so that an unresponsive one does not delay the others. Returns the answers in the
/// order of the endpoints.
pub(super) async fn ask_all<T, F>(
    connections: &Connections,
    ask: impl Fn(Connections, usize) -> F,
) -> Vec<T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let questions = (0..connections.len()).map(|at| spawn(ask(connections.clone(), at)));
    let questions: Vec<JoinHandle<T>> = questions.collect();
    let mut answers = Vec::with_capacity(questions.len());
    for question in questions {
        answers.push(question.await.expect("a question does not panic"));
    }
    answers
}

/// Returns true if every node would reject the call.
pub(super) fn is_final(status: &Status) -> bool {
    use Code::{FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unimplemented};
    matches!(
        status.code(),
        FailedPrecondition | InvalidArgument | NotFound | PermissionDenied | Unimplemented
    )
}
