//! The export of a key with a deadline. etcd has none, so the key gets a lease that lasts at least as long.

use sisyphus::{gateway::Gateway, machine::HistoryItem};

use super::{client::StringClient, errands::RedisErrand};
use crate::oracle::{OracleResult, Violation};

/// Sets the key. The keyspace then has a random key too.
const SET_KEY: RedisErrand = &[("SET|@|1|EX|9000", "OK"), ("RANDOMKEY", "?")];
const KEY: &str = "exported";
const LIFETIME_S: u64 = 9_000;

/// Returns the TTL of the key's lease in an export, which is 0 if either is missing; `None` after an error.
async fn exported_ttl_s(gateway: Gateway) -> Option<u64> {
    let mut snapshot = gateway.snapshot().await.ok()?;
    while snapshot.next_piece(1 << 10).await.ok()?.is_some() {}
    let (mut history, mut lease) = (snapshot.into_history(), (0, 0));
    while let Some(items) = history.next_items(1 << 10).await.ok()? {
        for item in items {
            if let HistoryItem::Put(kv, _) = item
                && kv.key == KEY
            {
                lease = lease.max((kv.mod_revision, kv.lease));
            }
        }
    }
    let granted = history.leases.iter().find(|(id, _)| *id == lease.1);
    Some(granted.map_or(0, |(_, lease)| lease.ttl_s))
}

impl StringClient {
    /// Checks that the lease ends no earlier than the deadline, and at most 1 % later.
    pub(super) async fn check_export(&mut self) -> OracleResult {
        let began_ms = self.site.now_ms();
        if !self.run_steps(SET_KEY, KEY).await? {
            return Ok(());
        }
        let node = self.node().await;
        let exported = (self.site).request(&node, |gateway, _| exported_ttl_s(gateway));
        drop(node);
        let Ok(Some(ttl_s)) = exported.await else {
            return Ok(());
        };
        let passed_ms = self.site.now_ms() - began_ms + self.ledger.lock().clock_gain_ms;
        let least_s = LIFETIME_S.saturating_sub(passed_ms.div_ceil(1_000));
        match (least_s..=LIFETIME_S + LIFETIME_S / 100).contains(&ttl_s) {
            true => Ok(()),
            false => Err(Violation::new(
                "EXP",
                format!("a key with {least_s} s left is exported with a lease of {ttl_s} s"),
            )),
        }
    }
}
