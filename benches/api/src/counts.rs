//! Counts of what processes do, by the probes of `bpftrace`.
//!
//! A probe costs microseconds, and a slower server forms larger batches. So a run counts one kind of event, and reports no times.
//! Copies are so frequent that their run falls behind its rate. Work that recurs by the clock, such as the lists, then weighs more.

use std::{
    fs,
    io::{self, BufRead, BufReader},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, channel},
    thread,
};

use crate::{Figure, Result, figure};

/// A kind of event.
#[derive(Debug)]
pub struct CountedEvent {
    name: &'static str,
    /// Its probes. `PROGRAM` stands for the file of the processes.
    probes: &'static str,
    /// The amount that one hit adds.
    amount: &'static str,
}

/// The events that are counted. Copies are those of the C library: neither the kernel's, nor the small ones that are inlined.
pub const EVENTS: &[CountedEvent] = &[
    CountedEvent {
        name: "system calls",
        probes: "tracepoint:raw_syscalls:sys_enter",
        amount: "1",
    },
    CountedEvent {
        name: "task polls",
        probes: "uprobe:PROGRAM:*tokio*runtime*task*raw*poll*",
        amount: "1",
    },
    CountedEvent {
        name: "allocations",
        probes: "uprobe:PROGRAM:*__rust_alloc, uprobe:PROGRAM:*__rust_alloc_zeroed, uprobe:PROGRAM:*__rust_realloc",
        amount: "1",
    },
    CountedEvent {
        name: "bytes copied",
        probes: "uprobe:libc:__memmove_*_unaligned*",
        amount: "arg2",
    },
];

/// A running count. It ends when this is dropped.
pub struct EventCounter {
    event: &'static CountedEvent,
    tracer: Child,
    totals: Receiver<f64>,
    /// The total at the start.
    before: f64,
}

impl EventCounter {
    /// Begins to count in these processes, which run one program.
    pub fn start(event: &'static CountedEvent, pids: &[u32]) -> Result<EventCounter> {
        let program = fs::read_link(format!("/proc/{}/exe", pids[0]))?;
        let probes = event.probes.replace("PROGRAM", &program.to_string_lossy());
        let filter = Vec::from_iter(pids.iter().map(|pid| format!("pid == {pid}"))).join(" || ");
        // Attaching and detaching take seconds. So the total is printed all the time, and read at both ends of the load.
        let amount = event.amount;
        let script = format!(
            "{probes} /{filter}/ {{ @total = sum({amount}); }} interval:ms:20 {{ @total = sum(0); print(@total); }}"
        );
        let mut command = Command::new("bpftrace");
        command
            .args(["-q", "-B", "line", "-e", &script])
            .stdout(Stdio::piped());
        let mut tracer = command
            .spawn()
            .map_err(|error| format!("cannot run bpftrace: {error}"))?;
        let output = BufReader::new(tracer.stdout.take().ok_or("bpftrace has no output")?);
        let (sender, totals) = channel();
        thread::spawn(move || {
            let lines = output.lines().map_while(io::Result::ok);
            let mut totals = lines.filter_map(|line| line.strip_prefix("@total: ")?.parse().ok());
            totals.try_for_each(|total| sender.send(total))
        });
        let mut counter = EventCounter {
            event,
            tracer,
            totals,
            before: 0.0,
        };
        counter.before = counter.total()?;
        Ok(counter)
    }

    /// Ends the count of a load with so many updates.
    pub fn finish(self, updates: usize) -> Result<Figure> {
        let count = self.total()? - self.before;
        Ok(figure(
            self.event.name,
            "per update",
            count / updates as f64,
        ))
    }

    /// Waits for the next total.
    fn total(&self) -> Result<f64> {
        self.totals.try_iter().for_each(drop);
        let name = self.event.name;
        let failed = |_| {
            format!("cannot count {name}: run as root, with the symbols of the C library installed")
        };
        Ok(self.totals.recv().map_err(failed)?)
    }
}

impl Drop for EventCounter {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.tracer.kill();
        let _ = self.tracer.wait();
    }
}
