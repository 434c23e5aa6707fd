//! Runs the simulation in `cargo test`: fresh seeds for every commit, a sample of them twice, and all saved plans.

/// The allocator of `cargo sim`, which runs a fifth more seeds per second.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[cfg(madsim)]
mod simulated {
    use std::{
        ops::Range,
        path::{Path, PathBuf},
        thread,
        time::SystemTime,
    };

    use sisyphus_sim::{
        campaign::campaign,
        commit,
        coverage::Coverage,
        plan::{Plan, Reseed},
        report::{report, seed_report, side_report},
        run::run,
        seed::{AnyPlan, Repetition, run_seed},
    };

    /// The number of seeds.
    const SEEDS: u64 = 2_000;

    /// The number of seeds that run twice.
    const TWICE: u64 = 40;

    /// The number of failures after which a test stops.
    const FAILURES_MAX: usize = 3;

    /// Returns a range of seeds that is derived from the commit. A failing test therefore fails for everybody who checks out
    /// the commit, and the next commit tests other seeds. With uncommitted changes the range depends on the time.
    /// `SIM_SEED=n` selects the first seed.
    #[expect(clippy::disallowed_methods, reason = "fresh seeds come from outside")]
    fn fresh(count: u64) -> Range<u64> {
        let pinned = std::env::var("SIM_SEED").ok();
        let pinned = pinned.and_then(|text| text.parse().ok());
        let own = commit::is_unchanged().then(|| commit::first_seed().ok());
        let first = pinned.or(own.flatten()).unwrap_or_else(|| {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            now.expect("the clock is past 1970").as_secs() * 1_000
        });
        first..first + count
    }

    fn jobs() -> usize {
        thread::available_parallelism().map_or(1, usize::from)
    }

    /// Together they also reach all rare events, except for those that need thousands of runs.
    #[test]
    fn fresh_seeds_pass() {
        let (mut failures, mut coverage) = (Vec::new(), Coverage::default());
        let runner = |plan: &Plan| run_seed(plan, Repetition::Once);
        campaign(fresh(SEEDS), jobs(), Plan::draw, runner, |plan, outcome| {
            coverage.add(&outcome.cluster.coverage);
            if outcome.violation().is_some() {
                failures.push(seed_report(plan, &outcome));
            }
            failures.len() < FAILURES_MAX
        });
        assert!(failures.is_empty(), "\n{}", failures.join("\n"));
        assert_eq!(coverage.unlisted(), [""; 0], "events missing from PROBES");
        assert_eq!(
            coverage.overdue(),
            [""; 0],
            "events that never occurred in {SEEDS} seeds"
        );
    }

    #[test]
    fn a_seed_is_reproducible_and_differs_from_others() {
        let mut hashes = Vec::new();
        for seed in fresh(TWICE) {
            let plan = Plan::draw(seed);
            let outcome = run_seed(&plan, Repetition::Twice);
            assert!(
                outcome.violation().is_none(),
                "\n{}",
                seed_report(&plan, &outcome)
            );
            hashes.push(outcome.cluster.hash);
        }
        hashes.sort_unstable();
        hashes.dedup();
        assert_eq!(
            hashes.len() as u64,
            TWICE,
            "different seeds have equal events"
        );
    }

    #[test]
    fn regression_plans_pass() {
        pass_all("plans");
    }

    #[test]
    fn failures_and_their_traces_have_no_debug_dumps() {
        const DUMPS: [&str; 5] = ["Some(", "NodeId(", "ShardId(", ": b\\\"", "is Follower"];
        let mut failures = 0;
        for seed in 0..8 {
            // Few clusters recover in this time.
            let plan = Plan {
                liveness_ms: 1,
                ..Plan::draw(seed)
            };
            let outcome = run(&plan, true);
            failures += u32::from(outcome.violation.is_some());
            // The trace includes the violation.
            for line in outcome.lines {
                let has_dump = DUMPS.iter().any(|dump| line.contains(dump));
                assert!(!has_dump, "seed {seed}: {line}");
            }
        }
        assert!(failures > 0);
    }

