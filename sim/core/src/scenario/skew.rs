//! A skewed load: one shard takes all writes. The others share the log of their node with it, and must not keep its old segments.

use bytes::Bytes;
use sisyphus::{
    config::Limits,
    machine::{Op, Txn},
    types::ShardId,
};

use super::Judge;
use crate::{
    draw::{Stream, draw},
    oracle::OracleResult,
    stored_state::LOG_DIR,
};

/// The runs with such a load.
const SKEW: Stream = Stream::new("skewed load");

/// Their share among those with shards and small logs.
const SKEW_SHARE: f64 = 0.3;

/// The largest bound of a small log, in bytes. The load writes twice the bound.
const SMALL_LOG_BYTES: u64 = 160 << 10;

/// The segments of a log beside those that its shards need: the present one, unused ones, and those that await a flush.
const FURTHER_SEGMENTS: u64 = 8;

/// The length of a value.
const VALUE_BYTES: usize = 1_000;

/// Returns the size that the log of a node keeps to, in bytes.
fn log_bytes_max(limits: &Limits) -> u64 {
    let busy_shard = 2 * limits.memtable_bytes as u64 + limits.log_bytes_kept;
    2 * busy_shard + FURTHER_SEGMENTS * limits.segment_bytes as u64
}

impl Judge {
    /// Writes to one shard, in some runs, and checks that the logs return below their bound.
    pub(super) async fn check_skewed_load(&self) -> OracleResult {
        let world = &self.world;
        let nodes = world.node_ids();
        let bounds = nodes.iter().map(|node| log_bytes_max(&world.limits(*node)));
        let bound = bounds.max().unwrap_or_default();
        if world.data_shards().len() < 2
            || bound > SMALL_LOG_BYTES
            || !world.impaired().is_empty()
            || !draw(world.plan.seed, SKEW, 0).chance(SKEW_SHARE)
        {
            return Ok(());
        }
        let value = Bytes::from(vec![b'.'; VALUE_BYTES]);
        let put = Txn::of(Op::put(self.key_in(ShardId(1)), value));
        for _ in 0..2 * bound / VALUE_BYTES as u64 {
            let what = "a skewed load is not written";
            self.owe_txn(nodes[0], &put, what).await?;
        }
        let deadline = world.deadline();
        for node in nodes {
            while world.drive(node).usage(LOG_DIR).bytes > bound {
                let what =
                    format!("the log of {node} keeps more than {bound} bytes beside idle shards");
                world.pause_owed(deadline, what).await?;
            }
        }
        world.saw("a log stayed short under a skewed load");
        Ok(())
    }
}
