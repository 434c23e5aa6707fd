//! Requests in etcd's protocol, and the meaning of their results.

use std::{fmt, time::Duration};

use sisyphus::{
    api::auth::CommonName,
    machine::{Op, OpResult, ROOT, Reply, Txn},
    rng::Rng,
    rpc::{
        etcd::{BEHIND_ENTRIES, LEADER_HEARD_MS, MIN_REVISION, is_not_done},
        proto::etcdserverpb::RangeRequest,
    },
    types::{NodeId, WriteIdentity},
};
use tonic::{Code, Request, Status, metadata::MetadataMap};

use super::{connection::ClientConnection, messages};
use crate::{
    api::with_identity,
    oracle::exchange::{ClientReply, ClientRequest, Freshness, ReportedAge, key_value},
    plan::{ClientRole, Plan},
    world::World,
};

/// Sends requests and interprets the results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestSender {
    timeout: Duration,
    is_direct: bool,
    /// True to present the certificate of the administrator.
    is_root: bool,
}

/// A request without a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// The request has no effect and never will have.
    NotDone(String),
    /// The request may take effect, now or later.
    Unknown(String),
    /// The request may have taken effect, and its session cannot report that any more.
    SessionLost(String),
}

impl RequestSender {
    pub fn new(plan: &Plan) -> Self {
        RequestSender {
            timeout: Duration::from_millis(plan.workload.timeout_ms),
            is_direct: plan.workload.direct,
            // A shrunk plan may keep its administrator without `users`.
            is_root: plan.users || plan.api.roles.contains(&ClientRole::Administrator),
        }
    }

    /// A sender whose timeout is long enough for a cluster whose majority is healthy.
    pub fn patient(plan: &Plan) -> Self {
        let usual = RequestSender::new(plan);
        let ms = plan.workload.timeout_ms.max(plan.healthy_timeout_ms()) + plan.delay_ms();
        RequestSender {
            timeout: Duration::from_millis(ms),
            // The last checks of Redis clients require logins.
            is_root: usual.is_root || plan.has_redis(),
            ..usual
        }
    }

    /// Sends a request to the server of `node`, with an identity if the caller has one. The travel times are
    /// drawn from `trip`.
    pub async fn send(
        self,
        world: &World,
        node: NodeId,
        request: &ClientRequest,
        identity: Option<WriteIdentity>,
        trip: Rng,
    ) -> Result<ClientReply, CallError> {
        let mut connection = match self.is_direct {
            true => ClientConnection::direct(world, node, self.timeout, trip),
            false => ClientConnection::grpc(world.address(node)),
        };
        let owed = world.owe_service(self.timeout.as_millis() as u64);
        let result = match request {
            ClientRequest::Read {
                query,
                freshness,
                arrangement,
            } => {
                let message = messages::range_request(query, arrangement);
                self.read(&mut connection, message, *freshness).await
            }
            ClientRequest::Write(txn) => {
                let reply = self.write(&mut connection, txn, identity).await;
                reply.map(ClientReply::Write)
            }
        };
        result
            .inspect_err(|status| {
                if let Some(owed) = owed {
                    world.service_failed(owed, node, request, status);
                }
            })
            .map_err(classify)
    }

    async fn read(
        self,
        connection: &mut ClientConnection<'_>,
        mut message: RangeRequest,
        freshness: Freshness,
    ) -> Result<ClientReply, Status> {
        message.serializable = freshness == Freshness::Stale;
        let mut message = self.with_timeout(message);
        if let Freshness::AtLeast(revision) = freshness {
            message.metadata_mut().insert(MIN_REVISION, revision.into());
        }
        let response = connection.range(message).await?;
        let age = reported_age(response.metadata());
        let response = response.into_inner();
        Ok(ClientReply::Read {
            revision: messages::revision(response.header.as_ref()),
            page: messages::page(response),
            age,
        })
    }

    /// Sends a transaction. One that a simpler call can express uses that call.
    async fn write(
        self,
        connection: &mut ClientConnection<'_>,
        txn: &Txn,
        identity: Option<WriteIdentity>,
    ) -> Result<Reply, Status> {
        let only = match &txn.success[..] {
            [only] if txn.compares.is_empty() && txn.failure.is_empty() => Some(only),
            _ => None,
        };
        match only {
            Some(Op::Put {
                key,
                value,
                want_previous,
            }) => {
                let message = messages::put_request(key, value, *want_previous);
                let message = self.with_timeout(message);
                let message = with_identity(message, identity);
                let response = connection.put(message).await?.into_inner();
                let previous = response.prev_kv.map(key_value);
                Ok(messages::reply(
                    response.header.as_ref(),
                    OpResult::Put(previous),
                ))
            }
            Some(Op::Delete {
                keys,
                want_previous,
            }) => {
                let message = messages::delete_request(keys, *want_previous);
                let message = self.with_timeout(message);
                let message = with_identity(message, identity);
                let response = connection.delete_range(message).await?.into_inner();
                let header = response.header;
                Ok(messages::reply(
                    header.as_ref(),
                    messages::deleted(response),
                ))
            }
            _ => {
                let message = self.with_timeout(messages::txn_request(txn));
                let message = with_identity(message, identity);
                let response = connection.txn(message).await?.into_inner();
                Ok(messages::txn_reply(response))
            }
        }
    }

    fn with_timeout<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.timeout);
        if self.is_root {
            request.extensions_mut().insert(CommonName(ROOT.into()));
        }
        request
    }
}

/// Returns the staleness that a response reports, or `None` if it reports none.
fn reported_age(metadata: &MetadataMap) -> Option<ReportedAge> {
    let number = |key| metadata.get(key)?.to_str().ok()?.parse().ok();
    Some(ReportedAge {
        entries: number(BEHIND_ENTRIES)?,
        leader_heard_ms: number(LEADER_HEARD_MS),
    })
}

fn classify(status: Status) -> CallError {
    let text = format!("{:?}: {}", status.code(), status.message());
    if is_not_done(&status) {
        CallError::NotDone(text)
    } else if status.code() == Code::FailedPrecondition {
        CallError::SessionLost(text)
    } else {
        CallError::Unknown(text)
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::NotDone(why) => write!(f, "not done, {why}"),
            CallError::Unknown(why) | CallError::SessionLost(why) => {
                write!(f, "unknown, {why}")
            }
        }
    }
}
