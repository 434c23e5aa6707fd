//! Redis clients beside etcd clients on the same keys, under the steps of a run with [shards](super::shards).
//!
//! * [`session`]: a connection, whose bytes arrive in random pieces. [`client`]: the requests.
//! * [`ledger`]: the oracles of counters and of expiry. [`errands`]: commands whose replies are known.
//! * [`overdue`]: keys that expire together. [`pool`]: the memory budget, all of which must return.
//! * [`export`] and [`logins`]: checks after the last step.
//!
//! # Left out
//!
//! Flushes of database 0, INFO and the time that work takes, which have tests with real processes. The options of most commands, which are
//! compared with a real Redis.

mod client;
mod errands;
mod export;
mod ledger;
mod logins;
mod overdue;
mod pool;
mod session;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;

pub(super) use self::pool::SimulatedPool;
use self::{client::StringClient, ledger::StringLedger};
use super::{
    shards::{ShardOperator, ShardsPlan, StepClients, perform},
    site::{Site, Supervisor},
};
use crate::oracle::OracleResult;

/// The number of clients.
const CLIENTS: u64 = 5;

/// The numbers of requests that the clients still have to complete.
struct PendingWork(Vec<Arc<AtomicU64>>);

impl StepClients for PendingWork {
    fn add_work(&self, requests: u64) {
        self.0
            .iter()
            .for_each(|it| _ = it.fetch_add(requests, Relaxed));
    }

    fn are_idle(&self) -> bool {
        self.0.iter().all(|work| work.load(Relaxed) == 0)
    }
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &ShardsPlan) -> OracleResult {
    let mut operator = ShardOperator::found(site, plan.founders).await?;
    let ledger = Arc::new(Mutex::new(StringLedger::new(plan.clock_gain_ms())));
    let start = |number| {
        let work = Arc::<AtomicU64>::default();
        site.spawn_outside(StringClient::new(site, &ledger, number).run(work.clone()));
        work
    };
    perform(
        &mut operator,
        plan,
        &PendingWork((0..CLIENTS).map(start).collect()),
    )
    .await?;
    site.spawn_outside(StringClient::new(site, &ledger, CLIENTS).audit());
    let what = "an etcd client finds the counters, and no key that was to expire, and all memory has returned";
    operator.until(what, |_| ledger.lock().is_audited).await
}
