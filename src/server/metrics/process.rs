//! Metrics of the process, under the names that all Prometheus clients use.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

use super::encode::gauge;
use crate::env::ProcessUsage;

/// Measures the process at each scrape.
#[derive(Debug)]
pub(super) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(usage) = ProcessUsage::measure() else {
            return Ok(());
        };
        let cpu = encoder.encode_descriptor(
            "process_cpu_seconds",
            "CPU time of the process",
            None,
            MetricType::Counter,
        )?;
        ConstCounter::new(usage.cpu_seconds).encode(cpu)?;
        let started = encoder.encode_descriptor(
            "process_start_time_seconds",
            "Start of the process, in seconds since 1970",
            None,
            MetricType::Gauge,
        )?;
        ConstGauge::new(usage.started_seconds).encode(started)?;
        for (name, help, value) in [
            (
                "process_resident_memory_bytes",
                "Memory of the process that is present in RAM",
                usage.resident_bytes,
            ),
            (
                "process_virtual_memory_bytes",
                "Address space of the process",
                usage.virtual_bytes,
            ),
            (
                "process_open_fds",
                "Open files and sockets of the process",
                usage.open_files,
            ),
            (
                "process_max_fds",
                "Files and sockets that the process may open",
                usage.open_files_max,
            ),
            (
                "sisyphus_memory_limit_bytes",
                "Memory that the process may use: the limit of its container, or the memory of the machine",
                usage.memory_limit_bytes,
            ),
        ] {
            gauge(&mut encoder, name, help, value)?;
        }
        Ok(())
    }
}
