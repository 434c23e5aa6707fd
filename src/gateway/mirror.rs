//! The requests of a mirror, which depend on its source, and of a fenced cluster, which refuses them. `lifecycle/mirror` has the whole
//! design.
//!
//! Each such request begins with a linearizable read of this cluster's own state. So a node that has missed the promotion never
//! answers for the source, and a mirror without a quorum passes nothing on.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;

use super::{Consistency, Gateway, RequestContext, SHARD, WriteReply};
use crate::{
    GatewayError, GatewayResult,
    cluster::Reason,
    env::{
        rare,
        task::{select, timeout},
    },
    machine::{
        Caller, Command, FenceId, MirrorCommand, MirrorPhase, MirrorSource, MirrorState, OpResult,
        Reader, Refusal, Reply, Request, since,
    },
    node::LeaseResult,
    rpc::LeaseRequest,
    types::Revision,
};

/// A node's way to the source of its cluster. An error other than [`GatewayError::Unknown`] means that a request has had no effect.
#[async_trait]
pub trait SourceAccess: Send + Sync {
    /// Returns a revision of the source that includes every write which it has acknowledged before this call.
    async fn revision(&self) -> GatewayResult<Revision>;

    /// Sends a write once, without a user.
    async fn write(&self, request: Request, within: Duration) -> GatewayResult<Reply>;

    /// Renews a lease, or reads leases.
    async fn lease(&self, request: LeaseRequest, within: Duration) -> GatewayResult<LeaseResult>;

    /// Returns what this node knows about the source.
    fn contact(&self) -> SourceContact;
}

/// The knowledge of a node about the source.
#[derive(Clone, Debug, Default)]
pub struct SourceContact {
    /// The addresses that the node uses, separated by commas.
    pub addresses: String,
    /// The last revision that the source has reported; 0 if it has not answered.
    pub revision: Revision,
    /// The time since the node was last known to have all revisions.
    pub lag: Duration,
    /// The reason why the last attempt to ask or to follow the source has failed.
    pub problem: Option<String>,
}

/// The part of a gateway for mirrors and fences.
#[derive(Clone, Copy)]
pub struct MirrorGateway<'a>(&'a Gateway);

#[doc(hidden)]
impl Gateway {
    /// Returns the same gateway with a way to the source, in case its cluster is a mirror.
    pub fn with_source(self, source: Arc<dyn SourceAccess>) -> Gateway {
        let source = Some(source);
        Gateway { source, ..self }
    }

    /// Returns its part for mirrors and fences.
    pub fn mirror(&self) -> MirrorGateway<'_> {
        MirrorGateway(self)
    }
}

impl<'a> MirrorGateway<'a> {
    /// Returns the role of the cluster towards others, as this node knows it.
    pub fn state(self) -> MirrorState {
        self.0.host.mirror()
    }

    /// Returns a reader with every entry that this cluster has committed. It does not wait for the source.
    pub async fn own_reader(self, context: &RequestContext) -> GatewayResult<Reader> {
        Ok(self.0.linearizable_reader(context).await?)
    }

    /// Commits a command. Returns true if it has had an effect.
    pub async fn commit(
        self,
        command: &MirrorCommand,
        context: &RequestContext,
    ) -> GatewayResult<bool> {
        let command = command.encode();
        loop {
            let tried = self.0.try_encoded(command.clone(), since::MIRRORS, context);
            if let Some(reply) = tried.await? {
                return Ok(reply.succeeded);
            }
        }
    }

    /// Raises or lifts a fence of this cluster, for an administrator. Returns true if that changes anything.
    pub async fn set_fence(
        self,
        id: FenceId,
        is_active: bool,
        context: &RequestContext,
    ) -> GatewayResult<bool> {
        let reader = self.own_reader(context).await?;
        self.0.check_root(context)?;
        let (needed, version) = (since::MIRRORS, reader.cluster_version());
        if version < needed {
            return Err(Refusal::VersionTooLow { needed, version }.into());
        }
        if reader.mirror().source.is_some() {
            return Err(read_only("a mirror cannot be fenced: promote it first"));
        }
        let fence = MirrorCommand::Fence { id, is_active };
        self.commit(&fence, context).await
    }

    /// Waits until a client may read keys with this reader. Errors: the cluster is fenced, or a linearizable read lacks its source.
    pub(super) async fn admit_read(
        self,
        reader: &Reader,
        consistency: Consistency,
        context: &RequestContext,
    ) -> GatewayResult {
        let state = reader.mirror();
        // Probes are about this cluster alone.
        if !state.is_read_only() || context.caller == Caller::Cluster {
            return Ok(());
        }
        check_unfenced(&state)?;
        match consistency {
            Consistency::Linearizable => Box::pin(self.catch_up(reader, context)).await,
            Consistency::Stale(_) => Ok(()),
        }
    }

