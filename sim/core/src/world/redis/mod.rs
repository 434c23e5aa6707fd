//! The clients of the Redis protocol. They work beside the clients of etcd's API, and share some of their keys.
//!
//! * [`session`]: a connection, whose bytes arrive in random pieces.
//! * [`client`]: the choice of operations, and their way to a node. The reference store judges the values of counters and of
//!   shared keys.
//! * [`counters`], [`expiring`], [`overdue`], [`drawn`], [`errands`]: the operations; [`ledger`]: what they have shown;
//!   [`model`]: the replies to drawn commands.
//! * [`owed`], [`deadlines`], [`logins`]: the checks after the faults.
//!
//! | code | property |
//! |---|---|
//! | `CNT` | counters show each increment once, in the order of real time and of pipelines; transactions are atomic |
//! | `CMD` | commands on keys that one client owns, and logins, get the expected replies, at any node and after refusals |
//! | `EXP` | no key expires early, also in an export, or returns; no command sees one that is overdue; none expires that has lost its deadline |
//!
//! # Left out
//!
//! Flushes of database 0, INFO and the time that work takes, which have tests with real processes. Rare options and invalid
//! commands, which are compared with a real Redis.

mod client;
mod counters;
mod deadlines;
mod drawn;
mod errands;
mod expiring;
mod ledger;
mod logins;
mod model;
mod overdue;
mod owed;
mod session;

use std::sync::OnceLock;

use parking_lot::Mutex;

pub(crate) use self::client::StringClient;
use self::ledger::StringLedger;
use super::WorldLink;
use crate::{api::Services, oracle::OracleResult, plan::Plan};

/// The client of the checks after the faults.
const LAST_CLIENT: u64 = 0;

/// The clients of a run.
pub(crate) struct RedisClients {
    world: WorldLink,
    ledger: Mutex<StringLedger>,
    /// The password of the root user, once the check of logins requires them. Nodes that join need it.
    pub root_password: OnceLock<&'static str>,
}

impl RedisClients {
    pub(super) fn new(world: WorldLink, plan: &Plan) -> Self {
        RedisClients {
            world,
            ledger: Mutex::new(StringLedger::new(plan)),
            root_password: OnceLock::new(),
        }
    }
    /// Checks that the keys with deadlines go and the counters stay, that commands are served, that databases are apart, and that all
    /// memory returns.
    pub(crate) async fn check(&self) -> OracleResult {
        let world = self.world.get();
        if !world.plan.has_redis() {
            return Ok(());
        }
        let mut client = StringClient::new(world.clone(), LAST_CLIENT);
        client.await_expiries().await?;
        client.check_counters().await?;
        Box::pin(client.check_service()).await?;
        Box::pin(client.check_deadlines()).await?;
        let what = "after all faults ended, the memory of Redis commands does not return";
        let is_unused = |it: &Services| it.redis.as_ref().is_none_or(|it| it.pool.is_unused());
        world.await_memory(what, is_unused).await
    }

    /// Requires logins, in a run with Redis clients and without an administrator, and checks the replies with and without one.
    pub(crate) async fn check_logins(&self) -> OracleResult {
        let world = self.world.get();
        match world.plan.has_redis() && !world.plan.users {
            true => {
                StringClient::new(world.clone(), LAST_CLIENT)
                    .check_logins()
                    .await
            }
            false => Ok(()),
        }
    }
}