    /// A plan detects a planted bug only if it passes without it. `cargo sim witnesses` checks that it fails with it.
    #[test]
    fn plans_that_detect_planted_bugs_pass_without_them() {
        pass_all("mutants/witness");
    }

    #[test]
    fn recording_the_trace_does_not_change_the_run() {
        let plan = Plan::draw(1);
        let (silent, traced) = (run(&plan, false), run(&plan, true));
        assert_eq!(silent.hash, traced.hash);
        assert_eq!(traced.lines.len() as u64, traced.events);
    }

    #[test]
    fn a_reseeded_run_is_identical_up_to_the_reseeding() {
        let at_ms = 700;
        let reseeded = |salt| Plan {
            reseed: Some(Reseed { at_ms, salt }),
            ..Plan::draw(3)
        };
        let before = |lines: &[String]| {
            let is_before = |line: &&String| {
                let (_, rest) = line.split_once("\"us\":").expect("every event has a time");
                let us = rest
                    .split([',', '}'])
                    .next()
                    .and_then(|us| us.parse::<u64>().ok());
                us.expect("the time is a number") < at_ms * 1_000
            };
            lines
                .iter()
                .take_while(is_before)
                .cloned()
                .collect::<Vec<_>>()
        };
        let plain = run(&Plan::draw(3), true);
        let (one, other) = (run(&reseeded(1), true), run(&reseeded(2), true));
        assert!(before(&plain.lines).len() > 100);
        for outcome in [&one, &other] {
            assert!(outcome.violation.is_none(), "{:?}", outcome.violation);
            assert_eq!(before(&outcome.lines), before(&plain.lines));
            assert_ne!(outcome.hash, plain.hash);
        }
        assert_ne!(one.hash, other.hash);
        assert_eq!(one.hash, run(&reseeded(1), false).hash);
    }

    fn pass_all(folder: &str) {
        let paths = saved_plans(folder);
        let all = 0..paths.len() as u64;
        let path_at = |at| &paths[at as usize];
        let runner = |path: &&PathBuf| failure_of(path);
        let mut failures = Vec::new();
        campaign(all, jobs(), path_at, runner, |path, failure| {
            failures.extend(failure.map(|failure| format!("{}\n{failure}", path.display())));
            failures.len() < FAILURES_MAX
        });
        assert!(failures.is_empty(), "\n{}", failures.join("\n"));
    }

    /// Runs a saved plan. Returns its report if it fails, or the reason why it cannot be loaded.
    fn failure_of(path: &Path) -> Option<String> {
        match AnyPlan::load(path) {
            Ok(AnyPlan::Cluster(plan)) => {
                let outcome = run(&plan, false);
                outcome.violation.is_some().then(|| report(&plan, &outcome))
            }
            Ok(AnyPlan::Side(plan)) => {
                let violation = plan.run().violation;
                violation.map(|violation| side_report(&plan, &violation, "plan"))
            }
            Err(error) => Some(error),
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "saved plans are on the real disk"
    )]
    fn saved_plans(folder: &str) -> Vec<PathBuf> {
        let place = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(folder);
        let entries = std::fs::read_dir(&place).expect("the directory of plans");
        let paths = entries.map(|entry| entry.expect("a readable directory").path());
        let mut plans: Vec<_> = paths
            .filter(|path| path.extension().is_some_and(|end| end == "json"))
            .collect();
        assert!(!plans.is_empty(), "no plan in {}", place.display());
        plans.sort();
        plans
    }
}

/// RUSTFLAGS in the environment override `.cargo/config.toml`, and with it the flag that enables the simulation. This test
/// then starts another cargo with the flag.
#[cfg(not(madsim))]
#[test]
fn the_simulation_runs_with_its_compiler_flag() {
    let status = std::process::Command::new(env!("CARGO"))
        .args(["test", "-p", "sisyphus-sim", "--tests", "--test", "seeds"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env_remove("RUSTFLAGS")
        .env("CARGO_ENCODED_RUSTFLAGS", "--cfg\u{1f}madsim")
        .status()
        .expect("cargo can be started");
    assert!(status.success(), "the tests under --cfg madsim failed");
}
