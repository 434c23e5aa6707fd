//! The members of the source. All calls go to one of them, until that fails.

use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tonic::{Code, Request, Response, Status, transport::Channel};

use crate::{
    client::{ClientSecurity, Connections, describe_status, was_not_sent},
    env::task::timeout,
    machine::SourceKind,
    proto::etcdserverpb::{self as pb, maintenance_client::MaintenanceClient},
    rpc::etcd::is_not_done,
    types::Revision,
};

/// The timeout of the mirror's own calls. After it they go to the next member.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The failure of a call.
#[derive(Clone, Debug, Error)]
pub(super) enum SourceError {
    /// No member has received it.
    #[error("{0}")]
    NotSent(String),
    /// The member at this address has refused it, or has not answered.
    #[error("{}: {}", .0, describe_answer(.1))]
    Failed(String, Box<Status>),
}

/// The members of the source.
pub(super) struct SourceCluster {
    pub connections: Connections,
    /// The id of its cluster; `None` before the import.
    cluster: Option<u64>,
    /// The index of the address to try first, and the member there once it is checked.
    chosen: Mutex<(usize, Option<CheckedMember>)>,
}

/// The connection to a member that belongs to the source.
#[derive(Clone)]
struct CheckedMember {
    /// The number of the connection.
    number: u64,
    channel: Channel,
    cluster: u64,
    kind: SourceKind,
}

/// One member of the source.
pub(super) struct SourceMember<'a> {
    source: &'a SourceCluster,
    /// The index of its address.
    at: usize,
    checked: CheckedMember,
}

/// The sender of a call.
#[derive(Clone, Copy)]
pub(super) enum CallMode {
    /// The mirror itself, with its login.
    Own,
    /// The mirror itself, for a stream that lasts.
    Stream,
    /// A client without a user, who waits so long.
    Passed(Duration),
}

impl SourceError {
    /// Returns the code of the member's answer.
    pub fn code(&self) -> Option<Code> {
        match self {
            SourceError::NotSent(_) => None,
            SourceError::Failed(_, status) => Some(status.code()),
        }
    }

    /// Returns true if the token may have ended. After a change of users, etcd reports that as an invalid argument.
    pub fn ends_login(&self) -> bool {
        matches!(
            self.code(),
            Some(Code::Unauthenticated | Code::InvalidArgument)
        )
    }

    /// Returns true if the source refuses as under a fence: with the code of etcd's alarm `CORRUPT`.
    pub fn is_of_fence(&self) -> bool {
        self.code() == Some(Code::DataLoss)
    }

    /// Returns true if the source has refused the call without an effect, and all its members would.
    pub fn is_refusal(&self) -> bool {
        use Code::{
            DataLoss, FailedPrecondition, InvalidArgument, NotFound, OutOfRange, PermissionDenied,
            ResourceExhausted, Unauthenticated, Unimplemented,
        };
        let SourceError::Failed(_, status) = self else {
            return false;
        };
        match status.code() {
            // Only the errors of a server have metadata. Those of the connection use the same codes.
            InvalidArgument | NotFound | FailedPrecondition | OutOfRange | PermissionDenied
            | Unauthenticated | Unimplemented | DataLoss => !status.metadata().is_empty(),
            // etcd executes the write with which it exceeds its quota.
            ResourceExhausted => is_not_done(status),
            _ => false,
        }
    }
}

impl SourceCluster {
    /// Parses the addresses of the members. Errors: the invalid one.
    pub fn new(
        addresses: &[String],
        security: ClientSecurity,
        cluster: Option<u64>,
    ) -> Result<SourceCluster, String> {
        Ok(SourceCluster {
            connections: Connections::secured(addresses, security)?,
            cluster,
            chosen: Mutex::default(),
        })
    }

    /// Returns a member that has a leader. Errors: the failure at each address.
    pub async fn member(&self) -> Result<SourceMember<'_>, SourceError> {
        let (first, checked) = self.chosen.lock().clone();
        if let Some(checked) = checked {
            return Ok(self.member_at(first, checked));
        }
        let count = self.connections.len();
        let mut failures = Vec::new();
        for at in (first..first + count).map(|at| at % count) {
            match self.check(at).await {
                Ok(member) => {
                    *self.chosen.lock() = (at, Some(member.checked.clone()));
                    return Ok(member);
                }
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(SourceError::NotSent(failures.join("; ")))
    }

    fn member_at(&self, at: usize, checked: CheckedMember) -> SourceMember<'_> {
        SourceMember {
            source: self,
            at,
            checked,
        }
    }

