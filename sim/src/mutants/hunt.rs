//! A hunt: runs seeds in a separate process until one fails.

use std::{
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::planting::VARIABLE;

/// The maximum time without output. A run that hangs ends itself before that.
const SILENCE_MAX: Duration = Duration::from_secs(150);

/// The same while shrinking, which takes many runs.
const SHRINKING_MAX: Duration = Duration::from_secs(600);

/// The exit code for invalid arguments, after which nothing was run.
const USAGE_ERROR: i32 = 2;

/// The maximum memory of a worker process, in kilobytes.
const MEMORY_KB_MAX: u64 = 6 << 20;

/// The result of one run, which the worker process prints as a line of JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedResult {
    /// The seed.
    pub seed: u64,
    /// The oracle that reported a violation; `None` if the run passed.
    pub oracle: Option<String>,
    /// The oracle's message.
    #[serde(default)]
    pub message: String,
    /// The kinds of faults in the plan, if the run failed.
    #[serde(default)]
    pub faults: Vec<String>,
    /// The shrunk plan as JSON, if it was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<String>,
}

/// The task of a worker process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HuntTask {
    /// Run seeds until one fails.
    Seeds {
        /// The first seed.
        first: u64,
        /// The number of seeds.
        count: u64,
    },
    /// Run a saved plan.
    Plan {
        /// The plan's file.
        path: PathBuf,
    },
    /// Shrink the plan of a failing seed.
    Shrink {
        /// The seed.
        seed: u64,
    },
}

/// The parameters of a hunt.
#[derive(Clone, Debug)]
pub(super) struct Hunt {
    /// The simulator with planted mutants.
    pub program: PathBuf,
    /// The active mutants, separated by commas.
    pub mutants: String,
    /// The task.
    pub task: HuntTask,
    /// True if every seed runs twice, for DET.
    pub twice: bool,
    /// The oracles and faults that are left out.
    pub disabled: Disabled,
}

/// Oracles and faults that are left out of a hunt, to find out whether they are needed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disabled {
    /// Short names of oracles.
    pub oracles: Vec<String>,
    /// Kinds of faults.
    pub faults: Vec<String>,
}

/// The result of a hunt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HuntResult {
    /// The number of seeds that were run, including the failing one.
    pub seeds: u64,
    /// The failing run; `None` if all passed.
    pub failure: Option<SeedResult>,
}

impl Hunt {
    /// Runs the hunt. A process that dies, hangs or exceeds its memory limit counts as a failure of the seed after the
    /// last reported one. Errors: the process cannot be started, or rejects its arguments.
    #[expect(
        clippy::disallowed_methods,
        reason = "a pipe of the real world is read beside the time limit"
    )]
    pub fn run(&self) -> Result<HuntResult, String> {
        let mut child = self.start()?;
        let out = child.stdout.take().expect("stdout is piped");
        let (sender, lines) = mpsc::sync_channel(64);
        let reader = thread::spawn(move || {
            let lines = BufReader::new(out).lines().map_while(Result::ok);
            lines.for_each(|line| drop(sender.send(line)));
        });
        let result = self.collect(&lines, &mut child);
        let _ = child.kill();
        let status = child.wait().map_err(|error| error.to_string())?;
        drop(lines);
        let _ = reader.join();
        if status.code() == Some(USAGE_ERROR) {
            return Err(format!(
                "{}: the program rejected its arguments",
                self.program.display()
            ));
        }
        let has_exited = matches!(status.code(), Some(0 | 1));
        Ok(match result? {
            HuntResult {
                seeds,
                failure: None,
            } if seeds < self.count() && !has_exited => {
                self.process_failure(seeds, "DIED", &status.to_string())
            }
            result => result,
        })
    }

    /// The same for one seed or plan, without any mutant.
    pub fn without_mutants(&self, seed: u64) -> Hunt {
        let task = match &self.task {
            HuntTask::Plan { path } => HuntTask::Plan { path: path.clone() },
            HuntTask::Seeds { .. } | HuntTask::Shrink { .. } => HuntTask::Seeds {
                first: seed,
                count: 1,
            },
        };
        Hunt {
            mutants: String::new(),
            task,
            ..self.clone()
        }
    }

    /// Continues after this seed. Returns false if there are no further seeds.
    pub fn skip_to_after(&mut self, seed: u64) -> bool {
        let HuntTask::Seeds { first, count } = &mut self.task else {
            return false;
        };
        *count -= seed + 1 - *first;
        *first = seed + 1;
        *count > 0
    }

    /// The number of plans to run.
    fn count(&self) -> u64 {
        match self.task {
            HuntTask::Seeds { count, .. } => count,
            HuntTask::Plan { .. } | HuntTask::Shrink { .. } => 1,
        }
    }

    /// Reads results until one is a failure, the process ends, or it is silent for too long.
    fn collect(
        &self,
        lines: &mpsc::Receiver<String>,
        child: &mut Child,
    ) -> Result<HuntResult, String> {
        let mut seeds = 0;
        let silence_max = match self.task {
            HuntTask::Shrink { .. } => SHRINKING_MAX,
            HuntTask::Seeds { .. } | HuntTask::Plan { .. } => SILENCE_MAX,
        };
        loop {
            let line = match lines.recv_timeout(silence_max) {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => {
                    let _ = child.kill();
                    let message = format!("no result for {} s", silence_max.as_secs());
                    return Ok(self.process_failure(seeds, "HANG", &message));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Ok(HuntResult {
                        seeds,
                        failure: None,
                    });
                }
            };
            let result: SeedResult =
                serde_json::from_str(&line).map_err(|error| format!("{error}: {line}"))?;
            seeds += 1;
            if result.oracle.is_some() {
                let failure = Some(result);
                return Ok(HuntResult { seeds, failure });
            }
        }
    }

    /// The result of a process that died or hung after so many seeds.
    fn process_failure(&self, seeds: u64, oracle: &str, message: &str) -> HuntResult {
        let first = match self.task {
            HuntTask::Seeds { first, .. } => first,
            HuntTask::Shrink { seed } => seed,
            HuntTask::Plan { .. } => 0,
        };
        let failure = SeedResult {
            seed: first + seeds,
            oracle: Some(oracle.to_owned()),
            message: message.to_owned(),
            ..SeedResult::default()
        };
        HuntResult {
            seeds: seeds + 1,
            failure: Some(failure),
        }
    }

    fn start(&self) -> Result<Child, String> {
        // The shell limits the memory and then replaces itself by the program.
        let mut shell = Command::new("sh");
        let script = format!("ulimit -v {MEMORY_KB_MAX}; exec \"$0\" \"$@\"");
        shell.args(["-c", &script]).arg(&self.program);
        shell.arg("hunt");
        match &self.task {
            HuntTask::Seeds { first, count } => {
                let seeds = format!("{first}..{}", first + count);
                shell.args(["--seeds", &seeds])
            }
            HuntTask::Plan { path } => shell.arg("--plan").arg(path),
            HuntTask::Shrink { seed } => shell.args(["--shrink", &seed.to_string()]),
        };
        shell.args(self.twice.then_some("--twice"));
        for oracle in &self.disabled.oracles {
            shell.args(["--without-oracle", oracle]);
        }
        for fault in &self.disabled.faults {
            shell.args(["--without-fault", fault]);
        }
        shell.env(VARIABLE, &self.mutants);
        shell.stdout(Stdio::piped()).stderr(Stdio::null());
        shell
            .spawn()
            .map_err(|error| format!("{}: {error}", self.program.display()))
    }
}
