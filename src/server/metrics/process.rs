//! Metrics of the process, under the names that all Prometheus clients use.

use std::fmt;

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};
use sisyphus_env::GroupKind;

use super::encode::encode;
use crate::env::ProcessUsage;

/// Measures the process at each scrape.
#[derive(Debug)]
pub(super) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = &mut encoder;
        let Some(usage) = ProcessUsage::measure() else {
            return Ok(());
        };
        let groups = GroupKind::ALL.map(|kind| (kind.name(), kind.cpu_time().as_secs_f64()));
        encode! { encoder;
            /// CPU time of the process
            counter "process_cpu_seconds" = usage.cpu_seconds;
            /// CPU time of the groups of tasks that move between threads, from a sample; 0 with one thread
            counters "sisyphus_task_group_cpu_seconds" = ("group", groups);
            /// Start of the process, in seconds since 1970
            gauge "process_start_time_seconds" = usage.started_seconds;
            /// Memory of the process that is present in RAM
            gauge "process_resident_memory_bytes" = usage.resident_bytes;
            /// Address space of the process
            gauge "process_virtual_memory_bytes" = usage.virtual_bytes;
            /// Open files and sockets of the process
            gauge "process_open_fds" = usage.open_files;
            /// Files and sockets that the process may open
            gauge "process_max_fds" = usage.open_files_max;
            /// The open files under etcd's name
            gauge "os_fd_used" = usage.open_files;
            /// Their limit under etcd's name
            gauge "os_fd_limit" = usage.open_files_max;
            /// Memory that the process may use: the limit of its container, or the memory of the machine
            gauge "sisyphus_memory_limit_bytes" = usage.memory_limit_bytes;
        }
        Ok(())
    }
}
