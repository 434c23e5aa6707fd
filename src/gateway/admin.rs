//! Administrative commands: changes of membership and leadership.

use super::{Consistency, Gateway, RequestContext, SHARD};
use crate::{
    cluster::{AdminCommand, Roster},
    env::task::timeout,
    node::{AdminResult, RequestError},
    types::{LogPosition, NodeId},
};

impl Gateway {
    /// Executes an administrative command at most once and returns the members after it. Waits until other
    /// membership changes are complete. The leader refuses a caller that is no administrator.
    pub async fn admin(
        &self,
        command: &AdminCommand,
        context: &RequestContext,
    ) -> Result<Roster, RequestError> {
        loop {
            let leader = self.host.leader(SHARD);
            let reason = match self.attempt_admin(command, context).await? {
                AdminResult::Done(at) => return self.members_as_of(at, context).await,
                AdminResult::Transferring(node) => {
                    if self.is_led_by(|it| it == node, context).await {
                        return self.members_as_of(LogPosition::default(), context).await;
                    }
                    // The leader has abandoned the transfer and continues, so a retry is safe.
                    format!("{node} was not elected in time")
                }
                AdminResult::Rejected(error) => return Err(error.into()),
                AdminResult::Unknown(reason) => {
                    return self.resolve(command, leader, reason, context).await;
                }
                AdminResult::NotDone(reason) => reason,
            };
            if !self.pause(context).await {
                return Err(RequestError::Unavailable(reason));
            }
        }
    }

    /// Returns the members. A linearizable read waits for the leader's confirmation.
    pub async fn roster(
        &self,
        consistency: Consistency,
        context: &RequestContext,
    ) -> Result<Roster, RequestError> {
        if consistency == Consistency::Linearizable {
            self.linearizable_reader(context).await?;
        }
        Ok(self.host.roster(SHARD)?.borrow().clone())
    }

    async fn attempt_admin(
        &self,
        command: &AdminCommand,
        context: &RequestContext,
    ) -> Result<AdminResult, RequestError> {
        let result =
            self.host
                .attempt_admin(SHARD, command, &context.caller, self.expiry_us(context));
        timeout(self.remaining(context), result)
            .await
            .unwrap_or_else(|_| {
                let reason = "no response within the deadline";
                Err(RequestError::Unknown(reason.into()))
            })
            .map(AdminResult::from)
    }

    /// Returns the members as soon as this node has applied the entry at `at`.
    async fn members_as_of(
        &self,
        at: LogPosition,
        context: &RequestContext,
    ) -> Result<Roster, RequestError> {
        let mut roster = self.host.roster(SHARD)?;
        let applied = roster.wait_for(|roster| roster.since >= at);
        match timeout(self.remaining(context), applied).await {
            Ok(Ok(roster)) => Ok(roster.clone()),
            _ => Err(RequestError::Unknown(
                "the change was made, but this node has not applied it yet".into(),
            )),
        }
    }

    /// Determines the outcome of a command whose reply was lost, from the leader or the members. Errors:
    /// the members have not shown its effect for two election timeouts under a leader, or until the deadline.
    async fn resolve(
        &self,
        command: &AdminCommand,
        former_leader: Option<NodeId>,
        reason: String,
        context: &RequestContext,
    ) -> Result<Roster, RequestError> {
        // A leader that transfers leadership may be deposed before it can reply.
        let is_wanted = |to: Option<NodeId>, leader| match to {
            Some(to) => leader == to,
            None => former_leader.is_some_and(|former| leader != former),
        };
        if let AdminCommand::Lead(to) = *command
            && self
                .is_led_by(|leader| is_wanted(to, leader), context)
                .await
        {
            return self.members_as_of(LogPosition::default(), context).await;
        }
        // The command may have been lost with its leader. The caller needs the rest of its time to send it again.
        let patience_us = 2 * self.election_timeout().as_micros() as u64;
        let mut unfulfilled_since_us = None;
        loop {
            match self.roster(Consistency::Linearizable, context).await {
                Ok(roster) if command.is_fulfilled(&roster) => return Ok(roster),
                Ok(roster) if !roster.membership.is_joint() => {
                    let now_us = self.clock.now_us();
                    if now_us - *unfulfilled_since_us.get_or_insert(now_us) >= patience_us {
                        break;
                    }
                }
                _ => unfulfilled_since_us = None,
            }
            if !self.pause(context).await {
                break;
            }
        }
        Err(RequestError::Unknown(reason))
    }

    /// Waits until a wanted node leads. False if none does within two election timeouts, which cover the transfer
    /// and the announcement of the new leader.
    async fn is_led_by(
        &self,
        is_wanted: impl Fn(NodeId) -> bool,
        context: &RequestContext,
    ) -> bool {
        for _ in 0..2 * self.limits.election_ticks {
            if self.host.leader(SHARD).is_some_and(&is_wanted) {
                return true;
            }
            if !self.pause(context).await {
                return false;
            }
        }
        false
    }
}
