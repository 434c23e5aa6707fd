//! A canary for the simulator: `.ci/run` must find a few planted bugs, two of them in the simulator
//! itself. If one is missed, the simulator no longer detects it, or the mutants can no longer be built.
//! Most of their witnesses must detect them, too.

#[cfg(madsim)]
mod canary {
    use std::path::{Path, PathBuf};

    use sisyphus_sim::mutants::{Build, MutantResult, ScoreOptions, WitnessMode, WitnessState};

    /// Mutants of many kinds that a few seeds find: votes, syncs, reads, the log, the engine and sessions; and mutants of
    /// the simulator.
    const CANARIES: [&str; 12] = [
        "R01", "R02", "P01", "P02", "P03", "P07", "P14", "D01", "K01", "L09", "X03", "X05",
    ];

    /// The maximum number of seeds, far more than any of them needs.
    const SEEDS: u64 = 400;

    fn root() -> PathBuf {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        root.canonicalize().expect("the repository")
    }

    /// The directory of the programs of this `cargo test`: `target/debug`.
    fn program_dir() -> PathBuf {
        let test = std::env::current_exe().expect("the path of this program");
        let deps = test.parent().expect("the directory of this program");
        deps.parent().unwrap_or(deps).to_owned()
    }

    #[test]
    fn planted_bugs_are_found() {
        let programs = program_dir();
        let options = ScoreOptions {
            root: root(),
            work_dir: programs.join("canary"),
            build: Build::LikeTests(programs),
            mutants: root().join("sim/mutants"),
            only: CANARIES.map(str::to_owned).to_vec(),
            seeds: SEEDS,
            hunts: 1,
            first_seed: 1,
            jobs: std::thread::available_parallelism().map_or(1, usize::from),
            resume: false,
            pool_size: None,
            ablation: false,
            witnesses: WitnessMode::Check,
            updates_repository: false,
            skips_build: false,
        };
        let results = options.score(|_| {}).expect("the mutants can be built");
        assert_eq!(results.len(), CANARIES.len());
        let missed: Vec<&MutantResult> =
            results.iter().filter(|result| !result.is_found()).collect();
        assert!(missed.is_empty(), "not found: {missed:#?}");

        // A witness depends on exact times, so any change of the server may make a few stale. `.ci/extended` allows none.
        let ids = |state| -> Vec<&str> {
            let results = results
                .iter()
                .filter(|result| result.witness == Some(state));
            results.map(|result| result.id.as_str()).collect()
        };
        let stale = ids(WitnessState::Stale);
        assert!(
            stale.len() < ids(WitnessState::Detects).len(),
            "the witnesses of {stale:?} are stale: run `cargo sim witnesses --repair`"
        );
    }
}
