//! A call: attempts at one endpoint after another, until a response or the deadline.

use std::{collections::BTreeMap, time::Duration};

use tonic::{Request, Response, Status, metadata::AsciiMetadataValue, transport::Channel};

use super::{
    Client, ClientError,
    dial::was_not_sent,
    error::{Fate, fate, reason},
    login::{TOKEN, is_denial},
};
use crate::{
    env::task::timeout,
    rpc::etcd::{CLIENT_ID, SEQUENCE, SESSION_START},
    types::{Certainty, WriteIdentity},
};

/// Initial pause after all endpoints have failed; doubles with every further round.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// Maximum pause between two rounds; the maximum delay until a recovered cluster is used.
const BACKOFF_MAX: Duration = Duration::from_millis(200);

/// The shortest attempt whose timeout says something about the endpoint. A shorter one was cut off by the deadline of its call.
const CONCLUSIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The metadata of an attempt.
#[derive(Clone, Debug)]
pub struct AttemptMetadata {
    timeout: Duration,
    identity: Option<WriteIdentity>,
    /// The token of the user.
    token: Option<AsciiMetadataValue>,
}

impl AttemptMetadata {
    /// Creates a request with this metadata.
    pub fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.timeout);
        if let Some(WriteIdentity { id, session_start }) = self.identity {
            let metadata = request.metadata_mut();
            metadata.insert(CLIENT_ID, uncompressed(id.client));
            metadata.insert(SEQUENCE, uncompressed(id.sequence));
            metadata.insert(SESSION_START, uncompressed(session_start));
        }
        if let Some(token) = self.token {
            request.metadata_mut().insert(TOKEN, token);
        }
        request
    }
}

/// Encodes a number that is unlikely to be repeated. Marking it as sensitive keeps it out of HTTP/2's header
/// compression table, where it would displace repeated headers.
fn uncompressed(number: u64) -> AsciiMetadataValue {
    let mut value = AsciiMetadataValue::from(number);
    value.set_sensitive(true);
    value
}

/// A failed attempt.
struct AttemptError {
    fate: Fate,
    reason: String,
}

/// The state of a call across its attempts.
struct CallState {
    /// The last conclusive error of each endpoint, or else its first one, by index.
    failures: BTreeMap<usize, String>,
    /// True if an attempt may have had an effect.
    doubt: bool,
    backoff: Duration,
}

