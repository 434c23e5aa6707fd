//! The resources that this process uses, from Linux's `/proc`.

use std::fs;

use rustix::system::sysinfo;

use crate::ProcessUsage;

/// The clock ticks per second in `/proc`. Linux keeps it the same for all programs, whatever its own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

/// Measures this process, without its limits. Returns it with the memory of the machine; `None` without `/proc`.
pub fn process_usage() -> Option<(ProcessUsage, u64)> {
    let read = |path| fs::read_to_string(path).ok();
    let mut usage = parse(
        &read("/proc/self/stat")?,
        &read("/proc/self/status")?,
        &read("/proc/stat")?,
    )?;
    // The directory itself is open while it is read.
    usage.open_files = (fs::read_dir("/proc/self/fd").ok()?.count() as u64).saturating_sub(1);
    let machine = sysinfo();
    let machine_bytes = u64::from(machine.mem_unit).saturating_mul(machine.totalram);
    Some((usage, machine_bytes))
}

/// Returns the memory of this process that is present in RAM, in bytes; `None` without `/proc`.
pub fn resident_bytes() -> Option<u64> {
    resident_in(&fs::read_to_string("/proc/self/status").ok()?)
}

fn resident_in(status: &str) -> Option<u64> {
    Some(value::<u64>(status, "VmRSS:")? * 1_024)
}

/// Parses `/proc/self/stat`, `/proc/self/status` and `/proc/stat`.
fn parse(stat: &str, status: &str, machine: &str) -> Option<ProcessUsage> {
    // The name of the program is in parentheses, and may contain anything.
    let (_, fields) = stat.rsplit_once(')')?;
    // The first field after the name has number 3 in proc(5).
    let ticks = |number: usize| -> Option<f64> {
        let field = fields.split_ascii_whitespace().nth(number - 3)?;
        Some(field.parse::<f64>().ok()? / TICKS_PER_SECOND)
    };
    let booted: f64 = value(machine, "btime")?;
    Some(ProcessUsage {
        cpu_seconds: ticks(14)? + ticks(15)?,
        started_seconds: booted + ticks(22)?,
        resident_bytes: resident_in(status)?,
        virtual_bytes: value::<u64>(status, "VmSize:")? * 1_024,
        ..ProcessUsage::default()
    })
}

/// Returns the number after `name` at the beginning of a line.
fn value<T: std::str::FromStr>(text: &str, name: &str) -> Option<T> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_are_found_whatever_the_program_is_called() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194304 9 0 0 0 150 50 0 0 20 0 4 0 1200 99 5 1";
        let status = "Name:\ta\nVmSize:\t    2048 kB\nVmRSS:\t    1024 kB\n";
        let usage = parse(stat, status, "cpu 1 2\nbtime 1000\n").unwrap();
        let expected = ProcessUsage {
            cpu_seconds: 2.0,
            resident_bytes: 1 << 20,
            virtual_bytes: 2 << 20,
            started_seconds: 1_012.0,
            ..ProcessUsage::default()
        };
        assert_eq!(usage, expected);
        assert_eq!(parse("", status, "btime 1"), None);
    }
}
