//! The names of release 0.1 for metrics that were renamed, so that its dashboards and alerts keep working.

use std::fmt;

use prometheus_client::{
    encoding::DescriptorEncoder, metrics::histogram::Histogram, registry::Registry,
};

use super::encode::{counter, gauge, gauges};
use crate::node::ShardStatus;

/// Registers the durations of the fsync calls for all files together.
pub(super) fn register_syncs(registry: &mut Registry, all: Histogram) {
    let help = "Deprecated: use sisyphus_fsync_duration_seconds";
    registry.register("sisyphus_sync_duration_seconds", help, all);
}

/// Encodes the metrics that are read at the scrape.
pub(super) fn encode(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let lsm = &shard.lsm;
    let build = ("sisyphus_build", "Deprecated: use sisyphus_build_info");
    gauges(encoder, build, "version", [(env!("CARGO_PKG_VERSION"), 1)])?;
    let help = "Deprecated: use sisyphus_immutable_memtables";
    gauge(encoder, "sisyphus_memtables_frozen", help, lsm.frozen)?;
    for (name, help, value) in [
        (
            "sisyphus_write_stall_microseconds",
            "Deprecated: use sisyphus_write_stall_seconds_total",
            lsm.stalled.us,
        ),
        (
            "sisyphus_storage_retries",
            "Deprecated: use sisyphus_background_retries_total",
            lsm.retries,
        ),
        (
            "sisyphus_scrub_findings",
            "Deprecated: use sisyphus_corruptions_detected_total",
            lsm.damaged,
        ),
    ] {
        counter(encoder, name, help, value)?;
    }
    Ok(())
}
