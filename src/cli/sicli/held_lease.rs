//! A lease that is renewed as long as a command needs it.

use std::time::Duration;

use super::{ClusterSession, CommandError, CommandResult, endpoints::PAUSE, lease::has_ended};
use crate::{
    client::Client,
    env::task::{JoinHandle, now, select, sleep, spawn},
};

/// The part of a lease's duration after which it is renewed.
const RENEWAL_SHARE: u32 = 3;

/// A task that renews a lease. It ends with the lease.
pub(super) struct HeldLease(JoinHandle<CommandError>);

impl HeldLease {
    /// Renews a lease that has `ttl_s` seconds left from now on.
    pub fn hold(client: Client, id: i64, ttl_s: i64) -> HeldLease {
        HeldLease(spawn(renew(client, id, ttl_s)))
    }

    /// Waits until the lease has ended, or may have.
    pub async fn lost(&mut self) -> CommandError {
        let lost = (&mut self.0).await;
        lost.unwrap_or_else(|error| CommandError::unknown(error.to_string()))
    }
}

impl Drop for HeldLease {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Renews a lease until it ends. Returns the reason.
async fn renew(mut client: Client, id: i64, ttl_s: i64) -> CommandError {
    let mut ttl = Duration::from_secs(ttl_s.unsigned_abs());
    let mut renewed = now();
    sleep(ttl / RENEWAL_SHARE).await;
    loop {
        let asked = now();
        match client.keep_alive(id).await {
            Ok(0) => return has_ended(id),
            Ok(ttl_s) => {
                ttl = Duration::from_secs(ttl_s.unsigned_abs());
                renewed = asked;
                sleep(ttl / RENEWAL_SHARE).await;
            }
            // The lease may end any moment, without a way to notice it.
            Err(error) if renewed.elapsed() >= ttl => return error.into(),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// Does something with a new lease of `ttl_s` seconds, which ends with it, or when the user stops the command. Errors: the
/// lease has ended before.
pub(super) async fn with_lease<F: Future<Output = CommandResult>>(
    session: &ClusterSession,
    ttl_s: i64,
    work: impl FnOnce(i64) -> F,
) -> CommandResult {
    let mut owner = session.client();
    let (id, ttl_s) = owner.grant_lease(ttl_s, 0).await?;
    let mut lease = HeldLease::hold(session.client(), id, ttl_s);
    let ended = select! {
        biased;
        lost = lease.lost() => return Err(lost),
        _ = tokio::signal::ctrl_c() => Ok(0),
        ended = work(id) => ended,
    };
    owner.revoke_lease(id).await?;
    ended
}
