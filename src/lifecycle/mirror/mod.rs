//! A mirror: a cluster that follows a running etcd or SisyphusDB, its *source*, revision by revision, until it is promoted.
//!
//! | module | purpose |
//! |---|---|
//! | `source`, `calls` | the members of the source, and the calls to them |
//! | `import` | the first state, from a snapshot of the source |
//! | `link`, `messages` | each node's questions to the source, and the requests that it passes on |
//! | `leader` | the duties of the leader |
//! | `follower`, `continuity` | the copying of revisions, and the check that they continue the same history |
//! | `leases`, `users` | the data that is no event |
//! | `promotion` | the fence, and the operator's commands |
//! | `verification` | the comparison of all keys |
//!
//! `machine/mirror` has the replicated state, and `gateway/mirror` the rules for clients' requests.
//!
//! # Following
//!
//! The import marks the state as a mirror, so there is no moment at which it takes a write of its own. Its leader watches all keys of
//! the source. Each entry names the revision before it, so a change of leader repeats nothing and skips nothing.
//!
//! A restored source keeps its id, and can overtake the mirror. So each watch begins with the last revisions that the mirror has, and
//! compares them. If that fails, or a needed revision is compacted, the mirror stops and keeps its data.
//!
//! A large revision is not staged over several entries. Staged changes would have to travel in snapshots and backups, and a
//! promotion without the source would have to take them back. Its keys are compressed instead, so that millions fit into one entry.
//!
//! # Promotion
//!
//! 1. The mirror commits the beginning, and holds new writes.
//! 2. Its leader raises the *fence*: the source's alarm `CORRUPT`, under an id that names this mirror and this attempt.
//! 3. It reads the final revision and the leases from that member, and waits until it has applied the revision.
//! 4. It commits the promotion. The held writes follow, and so do those that the fence has refused.
//!
//! A new leader repeats steps 2 to 4. An attempt that takes too long is cancelled.
//!
//! # Invariants
//!
//! * A fence is lifted only after the cancellation of its attempt is committed. So the two clusters never both take writes.
//! * Nothing but a fence and the requests of clients changes the source. A passed write never carries the mirror's login.
//! * A write is acknowledged only when the node has applied its revision as a mirror.
//!
//! # Left out
//!
//! * A first state from a file. Only one node imports, and the others join it.
//! * Shards. A mirror is split after its promotion.

mod calls;
mod continuity;
mod follower;
mod import;
mod leader;
mod leases;
mod link;
mod messages;
mod promotion;
mod source;
mod users;
mod verification;

use std::{sync::Arc, time::Duration};

pub(super) use self::import::enter;
use self::{leader::MirrorLeader, link::SourceLink, source::SourceError};
use crate::{
    client::ClientSecurity,
    cluster::Reason,
    env::{Clock, task::select},
    gateway::{Gateway, GatewayError, GatewayResult, RequestContext, SHARD},
    machine::{Caller, MirrorCommand, MirrorSource, MirrorState, Reader},
    node::Node,
};

/// The timeout of the mirror's own requests to its cluster. An entry may have a revision of many megabytes.
const OWN_TIMEOUT: Duration = Duration::from_secs(30);

/// A node's part in a mirror. It does nothing in another cluster.
#[derive(Clone)]
pub struct Mirror {
    gateway: Gateway,
    link: Arc<SourceLink>,
}

impl Mirror {
    /// Creates that of a node, and gives its gateway the way to the source. Without `addresses` it uses those of the import.
    pub(super) fn new(
        host: Node,
        gateway: &mut Gateway,
        addresses: Vec<String>,
        security: ClientSecurity,
        clock: Clock,
    ) -> Mirror {
        let link = Arc::new(SourceLink::new(host, addresses, security, clock));
        *gateway = gateway.clone().with_source(link.clone());
        let gateway = gateway.clone();
        Mirror { gateway, link }
    }

    /// Runs as long as the cluster is a mirror.
    pub(super) async fn run(self) {
        self.gateway.clone().catch_up().await;
        let state = self.state();
        if state.source.is_some() {
            select! {
                biased;
                () = self.lead_in_turns() => tracing::info!("the mirror has been promoted"),
                () = self.link.answer_questions() => {}
            }
        } else if self.link.is_configured() && state.promotion.is_none() {
            tracing::error!(
                "--mirror-from has no effect, and this cluster takes writes of its own: a mirror begins with an empty data directory"
            );
        }
    }

    /// Performs the duties of the leader whenever this node is it, until the promotion.
    async fn lead_in_turns(&self) {
        let host = &self.link.host;
        let is_mirror = || self.state().source.is_some();
        let leads = || is_mirror() && host.leader(SHARD) == Some(host.id());
        let tick = Duration::from_millis(self.gateway.limits().tick_ms);
        while is_mirror() {
            if leads() {
                let deposed = async {
                    while leads() {
                        self.link.clock.sleep(tick).await;
                    }
                };
                select! {
                    biased;
                    () = deposed => {}
                    () = MirrorLeader::run(self) => {}
                }
                self.link.report_following(None);
            }
            self.link.clock.sleep(tick).await;
        }
    }

    fn state(&self) -> MirrorState {
        self.link.host.mirror()
    }

    fn own_context(&self) -> RequestContext {
        (self.gateway.context(OWN_TIMEOUT)).for_caller(Caller::Cluster)
    }

    /// Returns a reader with all that the mirror has committed.
    async fn reader(&self) -> GatewayResult<Reader> {
        self.gateway.mirror().own_reader(&self.own_context()).await
    }

    /// Commits a command. Returns true if it has had an effect.
    async fn commit(&self, command: MirrorCommand) -> GatewayResult<bool> {
        let context = self.own_context();
        self.gateway.mirror().commit(&command, &context).await
    }
}

/// Returns the source in a state. Errors: the cluster is no mirror.
fn source_in(state: MirrorState) -> GatewayResult<Arc<MirrorSource>> {
    state.source.ok_or_else(|| match state.promotion {
        Some(_) => refusal("the mirror has been promoted, and has no source any more"),
        None => refusal("this cluster is no mirror: start one with `sisyphus serve --mirror-from`"),
    })
}

/// Returns the error of a command that does not fit the state of the mirror.
fn refusal(reason: impl Into<String>) -> GatewayError {
    GatewayError::Invalid(Reason::ReadOnly(reason.into()))
}

/// Returns the error of a step that can be repeated.
fn setback(reason: impl ToString) -> GatewayError {
    GatewayError::Unavailable(reason.to_string().into())
}

impl From<SourceError> for GatewayError {
    fn from(error: SourceError) -> Self {
        setback(error)
    }
}