impl Client {
    /// Executes a read. `send` sends one attempt.
    pub(super) async fn read<T, F, Fut>(&mut self, send: F) -> Result<T, ClientError>
    where
        F: Fn(Channel, AttemptMetadata) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline_us = self.deadline_us();
        self.read_until(deadline_us, send).await
    }

    /// Executes a read that ends at `deadline_us`.
    pub(super) async fn read_until<T, F, Fut>(
        &mut self,
        deadline_us: u64,
        send: F,
    ) -> Result<T, ClientError>
    where
        F: Fn(Channel, AttemptMetadata) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        match self.call(deadline_us, None, true, send).await {
            // A read has no effect, so its outcome does not matter.
            Err(ClientError::Unknown { failures }) => Err(ClientError::Unavailable { failures }),
            other => other,
        }
    }

    /// Executes a write with the session's identity. The first write of a session asks for its start before.
    pub(super) async fn write<T, F, Fut>(&mut self, send: F) -> Result<T, ClientError>
    where
        F: Fn(Channel, AttemptMetadata) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline_us = self.deadline_us();
        if self.session.needs_start() {
            let start = self.commit_index(deadline_us).await?;
            self.session.begin(start);
        }
        let identity = self.session.identity();
        let result = self
            .call(deadline_us, identity, identity.is_some(), send)
            .await;
        self.session.ended(match result {
            Ok(_) => Certainty::Done,
            Err(ClientError::Unavailable { .. }) => Certainty::NotDone,
            Err(ClientError::Refused { .. } | ClientError::Unknown { .. }) => Certainty::Unknown,
        });
        result
    }

    /// Executes an administrative command at most once.
    pub(super) async fn admin<T, F, Fut>(&mut self, send: F) -> Result<T, ClientError>
    where
        F: Fn(Channel, AttemptMetadata) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        self.call(self.deadline_us(), None, false, send).await
    }

    async fn call<T, F, Fut>(
        &mut self,
        deadline_us: u64,
        identity: Option<WriteIdentity>,
        is_retryable: bool,
        send: F,
    ) -> Result<T, ClientError>
    where
        F: Fn(Channel, AttemptMetadata) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut state = CallState {
            failures: BTreeMap::new(),
            doubt: false,
            backoff: BACKOFF_MIN,
        };
        for attempt in 1.. {
            let left = self.left(deadline_us);
            if left.is_zero() {
                break;
            }
            let timeout = self.attempt_timeout(left);
            let mut error = match self.attempt(timeout, identity, &send).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let is_cut_off = timeout < CONCLUSIVE_TIMEOUT
                && self.left(deadline_us) <= left.saturating_sub(timeout);
            if let Some(earlier) = state.failures.get(&self.endpoint)
                && is_cut_off
                && !matches!(error.fate, Fate::Refused)
            {
                error.reason = earlier.clone();
            }
            if let Some(error) = self.record(&mut state, error, is_retryable) {
                return Err(error);
            }
            self.connections.routes.lock().forget(self.endpoint);
            self.endpoint = (self.endpoint + 1) % self.connections.len();
            if attempt % self.connections.len() == 0 {
                let pause = state.backoff.min(self.left(deadline_us));
                self.clock.sleep(pause).await;
                state.backoff = (state.backoff * 2).min(BACKOFF_MAX);
            }
        }
        Err(self.conclude(&state))
    }

    /// Returns the end of a call that begins now, by the client's clock.
    fn deadline_us(&self) -> u64 {
        self.clock.now_us() + self.timeout.as_micros() as u64
    }

    fn left(&self, deadline_us: u64) -> Duration {
        Duration::from_micros(deadline_us.saturating_sub(self.clock.now_us()))
    }

    /// Returns the timeout of one attempt: half of the remaining time, so that another endpoint can be tried,
    /// or all of it if there is no other endpoint.
    fn attempt_timeout(&self, left: Duration) -> Duration {
        match self.connections.len() {
            1 => left,
            _ => left / 2 + Duration::from_millis(1),
        }
    }

    async fn attempt<T, F, Fut>(
        &mut self,
        within: Duration,
        identity: Option<WriteIdentity>,
        send: &F,
    ) -> Result<T, AttemptError>
    where
        F: Fn(Channel, AttemptMetadata) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        self.was_denied = false;
        let began_us = self.clock.now_us();
        let connected = self.connections.connect(self.endpoint, within).await;
        let (number, channel) = connected.map_err(|reason| AttemptError {
            fate: Fate::NotDone,
            reason,
        })?;
        let spent = Duration::from_micros(self.clock.now_us() - began_us);
        let within = within.saturating_sub(spent).max(Duration::from_millis(1));
        let sent = async {
            let token = self.connections.token(&channel, within).await?;
            let metadata = AttemptMetadata {
                timeout: within,
                identity,
                token,
            };
            send(channel, metadata).await
        };
        let response = timeout(within, sent).await;
        self.was_denied = matches!(&response, Ok(Err(status)) if is_denial(status));
        let error = match response {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) if self.connections.has_expired(&status) => AttemptError {
                fate: Fate::NotDone,
                reason: reason(&status),
            },
            Ok(Err(status)) if was_not_sent(&status) => {
                self.connections.discard(self.endpoint, number);
                AttemptError {
                    fate: Fate::NotDone,
                    reason: reason(&status),
                }
            }
            Ok(Err(status)) => AttemptError {
                fate: fate(&status),
                reason: reason(&status),
            },
            Err(_) => AttemptError {
                fate: Fate::Unknown,
                reason: format!("no response within {within:?}"),
            },
        };
        if matches!(error.fate, Fate::Unknown) {
            self.connections.discard(self.endpoint, number);
        }
        Err(error)
    }

    /// Records a failed attempt. Returns the call's error, or `None` if the next endpoint can be tried.
    fn record(
        &self,
        state: &mut CallState,
        error: AttemptError,
        is_retryable: bool,
    ) -> Option<ClientError> {
        let endpoint = self.connections.address(self.endpoint).to_owned();
        let AttemptError { fate, reason } = error;
        state.failures.insert(self.endpoint, reason.clone());
        match fate {
            Fate::NotDone => None,
            Fate::Refused if state.doubt => Some(self.conclude(state)),
            Fate::Refused => Some(ClientError::Refused { endpoint, reason }),
            Fate::Unknown => {
                state.doubt = true;
                (!is_retryable).then(|| self.conclude(state))
            }
        }
    }

    fn conclude(&self, state: &CallState) -> ClientError {
        let failures = Vec::from_iter(&state.failures);
        // Endpoints that have passed on the same answer of their leader share it.
        let failures = failures.chunk_by(|a, b| a.1 == b.1).map(|same| {
            let endpoints = same.iter().map(|(at, _)| self.connections.address(**at));
            format!("{}: {}", Vec::from_iter(endpoints).join(", "), same[0].1)
        });
        let failures = failures.collect::<Vec<_>>().join("; ");
        // The error states the outcome of the whole call. A server states that of one attempt.
        let failures = failures.replace("the outcome is unknown: ", "");
        match state.doubt {
            true => ClientError::Unknown { failures },
            false => ClientError::Unavailable { failures },
        }
    }
}
