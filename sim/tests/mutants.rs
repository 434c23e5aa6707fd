//! A canary for the simulator: `.ci/run` must find a few planted bugs, two of them in the simulator
//! itself. If one is missed, the simulator no longer detects it, or the mutants can no longer be built.
//! Most of their witnesses must detect them, too. The same program runs the commands of the tutorial.

#[cfg(madsim)]
mod canary {
    use std::{
        fs,
        path::{Path, PathBuf},
        process::Command,
        sync::LazyLock,
    };

    use sisyphus_sim::mutants::{
        Build, Mutant, MutantResult, ScoreOptions, WitnessMode, WitnessState,
    };

    /// Mutants of many kinds that a few seeds find: votes, syncs, reads, the log, the engine and sessions; and mutants of
    /// the simulator.
    const CANARIES: [&str; 12] = [
        "R01", "R02", "P01", "P02", "P03", "P07", "P14", "D01", "K01", "L09", "X03", "X05",
    ];

    /// The maximum number of seeds, far more than any of them needs.
    const SEEDS: u64 = 400;

    /// The file that the tutorial edits, and the mutant that makes the same edit.
    const EDITED: &str = "src/machine/state/session.rs";
    const TUTORIAL_MUTANT: &str = "K01";

    /// The start of the tutorial's script. Instead of a build after each edit, `cargo sim` switches the mutant on or off.
    const TUTORIAL_PRELUDE: &str = r#"
git init --quiet && git add .
cargo() {
  shift
  if git diff --quiet; then "$COMBINED" "$@"; else cp "$EDITED" edited && SISYPHUS_MUTANT=$MUTANT "$COMBINED" "$@"; fi
  echo "$1 $?" >>exits
}
"#;

    /// The results of the canaries. Their hunt builds the combined program.
    static RESULTS: LazyLock<Vec<MutantResult>> = LazyLock::new(hunt_canaries);

    fn root() -> PathBuf {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        root.canonicalize().expect("the repository")
    }

    /// The directory of the programs of this `cargo test`: `target/debug`.
    fn program_dir() -> PathBuf {
        let program = Path::new(env!("CARGO_BIN_EXE_sim"));
        program.parent().expect("a directory").to_owned()
    }

    fn hunt_canaries() -> Vec<MutantResult> {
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
            oldest: None,
            pool_size: None,
            ablation: false,
            witnesses: WitnessMode::Check,
            updates_repository: false,
            skips_build: false,
        };
        options.score(|_| {}).expect("the mutants can be built")
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test runs a shell")]
    fn the_commands_of_the_tutorial_find_its_bug_and_keep_the_plan() {
        LazyLock::force(&RESULTS);
        let clone = tempfile::tempdir().unwrap();
        let clone = clone.path();
        for dir in ["src/machine/state", "sim/plans"] {
            fs::create_dir_all(clone.join(dir)).unwrap();
        }
        fs::copy(root().join(EDITED), clone.join(EDITED)).unwrap();
        let read = |path: PathBuf| fs::read_to_string(path).unwrap();
        let page = read(root().join("docs/tutorial.md"));
        let commands = page.lines().filter_map(|line| line.strip_prefix("$ "));
        let script = TUTORIAL_PRELUDE.to_owned() + &Vec::from_iter(commands).join("\n");
        let output = Command::new("bash")
            .args(["-c", &script])
            .current_dir(clone)
            .env("COMBINED", program_dir().join("canary/bin/combined"))
            .envs([("EDITED", EDITED), ("MUTANT", TUTORIAL_MUTANT)])
            .output()
            .unwrap();

        let exits = read(clone.join("exits"));
        let expected = ["run 1", "replay 1", "shrink 0", "report 1", "replay 0"];
        assert_eq!(Vec::from_iter(exits.lines()), expected, "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("oracle XO"));
        let mutant = read(root().join(format!("sim/mutants/{TUTORIAL_MUTANT}.toml")));
        let mutant: Mutant = toml::from_str(&mutant).unwrap();
        let change = &mutant.replacements[0];
        let planted = read(root().join(EDITED)).replace(&change.find, &change.replace);
        assert!(
            read(clone.join("edited")) == planted,
            "the edit is not the mutant"
        );
    }

    #[test]
    fn planted_bugs_are_found() {
        let results = &*RESULTS;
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
