//! State and request metadata that all gRPC services share.

use std::time::Duration;

use bytes::Bytes;
use tonic::{
    Request, Status,
    codegen::http::{HeaderMap, HeaderValue},
    metadata::MetadataMap,
};

use super::errors;
use crate::{
    api::{
        access::Need,
        auth::{Authenticator, CommonName, Credentials},
        etcd::{HeaderFields, MIN_REVISION},
        offload::Offload,
        request::granted_timeout,
        write_identity,
    },
    config::Limits,
    env::{rare, task::select},
    gateway::{Gateway, RequestContext, WriteReply},
    machine::Caller,
    node::RequestError,
    proto::etcdserverpb::ResponseHeader,
    types::{NodeId, Revision, Term, WriteIdentity},
};

/// Fraction of a client's timeout, as a divisor, that is reserved for the response. The client then
/// receives the reason of a timeout instead of no response at all.
const RESPONSE_SHARE: u32 = 20;

/// The metadata with which clients require a leader.
const REQUIRES_LEADER: &str = "hasleader";

/// Maximum time reserved for the response.
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(50);

/// The default interval at which watches that request it receive their progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The metadata with the token of a user, in order of precedence. Clients of the JSON API send the second.
const TOKENS: [&str; 2] = ["token", "authorization"];

/// The gateway with the node's identity, which is part of every response header.
#[derive(Clone)]
pub struct Frontend {
    /// Executes the requests.
    pub(super) gateway: Gateway,
    /// Identifies the callers.
    pub(super) auth: Authenticator,
    /// Takes the heavy work of requests.
    #[doc(hidden)]
    pub offload: Offload,
    /// The interval at which watches that request it receive their progress.
    pub(super) progress_interval: Duration,
    /// True if it gives etcd's answers also where programs for release 0.4 expect others.
    #[doc(hidden)]
    pub answers_as_etcd: bool,
    cluster: u64,
    node: NodeId,
    timeout: Duration,
}

impl Frontend {
    /// Creates the front end of `node` in `cluster`. `limits` has the timeout of requests without a deadline.
    pub fn new(
        gateway: Gateway,
        auth: Authenticator,
        cluster: u64,
        node: NodeId,
        limits: &Limits,
    ) -> Self {
        let timeout = Duration::from_millis(limits.request_timeout_ms);
        Frontend {
            gateway,
            auth,
            offload: Offload::new(timeout),
            progress_interval: Frontend::default_progress_interval(),
            answers_as_etcd: false,
            cluster,
            node,
            timeout,
        }
    }

    /// Returns the interval of progress notifications that applies without a setting.
    #[doc(hidden)]
    pub fn default_progress_interval() -> Duration {
        rare::interval("progress", PROGRESS_INTERVAL, Duration::from_millis(20))
    }

    /// Sets the interval of progress notifications; `None` for the default.
    #[doc(hidden)]
    pub fn with_progress_interval(self, interval: Option<Duration>) -> Self {
        Frontend {
            progress_interval: interval.unwrap_or(self.progress_interval),
            ..self
        }
    }

    /// Sets whether it answers as a node with etcd's settings does.
    #[doc(hidden)]
    pub fn with_etcd_answers(self, answers_as_etcd: bool) -> Self {
        Frontend {
            answers_as_etcd,
            ..self
        }
    }

    /// Returns the header of a response.
    pub(super) fn header(&self, revision: Revision, term: Term) -> HeaderFields {
        HeaderFields {
            cluster: self.cluster,
            node: self.node,
            revision,
            term,
        }
    }

    /// Returns the encoded header of the response to a write.
    pub(super) fn header_of(&self, written: &WriteReply) -> Option<ResponseHeader> {
        self.header(written.reply.revision, written.term).encode()
    }

    /// Returns the header of a response that does not access the store, with this node's own state.
    pub(super) fn local_header(&self) -> HeaderFields {
        let status = self.gateway.status();
        let shard = status.shards.first();
        self.header(
            shard.map_or(0, |s| s.revision),
            shard.map_or(0, |s| s.raft.term),
        )
    }

