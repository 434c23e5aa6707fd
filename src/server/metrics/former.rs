//! The names of release 0.1 for metrics that were renamed, so that its dashboards and alerts keep working.

use std::fmt;

use prometheus_client::{
    encoding::DescriptorEncoder, metrics::histogram::Histogram, registry::Registry,
};

use super::encode::encode;
use crate::node::ShardStatus;

/// Registers the durations of the fsync calls for all files together.
pub(super) fn register_syncs(registry: &mut Registry, all: Histogram) {
    let help = "Deprecated: use sisyphus_fsync_duration_seconds";
    registry.register("sisyphus_sync_duration_seconds", help, all);
}

/// Encodes the metrics that are read at the scrape.
pub(super) fn encode(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let lsm = &shard.lsm;
    encode! { encoder;
        /// Deprecated: use sisyphus_build_info
        gauges "sisyphus_build" = ("version", [(env!("CARGO_PKG_VERSION"), 1)]);
        /// Deprecated: use sisyphus_immutable_memtables
        gauge "sisyphus_memtables_frozen" = lsm.frozen;
        /// Deprecated: use sisyphus_write_stall_seconds_total
        counter "sisyphus_write_stall_microseconds" = lsm.stalled.us;
        /// Deprecated: use sisyphus_background_retries_total
        counter "sisyphus_storage_retries" = lsm.retries;
        /// Deprecated: use sisyphus_corruptions_detected_total
        counter "sisyphus_scrub_findings" = lsm.damaged;
    }
    Ok(())
}
