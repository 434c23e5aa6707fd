//! A call that waits for its turn in a queue, and may be cancelled at any step.
//!
//! A caller that has given up must not get the lock. So a call removes what it has created, unless it returns with its turn.
//!
//! Calls with the same lease share one key, for example a call that was cancelled and its repetition on another node. The
//! first must not delete the key after the second has returned. So a call that finds the key writes it once more when its turn
//! has come, which also publishes its value. The creator deletes the key only if it is unchanged.

use std::time::Duration;

use bytes::Bytes;

use super::{Gateway, QueuePlace, RequestContext};
use crate::{
    GatewayError, GatewayResult,
    env::{
        rare,
        task::{oneshot, select, spawn, timeout},
    },
    machine::{Caller, Compare, KeyRange, Op, Refusal, Relation, Target, Txn},
};

/// The timeout of a step. A call waits for its turn in any number of them.
const STEP_TIMEOUT: Duration = Duration::from_secs(600);

/// The duration of the lease of a client that names none, in seconds, as in etcd.
const DEFAULT_TTL_S: usize = 60;

/// The number of renewals of such a lease within its duration, while the client waits.
const RENEWALS_PER_TTL: u32 = 3;

/// The number of checks for a leader within the time of a request, while a call enters its queue.
const LEADER_CHECKS: u32 = 10;

/// What a call has created.
#[derive(Clone, Default)]
struct Created {
    lease: Option<i64>,
    place: Option<QueuePlace>,
}

/// A call in a queue.
struct QueuedCall {
    place: QueuePlace,
    lease: i64,
    created: Created,
    /// Told when the call returns with its turn. If it is dropped instead, what the call has created is removed.
    keep: oneshot::Sender<()>,
}

impl Gateway {
    /// Takes a place in a queue and waits until it is at the head. A caller without a lease gets one, which nobody renews
    /// afterwards. Returns the place and the lease. After an error, or if the future is dropped, the caller leaves the queue.
    #[doc(hidden)]
    pub async fn wait_for_turn(
        &self,
        name: &Bytes,
        lease: i64,
        value: Bytes,
        caller: &Caller,
    ) -> GatewayResult<(QueuePlace, i64)> {
        loop {
            let (entered, waiting) = oneshot::channel();
            spawn(
                self.clone()
                    .attend(name.clone(), lease, value.clone(), caller.clone(), entered),
            );
            let QueuedCall {
                place,
                lease,
                created,
                keep,
            } = self.await_entry(waiting).await?;
            let reached = select! {
                biased;
                reached = self.reach_head(name, place, caller) => reached,
                error = self.renew(lease, caller), if created.lease.is_some() => Err(error),
            };
            let turn = match reached {
                Ok(place) if created.place.is_some() => Some(place),
                Ok(place) => {
                    self.confirm_turn(place, lease, value.clone(), caller)
                        .await?
                }
                // The creator has removed the key. If the lease has ended instead, the next attempt says so.
                Err(GatewayError::Invalid(_)) if created.place.is_none() => None,
                Err(error) => return Err(error),
            };
            if let Some(place) = turn {
                // An error means that the node is stopping.
                let _ = keep.send(());
                return Ok((place, lease));
            }
        }
    }

    /// Waits until a call is in its queue. Errors: there is a leader, but the outcome stays unknown for the time of a request.
    async fn await_entry(
        &self,
        mut entered: oneshot::Receiver<GatewayResult<QueuedCall>>,
    ) -> GatewayResult<QueuedCall> {
        let mut checks = 0;
        let reason = loop {
            match timeout(self.request_timeout() / LEADER_CHECKS, &mut entered).await {
                Ok(Ok(entry)) => return entry,
                Ok(Err(_)) => break "this node is stopping",
                Err(_) if !self.has_leader() => checks = 0,
                Err(_) if checks == LEADER_CHECKS => break "no response within the deadline",
                Err(_) => checks += 1,
            }
        };
        Err(GatewayError::Unknown(reason.into()))
    }

