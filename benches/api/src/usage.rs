//! The resources that processes have used, as Linux counts them.

use std::{
    collections::HashMap,
    fs,
    num::NonZero,
    ops::Range,
    path::{Path, PathBuf},
    process,
    thread::available_parallelism,
    time::{Duration, Instant},
};

use crate::{
    Figure, Result,
    counts::{CountedEvent, EventCounter},
    figure,
};

/// Clock ticks of CPU time per second, on all common systems.
const TICKS_PER_S: f64 = 100.0;

/// Fields of the file `stat`, counted from the one after the name.
const MINOR_FAULTS: Range<usize> = 7..8;
const CPU_TICKS: Range<usize> = 11..13;

/// The totals of some processes since their start.
#[derive(Clone, Copy, Debug, Default)]
struct ProcessTotals {
    /// The CPU time in seconds.
    cpu_s: f64,
    /// The context switches of the threads that still exist.
    switches: f64,
    /// The page faults that needed no disk. Most of them map fresh memory.
    faults: f64,
}

impl ProcessTotals {
    /// Reads the totals of these processes.
    fn of(pids: &[u32]) -> ProcessTotals {
        ProcessTotals {
            cpu_s: cpu_s(pids),
            switches: pids.iter().copied().map(switches).sum(),
            faults: sum_of_stat(pids, MINOR_FAULTS),
        }
    }
}

/// The measurement of a load on some processes.
pub struct LoadMeter<'a> {
    pids: &'a [u32],
    counter: Option<EventCounter>,
    before: ProcessTotals,
    generator: GeneratorMeter,
    began: Instant,
}

impl<'a> LoadMeter<'a> {
    /// Begins to measure the resources, or to count an event instead.
    pub fn start(pids: &'a [u32], counted: Option<&'static CountedEvent>) -> Result<Self> {
        Ok(LoadMeter {
            pids,
            counter: counted
                .map(|event| EventCounter::start(event, pids))
                .transpose()?,
            before: ProcessTotals::of(pids),
            generator: GeneratorMeter::start(),
            began: Instant::now(),
        })
    }

    /// Returns the figures of a load with so many updates.
    pub fn finish(self, updates: usize) -> Result<Vec<Figure>> {
        if let Some(counter) = self.counter {
            return Ok(vec![counter.finish(updates)?]);
        }
        let seconds = self.began.elapsed().as_secs_f64();
        let after = ProcessTotals::of(self.pids);
        let per_update = |name, count| figure(name, "per update", count / updates as f64);
        Ok(vec![
            figure(
                "CPU",
                "% of a core",
                100.0 * (after.cpu_s - self.before.cpu_s) / seconds,
            ),
            self.generator.finish(),
            per_update("switches", after.switches - self.before.switches),
            per_update("page faults", after.faults - self.before.faults),
        ])
    }
}

/// The measurement of this process, whose CPU time the servers lack.
pub struct GeneratorMeter {
    before_s: f64,
    began: Instant,
}

impl GeneratorMeter {
    /// Begins to measure.
    pub fn start() -> Self {
        GeneratorMeter {
            before_s: cpu_s(&[process::id()]),
            began: Instant::now(),
        }
    }

    /// Returns its share of all cores since the start.
    pub fn finish(self) -> Figure {
        let cores = available_parallelism().map_or(1, NonZero::get) as f64;
        let used_s = cpu_s(&[process::id()]) - self.before_s;
        let share = used_s / self.began.elapsed().as_secs_f64() / cores;
        figure("generator", "% of cores", 100.0 * share)
    }
}

/// Returns the CPU time of these processes, in seconds.
pub fn cpu_s(pids: &[u32]) -> f64 {
    sum_of_stat(pids, CPU_TICKS) / TICKS_PER_S
}

/// The CPU time of each present thread of some processes, in nanoseconds. It measures work that is too short for clock ticks.
pub struct ThreadTimes(HashMap<PathBuf, f64>);

impl ThreadTimes {
    /// Reads the times.
    pub fn of(pids: &[u32]) -> ThreadTimes {
        let time = |thread: PathBuf| {
            let used = thread_cpu(&thread).ok()?;
            Some((thread, used.as_nanos() as f64))
        };
        ThreadTimes(
            pids.iter()
                .copied()
                .flat_map(threads)
                .filter_map(time)
                .collect(),
        )
    }

    /// Returns the times of the threads whose names begin with one of these.
    pub fn named(&self, names: &[&str]) -> ThreadTimes {
        let mut times = self.0.clone();
        times.retain(|thread, _| {
            let name = fs::read_to_string(thread.join("comm")).unwrap_or_default();
            names.iter().any(|start| name.starts_with(start))
        });
        ThreadTimes(times)
    }

    /// Returns the milliseconds that these threads have used since an earlier reading.
    pub fn ms_since(&self, earlier: &ThreadTimes) -> f64 {
        let used = self
            .0
            .iter()
            .map(|(thread, ns)| ns - earlier.0.get(thread).unwrap_or(&0.0));
        used.sum::<f64>() / 1e6
    }
}

/// Returns the CPU time of the thread with this directory in `/proc`.
pub fn thread_cpu(thread: &Path) -> Result<Duration> {
    let stat = fs::read_to_string(thread.join("schedstat"))?;
    let nanoseconds = stat.split(' ').next().unwrap_or_default().parse()?;
    Ok(Duration::from_nanos(nanoseconds))
}

/// Returns the directories of the present threads of a process.
fn threads(pid: u32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/task"));
    entries.into_iter().flatten().flatten().map(|it| it.path())
}

/// Returns the sum of some fields in the files `stat` of these processes.
fn sum_of_stat(pids: &[u32], fields: Range<usize>) -> f64 {
    let of_process = |pid| -> f64 {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // The name may contain spaces.
        let all = stat.rsplit(") ").next().unwrap_or_default().split(' ');
        let wanted = all.take(fields.end).skip(fields.start);
        wanted.flat_map(str::parse::<f64>).sum()
    };
    pids.iter().map(of_process).sum()
}

/// Returns the context switches of the present threads of a process.
fn switches(pid: u32) -> f64 {
    let of_thread = |thread: PathBuf| {
        let status = fs::read_to_string(thread.join("status")).unwrap_or_default();
        number_in(&status, "voluntary_ctxt_switches:")
            + number_in(&status, "nonvoluntary_ctxt_switches:")
    };
    threads(pid).map(of_thread).sum()
}

/// Returns the largest memory that one of these processes has used so far, in MiB.
pub fn peak_memory_mib(pids: &[u32]) -> f64 {
    let status = |pid| fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let peaks = pids
        .iter()
        .map(|pid| number_in(&status(pid), "VmHWM:") / 1024.0);
    peaks.fold(0.0, f64::max)
}

/// Returns the number after a label in a file `status`; 0 if there is none.
fn number_in(status: &str, label: &str) -> f64 {
    let rest = status.lines().find_map(|line| line.strip_prefix(label));
    let number = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.unwrap_or(0.0)
}
