//! Users, roles and alarms.
//!
//! A node that has just started has the state of its last flush, or none. That this state has no users proves nothing. Requests
//! that the state machine does not check, and that affect other nodes, therefore wait until the node has caught up once.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use super::{Gateway, RequestContext, SHARD, WriteReply};
use crate::{
    cluster::{AdminError, AdminErrorKind},
    machine::{AuthChange, AuthError, Caller, ClusterSettings, Refusal, Request},
    node::RequestError,
    types::NodeId,
};

impl Gateway {
    /// Returns the settings of the cluster as this node knows them.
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

    /// Returns true if this node is known to have had a current state since its start.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }

    /// Returns settings that are not older than the start of this node.
    pub(super) async fn recent_settings(
        &self,
        context: &RequestContext,
    ) -> Result<Arc<ClusterSettings>, RequestError> {
        match self.has_caught_up() {
            true => Ok(self.settings()),
            false => self.latest_settings(context).await,
        }
    }

    /// Errors: the caller is not an administrator, or this node has not caught up since its start.
    pub async fn confirm_root(&self, context: &RequestContext) -> Result<(), RequestError> {
        self.recent_settings(context).await?;
        self.check_root(context)
    }

    /// Returns the members with an alarm for lack of space; 0 stands for all.
    pub fn space_alarms(&self) -> BTreeSet<NodeId> {
        let shards = self.status().shards.into_iter();
        shards.flat_map(|shard| shard.space_alarms()).collect()
    }

    /// Errors: the caller is not an administrator, as far as this node knows.
    pub fn check_root(&self, context: &RequestContext) -> Result<(), RequestError> {
        let checked = self.settings().auth.check_root(&context.caller);
        checked.map_err(|error| self.refused(error.into(), &context.caller))
    }

    /// Changes users and roles.
    pub async fn change_users(
        &self,
        change: AuthChange,
        context: &RequestContext,
    ) -> Result<WriteReply, RequestError> {
        self.execute_when_supported(Request::Auth(change), context)
            .await
    }

    /// Raises or ends the alarm that a member has no space; 0 stands for all members. The reply tells whether that changed
    /// anything.
    pub async fn set_alarm(
        &self,
        member: NodeId,
        is_active: bool,
        context: &RequestContext,
    ) -> Result<WriteReply, RequestError> {
        if is_active && member.0 != 0 && self.members().get(member).is_none() {
            return Err(AdminError::new(AdminErrorKind::NotFound, "member not found").into());
        }
        let request = Request::Alarm { member, is_active };
        self.execute_when_supported(request, context).await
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
}
