//! The deletion of keys whose deadlines have passed (`machine/lease/deadlines`). The leader of each shard looks for them at every tick.
//!
//! The state machine decides whether a key is overdue, so the time of this node only selects the keys to ask about.

use std::{sync::Arc, time::Duration};

use crate::{
    env::{
        rare,
        task::{Tasks, sleep, timeout},
    },
    machine::{Command, Request, expiry_of},
    node::{
        replica::{handle::Shard, resources::NodeResources},
        sharding::Sharding,
    },
    raft::RoleName,
    rpc::LeaderRequest,
};

/// The most deletions in progress for one shard.
const DELETIONS_MAX: usize = 256;

/// The time after which an idle cluster with deadlines records its log time, in milliseconds. A restart of all nodes forgets the time
/// since the last entry, and keys expire that much later. So it is well below the second in which TTLs are reported.
const STAMP_INTERVAL_MS: u64 = 250;

/// Deletes overdue keys until the node stops.
pub(super) async fn expire_keys(node: Arc<NodeResources>, sharding: Arc<Sharding>) {
    let limits = &node.config.limits;
    // After a failure the next round finds the same.
    let commit = |replica: &Arc<Shard>, request| {
        let command =
            Command::of_cluster(request, sharding.system().reader.cluster_version()).encode();
        let (replica, patience) = (replica.clone(), 4 * limits.election_timeout());
        async move {
            let written = replica.ask_leader(LeaderRequest::Write(command), replica.clock.now_us());
            let _ = timeout(patience, written).await;
        }
    };
    loop {
        let (mut writes, mut is_behind) = (Tasks::default(), false);
        let mut led = Vec::from_iter(sharding.replicas().into_iter().filter(|it| it.leads_keys()));
        let system = sharding.system();
        if system.reader.mirror().is_read_only() {
            led.clear();
        }
        let now_ms = system.log_time_ms();
        let keys_max = rare::bound("expiries", DELETIONS_MAX, 1);
        for replica in &led {
            match replica.reader.overdue_keys(now_ms, keys_max).await {
                Ok(keys) => {
                    is_behind |= keys.len() == keys_max;
                    for (key, lease) in keys {
                        writes.spawn(commit(replica, Request::Txn(expiry_of(&key, lease))));
                    }
                }
                Err(error) if error.is_damaged_file() => {
                    node.findings.report_damage(replica.id, &error)
                }
                Err(_) => {}
            }
        }
        let is_idle = system.reader.log_time_ms() + STAMP_INTERVAL_MS < now_ms;
        if is_idle && led.iter().any(|it| it.reader.may_expire_keys()) {
            writes.spawn(commit(&system, Request::LeaseCheckpoint(Vec::new())));
        }
        let before = system.reader.revision();
        drop(led);
        writes.join().await;
        if !is_behind || system.reader.revision() == before {
            sleep(Duration::from_millis(limits.tick_ms)).await;
        }
    }
}

impl Shard {
    /// Returns true if the replica leads a group that has keys.
    fn leads_keys(&self) -> bool {
        self.reader.phase().has_keys() && self.board.read().role == RoleName::Leader
    }
}
