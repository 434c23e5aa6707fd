//! Idle hours, as a time-lapse: time leaps, as if all machines were suspended, and then they run for some ticks. So every timer
//! fires and every interval passes, again and again, at the cost of a few seconds.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    config::HistoryLimit,
    gateway::SHARD,
    machine::{Op, Txn},
};
use tokio::time::sleep;

use super::Judge;
use crate::{oracle::OracleResult, trace::EventSource};

/// The number of leaps.
const LEAPS: u32 = 8;

/// The number of ticks after each.
const TICKS: u64 = 4;

/// The number of writes in quick succession with which the work ends.
const LAST_WRITES: usize = 4;

impl Judge {
    /// Returns the idle time of the plan.
    pub(super) fn idle_time(&self) -> Duration {
        Duration::from_secs(3_600 * self.world.plan.idle_hours)
    }

    /// Lets that time pass, and checks that a history with a limited age is gone afterwards.
    pub(super) async fn stay_idle(&self) -> OracleResult {
        let world = &self.world;
        let put = Txn::of(Op::put(Bytes::from_static(b"%idle"), Bytes::new()));
        for _ in 0..LAST_WRITES {
            let what = "the last writes before idle hours fail";
            self.owe_txn(world.node_ids()[0], &put, what).await?;
        }
        let detail = || json!({ "text": format!("{} hours pass", world.plan.idle_hours) });
        world.note(EventSource::World, "idle", &[], detail);
        let revision = world.ask_oracles(|oracles| oracles.revision_applied());
        for _ in 0..LEAPS {
            world.leap(self.idle_time() / LEAPS);
            sleep(Duration::from_millis(TICKS * world.plan.limits.tick_ms)).await;
            world.check_servers()?;
        }
        world.saw("a cluster was idle for hours");
        // With shards the last compaction takes a revision itself.
        let is_compacted = |compacted| compacted + 1 >= revision;
        let deadline = world.deadline();
        while matches!(world.plan.history, Some(HistoryLimit::Duration { .. }))
            && !(world.servers().flat_map(|server| server.stale(SHARD)))
                .all(|reader| is_compacted(reader.compacted()))
        {
            let what = format!("the history up to revision {revision} outlasts idle hours");
            world.pause_owed(deadline, what).await?;
        }
        Ok(())
    }
}
