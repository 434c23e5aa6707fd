//! The promotion of a mirror: the commands of an operator, and the steps of the leader.

use std::time::Duration;

use super::{
    Mirror,
    leader::MirrorLeader,
    refusal, setback,
    source::{CallMode, SourceError, SourceMember},
    source_in,
};
use crate::{
    client::Connections,
    env::{rare, task::timeout},
    gateway::{GatewayError, GatewayResult, RequestContext, SourceAccess},
    machine::{
        MirrorCommand, MirrorPhase, MirrorPromotion, MirrorSource, MirrorState, PromotionBasis,
        Reader,
    },
    proto::etcdserverpb::{
        MemberListRequest, alarm_request::AlarmAction, cluster_client::ClusterClient,
    },
    types::Revision,
};

/// The time after which a leader cancels a promotion. Neither cluster takes writes meanwhile.
const PROMOTION_TIME_MAX: Duration = Duration::from_secs(30);

/// The time for which a promotion without the source waits for an answer that would refute its loss.
const LAST_QUESTION_TIME: Duration = Duration::from_secs(1);

/// The pause between two attempts of a step.
const PAUSE: Duration = Duration::from_millis(50);

/// The most known leases whose durations are asked for again under the fence.
const RECHECKED_LEASES_MAX: usize = 1_024;

impl Mirror {
    /// Fences the source, and makes the mirror a cluster of its own. It may be repeated, and continues after its deadline.
    pub async fn promote(&self, context: &RequestContext) -> GatewayResult<MirrorPromotion> {
        let reader = self.gateway.mirror().own_reader(context).await?;
        let state = reader.mirror();
        if let Some(promotion) = state.promotion {
            return Ok(promotion);
        }
        let source = source_in(state)?;
        match source.phase {
            MirrorPhase::Stopped => {
                return Err(refusal(format!(
                    "the mirror has stopped, because {}: import again, or accept its data with --without-source",
                    source.reason
                )));
            }
            MirrorPhase::Following => {
                let prepared =
                    timeout(self.gateway.remaining(context), self.prepare(&reader)).await;
                prepared.map_err(|_| setback("the mirror has not caught up with its source"))??;
                let begin = MirrorCommand::Begin(source.epoch);
                self.gateway.mirror().commit(&begin, context).await?;
            }
            MirrorPhase::Promoting => {}
        }
        let has_ended = |state: &MirrorState, _| {
            let present = state.source.as_ref();
            present.is_none_or(|it| it.epoch > source.epoch && it.phase != MirrorPhase::Promoting)
        };
        let state = self.await_state(&reader, has_ended, context).await?;
        state.promotion.ok_or_else(|| {
            let reason = state.source.as_ref().map_or("", |it| &it.reason);
            refusal(format!("the promotion was cancelled, because {reason}"))
        })
    }

    /// Makes the mirror a cluster of its own without a fence. The source must never serve again. It may be repeated.
    pub async fn promote_without_source(
        &self,
        context: &RequestContext,
    ) -> GatewayResult<MirrorPromotion> {
        let reader = self.gateway.mirror().own_reader(context).await?;
        if let Some(promotion) = reader.mirror().promotion {
            return Ok(promotion);
        }
        if source_in(reader.mirror())?.phase != MirrorPhase::Stopped
            && let Ok(Ok(_)) = timeout(LAST_QUESTION_TIME, self.link.revision()).await
        {
            return Err(refusal(
                "the source still answers, so both would take writes: promote without that flag, or stop the source first",
            ));
        }
        let wall_ms = self.gateway.wall_ms();
        let promote = MirrorCommand::Promote(PromotionBasis::Loss { wall_ms });
        self.gateway.mirror().commit(&promote, context).await?;
        let is_promoted = |state: &MirrorState, _| state.promotion.is_some();
        let state = self.await_state(&reader, is_promoted, context).await?;
        Ok(state.promotion.expect("that was awaited"))
    }

    /// Voids a promotion that is in progress, and lifts its fence. It may be repeated. Errors: the mirror has been promoted.
    pub async fn cancel_promotion(&self, context: &RequestContext) -> GatewayResult {
        let gateway = self.gateway.mirror();
        let source = loop {
            let source = source_in(gateway.own_reader(context).await?.mirror())?;
            if source.phase != MirrorPhase::Promoting {
                break source;
            }
            let cancel = MirrorCommand::Cancel {
                epoch: source.epoch,
                reason: "an operator has asked for that".to_owned(),
            };
            gateway.commit(&cancel, context).await?;
        };
        let lifted = async { self.link.member().await?.lift_void_fences(&source).await };
        lifted.await.map_err(|error| {
            let reason = format!("no promotion is in progress, and a fence is lifted as soon as the source answers: {error}");
            GatewayError::Unknown(reason.into())
        })
    }