    /// Creates the context of a call of `method`, with its caller and without an identity. The deadline is the client's, or
    /// else the configured timeout. Errors: the client requires a leader and there is none, or may not call the method.
    #[doc(hidden)]
    pub fn admit<'s, T>(
        &'s self,
        method: &'static str,
        request: &Request<T>,
    ) -> impl Future<Output = Result<RequestContext, Status>> + Send + use<'s, T> {
        let credentials = credentials(request);
        let context = self.gateway.context(self.timeout(request.metadata()));
        let requires_leader = requires_leader(request.metadata());
        let lacks_leader = requires_leader && !self.gateway.has_leader();
        async move {
            if lacks_leader && !self.gateway.await_leader(&context).await {
                return Err(errors::no_leader());
            }
            let need = Need::of(method).map_err(errors::of_request)?;
            let admitted = need.admit((&self.gateway, &self.auth), &credentials, context);
            // The check of a caller may wait for a leader.
            select! {
                biased;
                admitted = admitted => admitted.map_err(errors::of_request),
                () = self.gateway.leader_absent_for(|_| false), if requires_leader => Err(errors::no_leader()),
            }
        }
    }

    /// Creates the context of one message of a stream. Errors: its token is not valid any more, or cannot be judged.
    pub(super) async fn message_context(
        &self,
        credentials: &Credentials,
    ) -> Result<RequestContext, RequestError> {
        let context = self.gateway.context(self.timeout);
        let caller = self.auth.current_caller(credentials, &context).await?;
        Ok(context.for_caller(caller))
    }

    /// Creates the context of one step of a long request. Each step has the configured timeout.
    pub(super) fn step_context(&self, caller: &Caller) -> RequestContext {
        let context = self.gateway.context(self.timeout);
        context.for_caller(caller.clone())
    }

    /// Parses the exactly-once identity in a request's metadata.
    pub(super) fn identity(&self, metadata: &MetadataMap) -> Result<Option<WriteIdentity>, Status> {
        let text = |key| match header(metadata, key) {
            // Not a number either: the error names the key.
            Some(value) => Some(value.to_str().unwrap_or("(bytes)")),
            None => None,
        };
        let identity = write_identity(text, self.gateway.commit_index());
        identity.map_err(|reason| errors::invalid(&reason))
    }

    fn timeout(&self, metadata: &MetadataMap) -> Duration {
        granted_timeout(&self.gateway, client_timeout(metadata), self.timeout)
    }
}

/// Returns the time that a client waits for a response, without that for sending it; `None` if it names none.
pub(super) fn client_timeout(metadata: &MetadataMap) -> Option<Duration> {
    timeout_in(metadata.as_ref())
}

/// Does the same for the headers of a call.
pub fn timeout_in(headers: &HeaderMap) -> Option<Duration> {
    let asked = parse_timeout(find(headers, "grpc-timeout")?.to_str().ok()?)?;
    let response_time_max = rare::interval(
        "the time for a response",
        RESPONSE_TIME_MAX,
        Duration::from_millis(5),
    );
    Some(asked - (asked / RESPONSE_SHARE).min(response_time_max))
}

/// Returns the value of a name in lower case. A request has few headers, and comparing them all costs less than parsing
/// and hashing the name.
pub(super) fn header<'a>(metadata: &'a MetadataMap, name: &str) -> Option<&'a HeaderValue> {
    find(metadata.as_ref(), name)
}

fn find<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a HeaderValue> {
    let found = headers.iter().find(|(key, _)| key.as_str() == name);
    found.map(|(_, value)| value)
}

/// Returns the proof of the caller's identity in a request.
pub(super) fn credentials<T>(request: &Request<T>) -> Credentials {
    let common_name = request.extensions().get().cloned();
    credentials_in(request.metadata().as_ref(), common_name)
}

/// Does the same for the headers of a call, and the user in its certificate.
pub fn credentials_in(headers: &HeaderMap, common_name: Option<CommonName>) -> Credentials {
    let token = TOKENS.iter().find_map(|name| find(headers, name));
    let token = token.map(|token| {
        let token = token.as_bytes();
        Bytes::copy_from_slice(token.strip_prefix(b"Bearer ").unwrap_or(token))
    });
    Credentials { token, common_name }
}

/// Returns true if a client wants an error at once if there is no leader.
pub(super) fn requires_leader(metadata: &MetadataMap) -> bool {
    requires_leader_in(metadata.as_ref())
}

/// Does the same for the headers of a call.
pub fn requires_leader_in(headers: &HeaderMap) -> bool {
    let value = find(headers, REQUIRES_LEADER);
    value.is_some_and(|value| value == "true")
}

/// Parses the minimum revision of a read; `None` if the request has none.
pub(super) fn min_revision(metadata: &MetadataMap) -> Result<Option<Revision>, Status> {
    let Some(value) = header(metadata, MIN_REVISION) else {
        return Ok(None);
    };
    let number = value.to_str().ok().and_then(|text| text.parse().ok());
    let reason = || errors::invalid(&format!("{MIN_REVISION} must be an integer"));
    number.map(Some).ok_or_else(reason)
}

/// Parses a `grpc-timeout` header: up to 8 digits and a unit. `None` if it is invalid.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let all_digits = (1..=8).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    let amount: u64 = digits.parse().ok().filter(|_| all_digits)?;
    Some(match unit {
        "H" => Duration::from_secs(amount * 3_600),
        "M" => Duration::from_secs(amount * 60),
        "S" => Duration::from_secs(amount),
        "m" => Duration::from_millis(amount),
        "u" => Duration::from_micros(amount),
        "n" => Duration::from_nanos(amount),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn timeouts_are_parsed_in_every_unit() {
        for (text, ms) in [
            ("1H", 3_600_000),
            ("2M", 120_000),
            ("3S", 3_000),
            ("40m", 40),
            ("5000u", 5),
            ("7000000n", 7),
        ] {
            assert_eq!(
                parse_timeout(text),
                Some(Duration::from_millis(ms)),
                "{text}"
            );
        }
        for wrong in ["", "S", "1", "+1S", "123456789S", "1.5S", "1ß", "1s"] {
            assert_eq!(parse_timeout(wrong), None, "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn parsing_a_timeout_never_panics(text: String) {
            let _ = parse_timeout(&text);
        }
    }
}