    async fn check(&self, at: usize) -> Result<SourceMember<'_>, SourceError> {
        let unusable = |why: &str| {
            let address = self.connections.address(at);
            SourceError::NotSent(format!("{address}: {why}"))
        };
        let connected = self.connections.connect(at, CALL_TIMEOUT).await;
        let (number, channel) = connected.map_err(|why| unusable(&why))?;
        let unchecked = CheckedMember {
            number,
            channel,
            cluster: self.cluster.unwrap_or(0),
            kind: SourceKind::Etcd,
        };
        let mut member = self.member_at(at, unchecked);
        let status = member.status().await?;
        if self.cluster.is_none() {
            member.checked.cluster = status.header.map_or(0, |it| it.cluster_id);
        }
        member.revision_in(status.header)?;
        if status.leader == 0 || status.is_learner {
            return Err(unusable("this member has no leader, or is a learner"));
        }
        if !status.server_version.is_empty() {
            member.checked.kind = SourceKind::Sisyphus;
        }
        Ok(member)
    }
}

impl SourceMember<'_> {
    /// Returns the id of its cluster.
    pub fn cluster(&self) -> u64 {
        self.checked.cluster
    }

    /// Returns its software.
    pub fn kind(&self) -> SourceKind {
        self.checked.kind
    }

    /// Sends a call once.
    pub async fn call<M, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        mode: CallMode,
        message: M,
        send: impl FnOnce(Channel, Request<M>) -> F,
    ) -> Result<T, SourceError> {
        let channel = &self.checked.channel;
        let mut request = Request::new(message);
        let within = match mode {
            CallMode::Passed(within) => within,
            CallMode::Own | CallMode::Stream => CALL_TIMEOUT,
        };
        if !matches!(mode, CallMode::Stream) {
            request.set_timeout(within);
        }
        let sent = async {
            if !matches!(mode, CallMode::Passed(_)) {
                let connections = &self.source.connections;
                request = connections.authorise(request, channel, within).await?;
            }
            send(channel.clone(), request).await
        };
        let response = timeout(within, sent).await;
        let response = response.unwrap_or_else(|_| Err(silence(within)));
        let error = match response {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) => self.failed(status),
        };
        if !matches!(mode, CallMode::Passed(_)) && error.ends_login() {
            self.forget_token();
        }
        Err(error)
    }

    /// Returns the error of a call. Unless all members would give it, further calls go to the next one.
    pub fn failed(&self, status: Status) -> SourceError {
        let address = self.source.connections.address(self.at).to_owned();
        let error = if was_not_sent(&status) {
            SourceError::NotSent(format!("{address}: {}", describe_status(&status)))
        } else {
            SourceError::Failed(address, Box::new(status))
        };
        if !error.is_refusal() {
            self.abandon();
        }
        error
    }

    /// Has the next call log in again.
    pub fn forget_token(&self) {
        self.source.connections.forget_token();
    }

    /// Has further calls go to the next member.
    pub fn abandon(&self) {
        let connections = &self.source.connections;
        connections.discard(self.at, self.checked.number);
        let mut chosen = self.source.chosen.lock();
        let is_chosen = |it: &CheckedMember| it.number == self.checked.number;
        if chosen.0 == self.at && chosen.1.as_ref().is_some_and(is_chosen) {
            *chosen = ((self.at + 1) % connections.len(), None);
        }
    }

    /// Returns the revision in the header of a response. Errors: another cluster has sent it.
    pub fn revision_in(&self, header: Option<pb::ResponseHeader>) -> Result<Revision, SourceError> {
        let header = header.unwrap_or_default();
        if header.cluster_id == self.cluster() {
            return Ok(header.revision.unsigned_abs());
        }
        self.abandon();
        Err(SourceError::Failed(
            self.source.connections.address(self.at).to_owned(),
            Box::new(Status::unknown(format!(
                "this is cluster {:x}, and the source is {:x}: correct --mirror-from",
                header.cluster_id,
                self.cluster()
            ))),
        ))
    }

    /// Returns its status.
    pub async fn status(&self) -> Result<pb::StatusResponse, SourceError> {
        let send = |to, request| async { MaintenanceClient::new(to).status(request).await };
        self.call(CallMode::Own, pb::StatusRequest {}, send).await
    }
}

/// Returns the error of a call that has had no response for this time.
pub(super) fn silence(time: Duration) -> Status {
    Status::deadline_exceeded(format!("no response within {time:?}"))
}

/// Describes the answer of a member. etcd's words for a refused login would be taken for that of the operator.
fn describe_answer(status: &Status) -> String {
    let text = describe_status(status);
    let of_logins = [
        "user name is empty",
        "authentication failed",
        "permission denied",
    ];
    if of_logins.iter().any(|it| text.contains(it)) {
        return "the source requires the login of a root user: correct --mirror-user-file, and restart the nodes".to_owned();
    }
    text
}
