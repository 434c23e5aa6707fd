//! The resources that this process uses.

use rustix::process::{Resource, getrlimit};

use super::{memory_limit, platform};

/// The resources that a process uses.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessUsage {
    /// CPU time in seconds, in user and system mode together.
    pub cpu_seconds: f64,
    /// Memory that is present in RAM, in bytes.
    pub resident_bytes: u64,
    /// Address space in bytes.
    pub virtual_bytes: u64,
    /// The start of the process, in seconds since 1970.
    pub started_seconds: f64,
    /// The number of open files, which includes sockets.
    pub open_files: u64,
    /// The number of files that the process may open.
    pub open_files_max: u64,
    /// The memory that the process may use, in bytes: the limit of its container, or the memory of the machine.
    pub memory_limit_bytes: u64,
}

impl ProcessUsage {
    /// Measures this process. `None` if the system does not tell, as Linux without `/proc`.
    pub fn measure() -> Option<ProcessUsage> {
        let (usage, machine_bytes) = platform::process_usage()?;
        Some(ProcessUsage {
            open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
            memory_limit_bytes: memory_limit().map_or(machine_bytes, |max| max.min(machine_bytes)),
            ..usage
        })
    }
}

#[cfg(test)]
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the test opens files to count them"
)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn this_process_is_measured() {
        let before = ProcessUsage::measure().unwrap();
        let files: Vec<_> = (0..20).map(|_| fs::File::open("/dev/null")).collect();
        let memory = vec![1_u8; 64 << 20];
        let after = ProcessUsage::measure().unwrap();
        assert!(after.open_files >= before.open_files + 10, "{after:?}");
        assert!(after.resident_bytes > before.resident_bytes + (32 << 20));
        let resident_bytes = platform::resident_bytes().unwrap();
        assert!(resident_bytes > before.resident_bytes + (32 << 20));
        assert!(after.resident_bytes < after.memory_limit_bytes);
        assert!(after.open_files < after.open_files_max);
        let now_seconds = crate::Clock::system().wall_ms() as f64 / 1e3;
        assert!((-2.0..3_600.0).contains(&(now_seconds - after.started_seconds)));
        assert!(after.cpu_seconds >= before.cpu_seconds && after.cpu_seconds < 3_600.0);
        assert_eq!((files.len(), memory[7]), (20, 1));
    }
}