    /// Waits until a reader, which was a mirror's when the request began, has every write that the source had acknowledged by then.
    async fn catch_up(self, reader: &Reader, context: &RequestContext) -> GatewayResult {
        let mut problem = None;
        let is_reached = |wanted| {
            move |state: &MirrorState, revision: Revision| !follows(state) || revision >= wanted
        };
        let reached = async {
            let wanted = loop {
                match self.access()?.revision().await {
                    Ok(revision) => break revision,
                    Err(error) => problem = Some(error.to_string()),
                }
                if !self.0.pause(context).await {
                    return Ok(None);
                }
            };
            problem = Some(format!("its revision {wanted} has not arrived"));
            Ok::<_, GatewayError>(reader.await_mirror(is_reached(wanted)).await)
        };
        let ended = async {
            select! {
                biased;
                ended = reader.await_mirror(is_reached(Revision::MAX)) => Ok(ended),
                reached = reached => reached,
            }
        };
        let ended = timeout(self.0.patience(context), ended).await;
        let Some((state, _)) = ended.unwrap_or(Ok(None))? else {
            let problem = problem.or_else(|| self.contact().problem);
            let problem = problem.as_deref().unwrap_or("it does not answer");
            let reason = format!("a linearizable read of a mirror needs its source: {problem}");
            return Err(GatewayError::Unavailable(reason.into()));
        };
        state.source.as_deref().map_or(Ok(()), check_running)
    }

    /// Passes an encoded command to the source, and waits until this node has its effect. `None` if this cluster takes it itself.
    pub(super) async fn divert(
        self,
        command: &Bytes,
        context: &RequestContext,
    ) -> GatewayResult<Option<WriteReply>> {
        let decoded = Command::decode(command.clone()).expect("this node has encoded it");
        let request = &decoded.request;
        let send = |reader: Reader| async move {
            self.check_passable(request, &reader, context)?;
            let before = reader.revision();
            let within = self.0.patience(context);
            let reply = self.access()?.write(request.clone(), within).await?;
            self.await_applied(&reader, before, &reply, context).await?;
            Ok(reply)
        };
        let Some(reply) = self.pass(context, send).await? else {
            return check_unfenced(&self.state()).map(|()| None);
        };
        if let Request::Compact(revision) = *request {
            // After a failure the leader's next poll finds the compaction.
            let _ = (self.commit(&MirrorCommand::Compact(revision), context)).await;
        }
        self.0.has_replied(reply.revision);
        let term = self.0.term();
        Ok(Some(WriteReply { reply, term }))
    }

    /// Passes a request about leases to the source. `None` if this cluster answers it itself.
    pub(super) async fn divert_lease(
        self,
        request: LeaseRequest,
        context: &RequestContext,
    ) -> GatewayResult<Option<LeaseResult>> {
        let renews = matches!(request, LeaseRequest::KeepAlive(_));
        let send = |reader: Reader| async move {
            if renews {
                self.check_without_users(&reader)?;
            } else {
                // The response has this node's revision.
                self.catch_up(&reader, context).await?;
            }
            let asked = self.access()?.lease(request, self.0.patience(context));
            // It can be repeated.
            asked.await.map_err(|error| match error {
                GatewayError::Unknown(reason) => GatewayError::Unavailable(reason),
                error => error,
            })
        };
        let result = self.pass(context, send).await?;
        if result.is_none() && renews {
            check_unfenced(&self.state())?;
        }
        Ok(result)
    }

    /// Waits for the end of a promotion. Errors: the cluster is a mirror, and passes on no writes of Redis.
    pub(super) async fn check_takes_effects(self, context: &RequestContext) -> GatewayResult {
        match self.await_following(context).await? {
            Some(_) => Err(self.refusal("passes on no writes of Redis")),
            None => Ok(()),
        }
    }

    /// Sends a request to the source until that has a result, or may have an effect. `None` as soon as the cluster is no mirror.
    async fn pass<T, F: Future<Output = GatewayResult<T>>>(
        self,
        context: &RequestContext,
        send: impl Fn(Reader) -> F,
    ) -> GatewayResult<Option<T>> {
        let mut refused = None;
        loop {
            let (reader, epoch) = match self.await_following(context).await {
                Ok(Some(following)) => following,
                Ok(None) => return Ok(None),
                Err(error) => return Err(refused.map_or(error, |(_, earlier)| earlier)),
            };
            // A promotion begins an epoch before it raises its fence. So a refusal in the same epoch has another cause.
            if let Some((_, error)) = refused.take().filter(|(of, _)| *of == epoch)
                && !(matches!(error, GatewayError::Unavailable(_)) && self.0.pause(context).await)
            {
                return Err(error);
            }
            match send(reader).await {
                Ok(result) => return Ok(Some(result)),
                Err(error @ GatewayError::Unknown(_)) => return Err(error),
                Err(error) => refused = Some((epoch, error)),
            }
        }
    }

