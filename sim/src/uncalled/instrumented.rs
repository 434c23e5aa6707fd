//! The simulator with LLVM's counters: its build in a scratch tree, its run, and the export of the counters.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{
    files,
    mutants::{Build, ScratchTree},
};

/// The wrapper of the compiler that adds the counters. The simulator needs them too, because it instantiates generic functions
/// of the server. With several units of code generation, the linker would drop those that nothing refers to, with the records
/// of their functions.
const WRAPPER: &str = r#"#!/bin/sh
case $CARGO_CRATE_NAME in
    "" | build_script_* | sisyphus_proto) exec "$@" ;;
    *) exec "$@" -C instrument-coverage -C codegen-units=1 -C debuginfo=0 ;;
esac
"#;

/// The exit codes of `cargo sim run` after which the counters are complete: success, and the kinds of violations.
const COMPLETED: [i32; 6] = [0, 1, 3, 4, 5, 6];

/// The program with counters, and the tools that read them.
pub(super) struct InstrumentedSim {
    work_dir: PathBuf,
    llvm_cov: PathBuf,
    llvm_profdata: PathBuf,
}

impl InstrumentedSim {
    /// Finds the tools. Errors: those of the compiler's version of LLVM are not installed.
    pub fn new(work_dir: &Path) -> Result<InstrumentedSim, String> {
        Ok(InstrumentedSim {
            work_dir: work_dir.to_owned(),
            llvm_cov: llvm_tool("llvm-cov")?,
            llvm_profdata: llvm_tool("llvm-profdata")?,
        })
    }

    /// Builds the program from a copy of the repository. Errors: the compiler's output.
    pub fn build(&self, root: &Path) -> Result<(), String> {
        let tree = ScratchTree::create(root, &self.work_dir, &Build::Fast)?;
        tree.build_through(&self.program(), WRAPPER)
    }

    /// The copy of the repository from which the program was built.
    pub fn sources(&self) -> PathBuf {
        ScratchTree::copy_in(&self.work_dir)
    }

    /// Returns the source files that the compiler read, from cargo's list of the program's dependencies.
    pub fn compiled_files(&self) -> Result<Vec<PathBuf>, String> {
        let rule = files::read(&ScratchTree::program_in(&self.work_dir).with_extension("d"))?;
        // A backslash precedes the spaces within a path.
        let rule = rule.replace("\\ ", "\0");
        let paths = rule.split_whitespace().skip(1);
        Ok(paths.map(|path| path.replace('\0', " ").into()).collect())
    }

    /// Runs the seeds, and returns the counters as JSON. The output of the runs goes to the standard error.
    pub fn run(&self, seeds: &Range<u64>, jobs: usize) -> Result<Vec<u8>, String> {
        let program = self.program();
        let [raw, merged] = ["sim.profraw", "sim.profdata"].map(|name| self.work_dir.join(name));
        files::remove(&raw)?;
        let status = Command::new(&program)
            .args(["run", "--no-shrink", "--seeds", &format!("{seeds:?}")])
            .args(["--jobs", &jobs.to_string()])
            .env("LLVM_PROFILE_FILE", &raw)
            .stdout(std::io::stderr())
            .status()
            .map_err(|error| format!("{}: {error}", program.display()))?;
        if !status.code().is_some_and(|code| COMPLETED.contains(&code)) {
            return Err(format!("{}: {status}", program.display()));
        }
        let mut merge = Command::new(&self.llvm_profdata);
        output(merge.args(["merge", "-o"]).args([&merged, &raw]))?;
        let mut export = Command::new(&self.llvm_cov);
        export.args(["export", "--skip-expansions", "--instr-profile"]);
        output(export.args([&merged, &program]))
    }

    fn program(&self) -> PathBuf {
        self.work_dir.join("sim")
    }
}

/// Finds a tool of the compiler's version of LLVM, in the toolchain or on the `PATH`. Other versions cannot read the counters.
fn llvm_tool(name: &str) -> Result<PathBuf, String> {
    let major = llvm_major(Path::new("rustc"), &["--version", "--verbose"]);
    let major = major.ok_or("`rustc --version --verbose` names no version of LLVM")?;
    let libraries = output(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let libraries = PathBuf::from(String::from_utf8_lossy(&libraries).trim());
    let candidates = [
        libraries.with_file_name("bin").join(name),
        format!("{name}-{major}").into(),
        name.into(),
    ];
    let mut candidates = candidates.into_iter();
    let found = candidates.find(|tool| llvm_major(tool, &["--version"]) == Some(major));
    found.ok_or_else(|| {
        format!(
            "{name} of LLVM {major} is not installed: run `rustup component add llvm-tools`, or put it on the PATH, \
             as `.ci/extended uncalled` does"
        )
    })
}

/// Returns the major version of LLVM that a program prints; `None` if it does not run.
fn llvm_major(program: &Path, arguments: &[&str]) -> Option<u32> {
    let text = output(Command::new(program).args(arguments)).ok()?;
    let text = String::from_utf8_lossy(&text);
    let (_, version) = text.split_once("LLVM version")?;
    let (major, _) = version.trim_start_matches([':', ' ']).split_once('.')?;
    major.parse().ok()
}

/// Runs a command and returns its output. Errors: the program and its message.
fn output(command: &mut Command) -> Result<Vec<u8>, String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    match output.status.success() {
        true => Ok(output.stdout),
        false => Err(format!(
            "{program}: {}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        )),
    }
}
