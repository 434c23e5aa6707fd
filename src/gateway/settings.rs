//! Users, roles and alarms.

use std::{collections::BTreeSet, sync::Arc};

use super::{Gateway, RequestContext, SHARD, WriteReply};
use crate::{
    GatewayResult,
    cluster::{AdminError, AdminErrorKind},
    machine::{AuthChange, AuthError, Caller, ClusterSettings, Refusal, Request},
    node::RequestError,
    types::NodeId,
};

impl Gateway {
    /// Returns the settings of the cluster as this node knows them. They prove nothing before it has caught up.
    pub fn settings(&self) -> Arc<ClusterSettings> {
        self.host.settings(SHARD)
    }

    /// Returns the settings of the cluster, with every change that was acknowledged before.
    pub async fn latest_settings(
        &self,
        context: &RequestContext,
    ) -> Result<Arc<ClusterSettings>, RequestError> {
        Ok(self.linearizable_reader(context).await?.settings())
    }

    /// Returns settings that are not older than the start of this node.
    #[doc(hidden)]
    pub async fn recent_settings(
        &self,
        context: &RequestContext,
    ) -> Result<Arc<ClusterSettings>, RequestError> {
        self.await_local_state(context).await?;
        Ok(self.local_reader()?.settings())
    }

    /// Errors: the caller is not an administrator, or this node has not caught up since its start.
    pub async fn confirm_root(&self, context: &RequestContext) -> Result<(), RequestError> {
        self.recent_settings(context).await?;
        self.check_root(context)
    }

    /// Returns the members with an alarm for lack of space; 0 stands for all.
    pub fn space_alarms(&self) -> BTreeSet<NodeId> {
        // Data shards have the same alarms, but later.
        let system = self.status().shards.into_iter().next();
        system.map(|it| it.space_alarms()).unwrap_or_default()
    }

    /// Returns the members whose state was replaced because it was wrong, until an operator ends the alarm. 0 stands for
    /// replicas that differ without a majority.
    pub fn corruption_alarms(&self) -> BTreeSet<NodeId> {
        let alarms = self.host.stale(SHARD).map(|it| it.corruption_alarms());
        alarms.unwrap_or_default()
    }

    /// Errors: the caller is not an administrator, as far as this node knows, or the node has not caught up since its
    /// start.
    pub fn check_root(&self, context: &RequestContext) -> Result<(), RequestError> {
        let settings = self.local_reader()?.settings();
        let checked = settings.auth.check_root(&context.caller);
        checked.map_err(|error| self.refused(error.into(), &context.caller))
    }

    /// Errors: the caller has not authenticated although it must, as far as this node knows.
    pub fn check_user(&self, context: &RequestContext) -> Result<(), RequestError> {
        let settings = self.local_reader()?.settings();
        let checked = settings.auth.check_user(&context.caller);
        checked.map_err(|error| self.refused(error.into(), &context.caller))
    }

    /// Changes users and roles.
    #[doc(hidden)]
    pub async fn change_auth(
        &self,
        change: AuthChange,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        self.execute_when_supported(Request::Auth(change), context)
            .await
    }

    /// Raises or ends the alarm that a member has no space; 0 stands for all members. The reply tells whether that changed
    /// anything.
    #[doc(hidden)]
    pub async fn change_space_alarm(
        &self,
        member: NodeId,
        is_active: bool,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        if is_active && member.0 != 0 && self.members().get(member).is_none() {
            return Err(AdminError::new(AdminErrorKind::NotFound, "member not found").into());
        }
        let request = Request::Alarm { member, is_active };
        self.execute_when_supported(request, context).await
    }

    /// Raises or ends the alarm that the state of a member was wrong. The reply tells whether that changed anything.
    #[doc(hidden)]
    pub async fn change_corruption_alarm(
        &self,
        member: NodeId,
        is_active: bool,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        let request = Request::CorruptionAlarm { member, is_active };
        self.execute_when_supported(request, context).await
    }

    /// Returns true while this node's state has come in a snapshot, and is about to be compared with the others.
    #[doc(hidden)]
    pub fn is_verifying(&self) -> bool {
        self.host.is_verifying()
    }

    /// Returns the error of a refused request. Logs it for auditors if the caller is the reason.
    pub(super) fn refused(&self, refusal: Refusal, caller: &Caller) -> RequestError {
        if let Refusal::Auth(AuthError::PermissionDenied | AuthError::UserEmpty) = refusal
            && let Some(suppressed) = self.refusals.permit()
        {
            let user = caller.name();
            tracing::warn!(target: "audit", user, "refused a request: {refusal}{suppressed}");
        }
        refusal.into()
    }

    /// Logs a failed login. Anybody can cause one, with any name, so the lines are short and few.
    #[doc(hidden)]
    pub fn log_failed_login(&self, name: &str, error: &RequestError) {
        const NAME_CHARS_MAX: usize = 64;
        if let Some(suppressed) = self.failed_logins.permit() {
            let user: String = name.chars().take(NAME_CHARS_MAX).collect();
            tracing::warn!(target: "audit", user, "login failed: {error}{suppressed}");
        }
    }
}
