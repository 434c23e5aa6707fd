//! The memory of a cluster's processes.

use std::{fs, process::Command};

use super::Cluster;

impl Cluster {
    /// Memory of a running node in MiB.
    pub fn memory_mib(&self, at: usize) -> u64 {
        let process = self.process(at).to_string();
        let text = match cfg!(target_os = "linux") {
            // A small installation has no `ps`.
            true => {
                let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
                status.split_once("VmRSS:").unwrap().1.to_owned()
            }
            false => {
                let ps = Command::new("ps")
                    .args(["-o", "rss=", "-p", &process])
                    .output();
                String::from_utf8(ps.unwrap().stdout).unwrap()
            }
        };
        let kib = text.split_whitespace().next().unwrap();
        kib.parse::<u64>().unwrap() >> 10
    }

    /// Panics if a node has ever had more resident memory beside its program. Only Linux keeps the peak; elsewhere the
    /// present memory counts.
    pub fn assert_peak_below(&self, at: usize, mib_max: u64) {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process(at)));
        let peak = status.ok().and_then(|status| {
            let kib = |field| {
                let number = status.split_once(field)?.1.split_whitespace().next()?;
                number.parse::<u64>().ok()
            };
            Some((kib("VmHWM:")? - kib("RssFile:")?) >> 10)
        });
        let peak = peak.unwrap_or_else(|| self.memory_mib(at));
        assert!(peak < mib_max, "{peak} MiB");
    }
}
