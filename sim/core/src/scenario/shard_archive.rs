//! The archive of a healed cluster with shards.
//!
//! Its entries carry the changes of the data shards. A drill seldom meets any: a split, a backup, a write and a segment would
//! all have to succeed among the faults.

use std::{collections::BTreeSet, time::Duration};

use sisyphus::rpc::proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use tokio::time::sleep;

use super::Judge;
use crate::{api::ApiRequest, oracle::OracleResult};

/// The lease that a key has for a moment.
const LEASE: i64 = 8_000_000;

impl Judge {
    /// Writes to every shard, takes a key from its lease, and checks a restore of the archive before the next backup is due.
    pub(super) async fn check_shard_archive(&self) -> OracleResult {
        let world = &self.world;
        let Some(backups) = world.plan.backups.filter(|it| it.archive_log) else {
            return Ok(());
        };
        let shards = world.data_shards();
        let is_intact = world.may_leave_out_minority(&BTreeSet::from_iter(world.node_ids()));
        // As for drills: pods have no configuration with which the tool could restore a founder.
        let has_pods = world.plan.deployment.chart().is_some();
        if shards.is_empty() || !is_intact || has_pods {
            return Ok(());
        }
        let slot = world.slots()[0];
        let grant = LeaseGrantRequest {
            ttl: 1_000,
            id: LEASE,
        };
        self.insist_on_call(slot, ApiRequest::LeaseGrant(grant))
            .await?;
        for pair in shards.chunks(2) {
            self.owe_write(world.node_in_slot(slot), pair, "its log is archived")
                .await?;
        }
        for lease in [LEASE, 0] {
            let put = PutRequest {
                key: "%archived".into(),
                lease,
                ..PutRequest::default()
            };
            self.insist_on_call(slot, ApiRequest::Put(put)).await?;
        }
        sleep(Duration::from_millis(backups.every_ms / 4)).await;
        Box::pin(world.backups.replay_archive()).await
    }
}
