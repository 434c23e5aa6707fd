//! Idle hours, as a time-lapse: time leaps, as if all machines were suspended, and then they run for some ticks. So every timer
//! fires and every interval passes, again and again, at the cost of a few seconds.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    config::HistoryLimit,
    gateway::SHARD,
    machine::{Op, Txn},
};
use tokio::time::sleep;

use crate::{oracle::OracleResult, trace::EventSource, world::World};

/// The number of leaps.
const LEAPS: u32 = 8;

/// The number of ticks after each.
const TICKS: u64 = 4;

/// The number of writes in quick succession with which the work ends.
const LAST_WRITES: usize = 4;

impl World {
    /// Returns the idle time of the plan.
    pub(super) fn idle_time(&self) -> Duration {
        Duration::from_secs(3_600 * self.plan.idle_hours)
    }

    /// Lets that time pass, and checks that a history with a limited age is gone afterwards.
    pub(super) async fn stay_idle(self: &Arc<Self>) -> OracleResult {
        let put = Txn::of(Op::put(Bytes::from_static(b"%idle"), Bytes::new()));
        for _ in 0..LAST_WRITES {
            let what = "the last writes before idle hours fail";
            self.owe_txn(self.node_ids()[0], &put, what).await?;
        }
        let detail = || json!({ "text": format!("{} hours pass", self.plan.idle_hours) });
        self.note(EventSource::World, "idle", &[], detail);
        let revision = self.ask_oracles(|oracles| oracles.revision_applied());
        for _ in 0..LEAPS {
            self.leap(self.idle_time() / LEAPS);
            sleep(Duration::from_millis(TICKS * self.plan.limits.tick_ms)).await;
            self.check_servers()?;
        }
        self.saw("a cluster was idle for hours");
        // With shards the last compaction takes a revision itself.
        let is_compacted = |compacted| compacted + 1 >= revision;
        let deadline = self.deadline();
        while matches!(self.plan.history, Some(HistoryLimit::Duration { .. }))
            && !(self.servers().flat_map(|server| server.stale(SHARD)))
                .all(|reader| is_compacted(reader.compacted()))
        {
            let what = format!("the history up to revision {revision} outlasts idle hours");
            self.pause_owed(deadline, what).await?;
        }
        Ok(())
    }
}
