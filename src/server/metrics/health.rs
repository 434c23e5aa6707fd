//! The health report as metrics.

use std::fmt;

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

use super::encode::encode;
use crate::gateway::health::{FindingKind, HealthReport, ProcessFacts};

/// Encodes a report, the node's ceilings, and the ends of its certificates.
pub(super) fn encode(
    report: &HealthReport,
    process: &ProcessFacts,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let help = "Findings of each kind in this node's health report";
    let mut metric =
        encoder.encode_descriptor("sisyphus_health_findings", help, None, MetricType::Gauge)?;
    for (kind, severity) in FindingKind::all() {
        let labels = [("kind", kind.to_string()), ("level", severity.to_string())];
        let findings = report.of_kind(kind).filter(|it| it.severity == severity);
        let count = ConstGauge::new(findings.count() as u64);
        count.encode(metric.encode_family(&labels)?)?;
    }
    let ceilings = || process.ceilings.iter();
    let first_end = process.certificates.iter().map(|it| it.expires_s).min();
    encode! { encoder;
        /// Voters of the shard that this node does not hear
        gauges "sisyphus_shard_silent_voters" = ("shard", (report.shards.iter()).map(|it| (it.shard, it.silent.len() as u64)));
        /// Amount of something that has a limit
        gauges "sisyphus_ceiling_used" = ("ceiling", ceilings().map(|it| (it.name, it.used)));
        /// Amount beyond which this node refuses more
        gauges "sisyphus_ceiling_limit" = ("ceiling", ceilings().map(|it| (it.name, it.limit)));
        /// Time at which the first of this node's certificates expires, in seconds since 1970; 0 without certificates
        gauge "sisyphus_certificate_expiry_timestamp_seconds" = first_end.unwrap_or(0);
    }
    if let Some(mirror) = &report.mirror {
        encode! { encoder;
            /// Revisions of the mirror's source that this node is known to lack
            gauge "sisyphus_mirror_lag_revisions" = mirror.lag_revisions;
            /// Time since this node was last known to have all revisions of the source
            gauge "sisyphus_mirror_lag_seconds" = mirror.lag_ms as f64 / 1e3;
        }
    }
    Ok(())
}