    /// Enters a queue for a call, and leaves it unless the call keeps its place. As a task of its own it learns what it has
    /// created, even if the call is dropped meanwhile.
    async fn attend(
        self,
        name: Bytes,
        mut lease: i64,
        value: Bytes,
        caller: Caller,
        entered: oneshot::Sender<GatewayResult<QueuedCall>>,
    ) {
        let (context, mut created) = (self.step(&caller), Created::default());
        let (keep, kept) = oneshot::channel();
        let waiting = async {
            while lease == 0 {
                let id = self.new_lease_id();
                let granted = self.lease_grant(id, default_ttl_s(), &context).await;
                // A lease whose grant has an unknown outcome is revoked as well.
                created.lease =
                    matches!(granted, Ok(_) | Err(GatewayError::Unknown(_))).then_some(id);
                match granted {
                    Err(GatewayError::Refused(Refusal::LeaseExists(_))) => {}
                    granted => lease = granted?.0,
                }
            }
            let (place, is_new) = self.take_place(&name, lease, value, &context).await?;
            created.place = is_new.then(|| place.clone());
            let created = created.clone();
            Ok(QueuedCall {
                place,
                lease,
                created,
                keep,
            })
        };
        drop(entered.send(waiting.await));
        if kept.await.is_err() {
            self.leave(created).await;
        }
    }

    async fn reach_head(
        &self,
        name: &Bytes,
        place: QueuePlace,
        caller: &Caller,
    ) -> GatewayResult<QueuePlace> {
        loop {
            let context = self.step(caller);
            match self.wait_for_head(name, place.clone(), &context).await {
                Err(GatewayError::Unavailable(_)) if self.remaining(&context).is_zero() => {}
                reached => return reached,
            }
        }
    }

    /// Writes a key that another call has created. `None` if it has been deleted.
    async fn confirm_turn(
        &self,
        place: QueuePlace,
        lease: i64,
        value: Bytes,
        caller: &Caller,
    ) -> GatewayResult<Option<QueuePlace>> {
        let put = Op::put_leased(place.key.clone(), value, lease);
        let txn = only_if(&place, Target::CreateRevision(place.created), put);
        let context = self
            .context(self.request_timeout())
            .for_caller(caller.clone());
        let reply = self.transact(txn, &context).await?.reply;
        let revision = reply.revision;
        Ok(reply.succeeded.then_some(QueuePlace { revision, ..place }))
    }

    /// Renews a lease until that fails.
    async fn renew(&self, lease: i64, caller: &Caller) -> GatewayError {
        loop {
            let ttl = Duration::from_secs(default_ttl_s());
            self.clock.sleep(ttl / RENEWALS_PER_TTL).await;
            match self.lease_keep_alive(lease, &self.step(caller)).await {
                Ok(Some(_)) => {}
                Ok(None) => return Refusal::LeaseNotFound(lease).into(),
                Err(error) => return error,
            }
        }
    }

    /// Removes a lease with its key, or else a key. Both can be repeated. If the node fails first, the end of the lease
    /// removes the key.
    async fn leave(&self, Created { lease, place }: Created) {
        if rare::buggify("leave a queue late") {
            self.clock.sleep(Duration::from_secs(1)).await;
        }
        // The caller's login may have ended.
        let context = self.step(&Caller::Cluster);
        loop {
            let left = match (lease, &place) {
                (Some(lease), _) => self.lease_revoke(lease, &context).await,
                (None, Some(place)) => {
                    rare::probe("a caller left a queue before its turn");
                    let delete = Op::delete(KeyRange::single(place.key.clone()));
                    let txn = only_if(place, Target::ModRevision(place.created), delete);
                    self.transact(txn, &context).await
                }
                (None, None) => return,
            };
            if !matches!(left, Err(GatewayError::Unknown(_))) || !self.pause(&context).await {
                return;
            }
        }
    }

    fn step(&self, caller: &Caller) -> RequestContext {
        self.context(STEP_TIMEOUT).for_caller(caller.clone())
    }
}

fn default_ttl_s() -> u64 {
    rare::bound("the lease of a lock", DEFAULT_TTL_S, 1) as u64
}

fn only_if(place: &QueuePlace, target: Target, op: Op) -> Txn {
    Txn {
        compares: vec![Compare::of(place.key.clone(), Relation::Equal, target)],
        ..Txn::of(op)
    }
}