    /// Returns the connections to the source, and the number of its members; `None` unless a promotion would begin now.
    pub async fn source_members(&self) -> GatewayResult<Option<(Connections, usize)>> {
        let source = self.reader().await?.mirror().source;
        if source.is_none_or(|it| it.phase != MirrorPhase::Following) {
            return Ok(None);
        }
        let member = self.link.member().await.map_err(unreachable_source)?;
        let send = |to, request| async { ClusterClient::new(to).member_list(request).await };
        let listed = (member.call(CallMode::Own, MemberListRequest::default(), send)).await?;
        let connections = self.link.source()?.connections.clone();
        Ok(Some((connections, listed.members.len())))
    }

    /// Does all that need not wait for the fence.
    async fn prepare(&self, reader: &Reader) -> GatewayResult {
        let member = self.link.member().await.map_err(unreachable_source)?;
        self.copy_users(&member).await?;
        let latest = member.revision().await?;
        await_revision(reader, latest).await
    }

    async fn await_state(
        &self,
        reader: &Reader,
        is_met: impl Fn(&MirrorState, Revision) -> bool,
        context: &RequestContext,
    ) -> GatewayResult<MirrorState> {
        match timeout(self.gateway.remaining(context), reader.await_mirror(is_met)).await {
            Ok(Some((state, _))) => Ok(state),
            _ => Err(GatewayError::Unknown(
                "the promotion has not ended yet: repeat the command".into(),
            )),
        }
    }
}

impl MirrorLeader<'_> {
    /// Completes the promotion of an epoch, or cancels it.
    pub async fn drive_promotion(&self, source: &MirrorSource) {
        let link = &self.mirror.link;
        let mut reason = "the last revisions of the source have not arrived".to_owned();
        let attempts = async {
            while let Err(error) = self.fence_and_promote(source).await {
                link.warn(&error);
                reason = error.to_string();
                if matches!(error, GatewayError::Invalid(_)) {
                    return;
                }
                link.clock.sleep(PAUSE).await;
            }
        };
        let least = Duration::from_millis(100);
        let _ = timeout(
            rare::interval("a promotion", PROMOTION_TIME_MAX, least),
            attempts,
        )
        .await;
        // This has no effect after the promotion. After a failure the next attempt begins.
        let epoch = source.epoch;
        let _ = (self.mirror.commit(MirrorCommand::Cancel { epoch, reason })).await;
    }

    /// Tries once. Errors: [`GatewayError::Invalid`] if no further attempt can succeed.
    async fn fence_and_promote(&self, source: &MirrorSource) -> GatewayResult {
        let member = self.mirror.link.member().await?;
        let fence = source.fence();
        match member.set_fence(fence, AlarmAction::Activate).await {
            // A login that has ended is repeated by the next attempt.
            Err(error) if error.is_refusal() && !error.ends_login() => {
                return Err(refusal(format!("the source refuses the fence: {error}")));
            }
            raised => raised?,
        }
        rare::probe("a source was fenced");
        let revision = member.revision().await?;
        let fences = member.fences().await?;
        if fences.iter().any(|it| !source.owns(*it)) {
            return Err(refusal("another mirror has fenced the source"));
        }
        if !fences.contains(&fence) {
            return Err(setback("the fence has been lifted"));
        }
        let reader = self.mirror.reader().await?;
        let _ = self.is_continuous.subscribe().wait_for(|it| *it).await;
        await_revision(&reader, revision).await?;
        let rechecked = rare::bound("rechecked leases", RECHECKED_LEASES_MAX, 1);
        self.copy_leases(&member, source.epoch, rechecked).await?;
        let epoch = source.epoch;
        let promote = MirrorCommand::Promote(PromotionBasis::Fence { epoch, revision });
        self.mirror.commit(promote).await.map(drop)
    }
}

impl SourceMember<'_> {
    /// Lifts the fences of those attempts whose cancellation a mirror has committed.
    pub async fn lift_void_fences(&self, source: &MirrorSource) -> Result<(), SourceError> {
        // The member may not have applied the fence yet.
        self.revision().await?;
        for fence in self.fences().await? {
            if source.has_voided(fence) {
                self.set_fence(fence, AlarmAction::Deactivate).await?;
            }
        }
        Ok(())
    }
}

/// Waits until a revision of the source has arrived. Errors: the mirror has stopped.
async fn await_revision(reader: &Reader, wanted: Revision) -> GatewayResult {
    let has_stopped = |state: &MirrorState| {
        let source = state.source.as_ref();
        source.is_some_and(|it| it.phase == MirrorPhase::Stopped)
    };
    let reached = reader.await_mirror(|state, revision| revision >= wanted || has_stopped(state));
    let (state, _) = (reached.await).ok_or_else(|| setback("this node is stopping"))?;
    if has_stopped(&state) {
        return Err(refusal(
            "the mirror has stopped: see `sicli cluster health`",
        ));
    }
    Ok(())
}

fn unreachable_source(error: SourceError) -> GatewayError {
    refusal(format!(
        "the source cannot be fenced: {error}; if it is lost for good, promote with --without-source"
    ))
}
