//! Logins, directly after they became required, and while one node may not know that yet.

use bytes::Bytes;
use sisyphus::{
    gateway::SHARD,
    machine::{AuthChange, AuthError, Refusal},
    node::RequestError,
    types::{RequestId, WriteIdentity},
};

use super::{client::StringClient, errands::RedisErrand};
use crate::{
    deployment::shards::{GUEST, guest_setup},
    oracle::OracleResult,
};

/// The hash of the password `sesame`, as the simulation writes it.
const HASH: Bytes = Bytes::from_static(b"4$sesame");

/// The time for which one node misses the entries of the system group, in milliseconds.
const LAG_MS: u64 = 400;

/// `@` stands for the user, who may use the keys `a` and `b`.
const LOGINS: RedisErrand = &[
    ("GET|a", "NOAUTH"),
    ("HELLO|2|AUTH|@|sesame;SET|a|1", "OK"),
    ("SET|a|2", "NOAUTH"),
    ("AUTH|@|barley", "WRONGPASS"),
    ("AUTH|@|barley;SET|a|3", "NOAUTH"),
    ("AUTH|@|sesame;RESET;SET|a|4", "NOAUTH"),
    ("AUTH|@|sesame;MSET|a|5|f|5", "NOPERM"),
    ("AUTH|@|sesame;MULTI;SET|a|6;SET|f|6;EXEC", "EXECABORT"),
    (
        "AUTH|@|sesame;EVAL|redis.call('set', 'a', 7) redis.pcall('set', 'f', 7)|0",
        "NOPERM",
    ),
    ("AUTH|@|sesame;SCRIPT|FLUSH", "NOPERM"),
    ("AUTH|@|sesame;GET|hits", "NOPERM"),
    ("AUTH|@|sesame;AUTH|@|barley;GET|a", "1"),
];

impl StringClient {
    /// Requires logins from now on, and checks the replies with and without one.
    pub(super) async fn check_logins(&mut self) -> OracleResult {
        for (sequence, change) in (1..).zip(guest_setup(Some(HASH))) {
            if matches!(change, AuthChange::Enable { .. }) {
                let machine = self.node().await.machine;
                self.site.mute(SHARD, Some(machine), LAG_MS);
            }
            // Some runs have tiny bounds.
            if self.change_users(change, sequence).await == Err(Refusal::Auth(AuthError::TooMany)) {
                return Ok(());
            }
        }
        self.run_steps(LOGINS, GUEST).await.map(drop)
    }

    /// Sends a change until it has an outcome.
    async fn change_users(&mut self, change: AuthChange, sequence: u64) -> Result<(), Refusal> {
        let (client, session_start) = (1, 0);
        let id = RequestId { client, sequence };
        loop {
            let (node, change) = (self.node().await, change.clone());
            let changed = self.site.request(&node, |gateway, context| async move {
                let context = context.identified_by(Some(WriteIdentity { id, session_start }));
                gateway.change_users(change, &context).await
            });
            drop(node);
            match changed.await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(RequestError::Refused(refusal))) => return Err(refusal),
                _ => {}
            }
        }
    }
}
