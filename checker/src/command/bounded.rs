//! A check whose time and memory are bounded for the whole process.
//!
//! The search watches its own limits, and then says what made the history hard. All else runs under a watchdog: reading, the
//! methods of the workloads, and the page.

use std::{
    panic,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::{Duration, Instant},
};

use serde_json::json;

use super::{Answer, CheckArgs, CheckRun, UNDECIDED};

/// The interval at which the memory is measured. A process gains at most a few megabytes in it.
const WATCH_INTERVAL: Duration = Duration::from_millis(4);

/// The time beyond the timeout in which a search that has stopped can report.
const GRACE: Duration = Duration::from_millis(500);

/// The stack of the thread that checks: that of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// Does the same as [`run_with_steps`](super::run_with_steps), for a program that ends afterwards: it returns as soon as the process
/// exceeds `--timeout` or `--memory`, and the check may then still run on its thread.
///
/// `print` receives the text of the answer in whole lines: the verdict as soon as it is known, and then the hints.
pub fn run_bounded(
    args: &CheckArgs,
    steps: u64,
    mut print: impl FnMut(&str),
) -> Result<Answer, String> {
    let (began, (verdicts, received), own) = (Instant::now(), channel(), args.clone());
    let check = thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(move || {
            let run = CheckRun {
                args: &own,
                steps,
                used_bytes: resident_bytes,
                // After a limit, nobody listens.
                publish: &|verdict| drop(verdicts.send(verdict.clone())),
            };
            run.execute()
        });
    let check = check.map_err(|error| format!("cannot start a thread: {error}"))?;
    let mut verdict: Option<Answer> = None;
    let exceeded = loop {
        match received.recv_timeout(WATCH_INTERVAL) {
            Ok(answer) => print(&verdict.insert(answer).text),
            Err(RecvTimeoutError::Disconnected) => break None,
            Err(RecvTimeoutError::Timeout) if resident_bytes() > args.memory => {
                break Some(("memory", "--memory"));
            }
            Err(RecvTimeoutError::Timeout)
                if began.elapsed().saturating_sub(GRACE) > args.timeout =>
            {
                break Some(("time", "--timeout"));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    };
    let printed = verdict.as_ref().map_or(0, |verdict| verdict.text.len() + 1);
    let answer = match (exceeded, verdict) {
        (None, _) => check
            .join()
            .unwrap_or_else(|panic| panic::resume_unwind(panic))?,
        (Some((limit, flag)), Some(mut verdict)) => {
            let missing = if args.html.is_some() {
                "the page and hints"
            } else {
                "hints"
            };
            verdict.note(&format!(
                "There was not enough {limit} for {missing}; use a greater {flag}."
            ));
            verdict
        }
        (Some((limit, flag)), None) => {
            let page = if args.html.is_some() {
                ", and wrote no page"
            } else {
                ""
            };
            let text =
                format!("undecided: the check ran out of {limit}{page}; use a greater {flag}");
            Answer {
                code: UNDECIDED,
                json: json!({ "verdict": "undecided", "reason": text }),
                text,
            }
        }
    };
    answer.text.get(printed..).into_iter().for_each(print);
    Ok(answer)
}

/// Returns the memory of this process, or 0 if the system does not tell.
fn resident_bytes() -> usize {
    memory_stats::memory_stats().map_or(0, |stats| stats.physical_mem)
}
