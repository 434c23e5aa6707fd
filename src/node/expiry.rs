//! The deletion of keys whose deadlines have passed (`machine/lease/deadlines`). The leader of each shard looks for them at every tick.
//!
//! The state machine decides whether a key is overdue, so the time of this node only selects the keys to ask about.

use std::time::Duration;

use crate::{
    env::{
        rare,
        task::{Tasks, sleep, timeout},
    },
    machine::{Command, Request, expiry_of},
    node::{
        Node,
        resources::NodeLink,
        shard::{SYSTEM, Shard},
    },
    raft::RoleName,
    types::ShardId,
};

/// The most deletions in progress for one shard.
const DELETIONS_MAX: usize = 256;

/// The time after which an idle cluster with deadlines records its log time, in milliseconds. A restart of all nodes forgets the time
/// since the last entry, and keys expire that much later. So it is well below the second in which TTLs are reported.
const STAMP_INTERVAL_MS: u64 = 250;

/// Deletes overdue keys until the node stops.
pub(super) async fn expire_keys(link: NodeLink) {
    while let Some(node) = link.upgrade() {
        let (mut writes, mut is_behind) = (Tasks::default(), false);
        let led = node.shards().into_iter().filter(|it| it.leads_keys());
        let led = Vec::from_iter(led.map(|it| (it.id, it.reader.clone())));
        let (now_ms, keys_max) = (
            node.log_time_ms(),
            rare::bound("expiries", DELETIONS_MAX, 1),
        );
        for (shard, reader) in &led {
            match reader.overdue_keys(now_ms, keys_max).await {
                Ok(keys) => {
                    is_behind |= keys.len() == keys_max;
                    for (key, lease) in keys {
                        writes.spawn(commit(&node, *shard, Request::Txn(expiry_of(&key, lease))));
                    }
                }
                Err(error) if error.is_damaged_file() => node.report_damage(*shard, &error).await,
                Err(_) => {}
            }
        }
        let is_idle = node.inner.system.reader.log_time_ms() + STAMP_INTERVAL_MS < now_ms;
        if is_idle && led.iter().any(|(_, reader)| reader.may_expire_keys()) {
            writes.spawn(commit(&node, SYSTEM, Request::LeaseCheckpoint(Vec::new())));
        }
        let (system, tick_ms) = (
            node.inner.system.reader.clone(),
            node.inner.config.limits.tick_ms,
        );
        let before = system.revision();
        drop((node, led));
        writes.join().await;
        if !is_behind || system.revision() == before {
            sleep(Duration::from_millis(tick_ms)).await;
        }
    }
}

/// Tries once to commit a request. After a failure the next round finds the same.
fn commit(node: &Node, shard: ShardId, request: Request) -> impl Future<Output = ()> + use<> {
    let command = Command::of_cluster(request, node.cluster_version(SYSTEM)).encode();
    let node = node.clone();
    async move {
        let written = node.write(shard, command, node.inner.clock.now_us());
        let _ = timeout(4 * node.election_timeout(), written).await;
    }
}

impl Shard {
    /// Returns true if the replica leads a group that has keys.
    fn leads_keys(&self) -> bool {
        self.reader.phase().has_keys() && self.board.read().role == RoleName::Leader
    }
}

impl Node {
    /// Returns this node's estimate of the log time, in milliseconds.
    #[doc(hidden)]
    pub fn log_time_ms(&self) -> u64 {
        let (system, now_us) = (&self.inner.system, self.inner.clock.now_us());
        (system.board.log_time_ms(now_us)).max(system.reader.log_time_ms())
    }
}
