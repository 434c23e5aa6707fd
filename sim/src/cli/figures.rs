//! `cargo sim figures`: measures the simulator and prints a Markdown table.

use std::{
    ops::Range,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use super::{jobs_or_cpus, run::range, totals::Totals};
use crate::{
    campaign::campaign,
    commit,
    output::out,
    plan::Plan,
    seed::{Repetition, run_seed},
};

/// The arguments of `cargo sim figures`.
#[derive(Debug, clap::Args)]
pub(super) struct FiguresArgs {
    /// Seeds to run once, for cost and false alarms, without END.
    #[arg(long, value_parser = range, value_name = "FIRST..END", default_value = "500000..502000")]
    seeds: Range<u64>,
    /// Seeds to run twice, for determinism, without END.
    #[arg(long, value_parser = range, value_name = "FIRST..END", default_value = "600000..601000")]
    twice: Range<u64>,
    /// Number of parallel runs. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
}

/// The measurements of one campaign.
struct Measurement {
    totals: Totals,
    /// The CPU time of each seed in microseconds, ascending.
    cpu_us: Vec<u64>,
    /// The wall time of the campaign.
    elapsed: Duration,
    /// The command that repeats the campaign.
    command: String,
}

/// Runs both campaigns and prints the table. The exit code is that of `cargo sim run`.
pub(super) fn execute(args: FiguresArgs) -> ExitCode {
    let jobs = jobs_or_cpus(args.jobs);
    let once = measure(args.seeds, jobs, "", Repetition::Once);
    let twice = measure(args.twice, jobs, " --twice", Repetition::Twice);
    out!("{}", table(&once, &twice, jobs));
    let failed = once.totals.failed.keys();
    super::exit_code(failed.chain(twice.totals.failed.keys()).copied())
}

#[expect(
    clippy::disallowed_methods,
    reason = "campaigns are timed by the real clock"
)]
fn measure(seeds: Range<u64>, jobs: usize, flags: &str, repetition: Repetition) -> Measurement {
    let command = format!(
        "cargo sim run --seeds {}..{}{flags}",
        seeds.start, seeds.end
    );
    let bar = super::progress_bar(seeds.end - seeds.start, "seeds");
    let (mut totals, mut cpu_us, started) = (Totals::default(), Vec::new(), Instant::now());
    let runner = |plan: &Plan| run_seed(plan, repetition);
    campaign(seeds, jobs, Plan::draw, runner, |plan, outcome| {
        totals.add(plan, &outcome);
        cpu_us.push(outcome.cpu_us());
        bar.inc(1);
        bar.set_message(totals.progress_line(started.elapsed()));
        true
    });
    bar.finish_and_clear();
    cpu_us.sort_unstable();
    Measurement {
        totals,
        cpu_us,
        elapsed: started.elapsed(),
        command,
    }
}

fn table(once: &Measurement, twice: &Measurement, jobs: usize) -> String {
    let [median, p95] = [50, 95].map(|percent| ms(percentile(&once.cpu_us, percent)));
    let core_seconds = once.elapsed.as_secs_f64() * jobs as f64;
    let mismatches = twice.totals.failed.get("DET").copied().unwrap_or(0);
    let rows = [
        (
            "CPU time per seed, with all oracles and side runs",
            "≤ 120 ms",
            format!(
                "mean {:.0} ms, median {median}, 95th percentile {p95}, for {:.1} s of simulated time",
                once.totals.cpu_ms_per_seed(),
                once.totals.simulated_s() / once.totals.seeds.max(1) as f64
            ),
            &once.command,
        ),
        (
            "simulated time / CPU time",
            "≥ 200 ×",
            format!("{:.0} ×", once.totals.speedup()),
            &once.command,
        ),
        (
            "simulated time / wall time, per job",
            "≥ 200 ×",
            format!("{:.0} ×", once.totals.simulated_s() / core_seconds),
            &once.command,
        ),
        (
            "seeds per second",
            "",
            format!(
                "{:.1} with {jobs} jobs",
                once.totals.seeds as f64 / once.elapsed.as_secs_f64()
            ),
            &once.command,
        ),
        (
            "false alarms",
            "0 in 100,000 seeds",
            format!("{} in {} seeds", once.totals.failures(), once.totals.seeds),
            &once.command,
        ),
        (
            "seeds whose two runs differ",
            "0 in 10,000 seeds",
            format!("{mismatches} in {} seeds", twice.totals.seeds),
            &twice.command,
        ),
    ];
    let mut text = format!(
        "On {}:\n\n| metric | target | measured | command |\n|---|---|---|---|\n",
        environment()
    );
    for (metric, target, measured, command) in rows {
        text += &format!("| {metric} | {target} | {measured} | `{command}` |\n");
    }
    text
}

/// The smallest value that `percent` % of the values do not exceed; 0 if there are none.
fn percentile(sorted: &[u64], percent: usize) -> u64 {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(0)
}

fn ms(us: u64) -> String {
    format!("{:.0} ms", us as f64 / 1_000.0)
}

/// The machine, the build and the commit.
fn environment() -> String {
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    let assertions = match cfg!(debug_assertions) {
        true => "with assertions",
        false => "without assertions",
    };
    format!(
        "{cpus} CPUs ({}), built {assertions}, at commit {}",
        cpu_model(),
        commit::short()
    )
}

/// The CPU's model name from `/proc/cpuinfo`, or the architecture if there is none.
fn cpu_model() -> String {
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let name = info
        .lines()
        .find_map(|line| line.strip_prefix("model name"));
    let name = name.map(|name| name.trim_start_matches(['\t', ' ', ':']).to_owned());
    name.unwrap_or_else(|| std::env::consts::ARCH.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_one_of_the_values() {
        assert_eq!(percentile(&[], 50), 0);
        assert_eq!(percentile(&[7], 95), 7);
        let values: Vec<u64> = (1..=100).collect();
        assert_eq!(
            [50, 95, 100].map(|percent| percentile(&values, percent)),
            [50, 95, 100]
        );
    }

    #[test]
    fn each_row_of_the_table_names_its_command() {
        let measurement = |command: &str| Measurement {
            totals: Totals::default(),
            cpu_us: vec![1_000, 2_000],
            elapsed: Duration::from_secs(1),
            command: command.to_owned(),
        };
        let table = table(&measurement("once"), &measurement("twice"), 2);
        assert_eq!(table.matches("`once`").count(), 5, "{table}");
        assert_eq!(table.matches("`twice`").count(), 1, "{table}");
    }
}