    /// Holds a request during a promotion. Returns a reader and the epoch of a mirror that follows; `None` if the cluster is no mirror.
    async fn await_following(
        self,
        context: &RequestContext,
    ) -> GatewayResult<Option<(Reader, u64)>> {
        let reader = self.own_reader(context).await?;
        let is_held = |state: &MirrorState| phase_of(state) == Some(MirrorPhase::Promoting);
        if is_held(&reader.mirror()) {
            rare::probe("a request was held during a promotion");
        }
        let released = reader.await_mirror(|state, _| !is_held(state));
        let Ok(Some((state, _))) = timeout(self.0.patience(context), released).await else {
            let reason = "the mirror is being promoted: see `sicli mirror status`";
            return Err(GatewayError::Unavailable(reason.into()));
        };
        let Some(source) = state.source else {
            return Ok(None);
        };
        check_running(&source)?;
        Ok(Some((reader, source.epoch)))
    }

    /// Waits until the revision of the source's reply has arrived. The mirror was at `before` when it sent the request.
    async fn await_applied(
        self,
        reader: &Reader,
        before: Revision,
        reply: &Reply,
        context: &RequestContext,
    ) -> GatewayResult {
        let wanted = reply.revision;
        let least = before + Revision::from(reply.results.iter().any(OpResult::has_changed));
        let reached = reader.await_mirror(|state, revision| !follows(state) || revision >= wanted);
        if wanted >= least
            && let Ok(Some((state, revision))) = timeout(self.0.remaining(context), reached).await
            && state.promotion.map_or(revision, |it| it.followed) >= wanted
        {
            return Ok(());
        }
        let reason = format!("the source has replied at revision {wanted}, which the mirror lacks");
        Err(GatewayError::Unknown(reason.into()))
    }

    /// Errors: the source could not apply the request under the same rules as this cluster.
    fn check_passable(
        self,
        request: &Request,
        reader: &Reader,
        context: &RequestContext,
    ) -> GatewayResult {
        if matches!(request, Request::Auth(_)) {
            return Err(self.refusal("takes its users from its source"));
        }
        if context.identity.is_some() {
            return Err(self.refusal("passes on no write with an exactly-once identity"));
        }
        self.check_without_users(reader)
    }

    fn check_without_users(self, reader: &Reader) -> GatewayResult {
        if reader.settings().auth.is_enabled() {
            return Err(self.refusal("passes on no writes, because its source has users"));
        }
        Ok(())
    }

    /// Returns the refusal of a write, with a rule of mirrors.
    fn refusal(self, rule: &str) -> GatewayError {
        let addresses = self.contact().addresses;
        read_only(format!(
            "this cluster is a mirror, and {rule}: write to {addresses}, or run `sicli mirror promote`"
        ))
    }

    /// Returns what this node knows about the source.
    pub(super) fn contact(self) -> SourceContact {
        self.access().map(SourceAccess::contact).unwrap_or_default()
    }

    fn access(self) -> GatewayResult<&'a dyn SourceAccess> {
        let lacks = || read_only("this cluster is a mirror, and this node cannot reach its source");
        self.0.source.as_deref().ok_or_else(lacks)
    }

    /// Returns the revision of this node's own state.
    pub(super) fn revision(self) -> Revision {
        self.0.host.stale(SHARD).map_or(0, |it| it.revision())
    }
}

fn phase_of(state: &MirrorState) -> Option<MirrorPhase> {
    state.source.as_ref().map(|source| source.phase)
}

/// Returns true if further revisions of a source can arrive.
fn follows(state: &MirrorState) -> bool {
    phase_of(state).is_some_and(|phase| phase != MirrorPhase::Stopped)
}

fn check_running(source: &MirrorSource) -> GatewayResult {
    if source.phase == MirrorPhase::Stopped {
        return Err(read_only(format!(
            "this mirror has stopped, because {}: use its source, and see `sicli cluster health`",
            source.reason
        )));
    }
    Ok(())
}

fn check_unfenced(state: &MirrorState) -> GatewayResult {
    if state.is_fenced() {
        return Err(GatewayError::Invalid(Reason::Fenced));
    }
    Ok(())
}

fn read_only(reason: impl Into<String>) -> GatewayError {
    GatewayError::Invalid(Reason::ReadOnly(reason.into()))
}
