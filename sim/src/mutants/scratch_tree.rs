//! The scratch tree: a copy of the repository in which mutants are planted and compiled.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
};

use super::{compiled_libraries, files, planting::ChangedFiles};
use crate::commit;

/// The way in which the copy is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Build {
    /// Like `cargo sim`, whose compiled libraries are reused.
    Fast,
    /// With the libraries that `cargo test` has built in this directory (`target/debug`). The copy is not optimised, which
    /// pays off for a few dozen seeds.
    LikeTests(PathBuf),
}

impl Build {
    /// The directory in which the same libraries may already be compiled.
    fn library_source(&self, root: &Path) -> PathBuf {
        match self {
            Build::Fast => root.join("target").join(PROFILE_DIR),
            Build::LikeTests(folder) => folder.clone(),
        }
    }
}

/// A copy of the repository, whose build is reused from one mutant to the next.
pub(crate) struct ScratchTree {
    /// The repository.
    root: PathBuf,
    /// The copy.
    copy: PathBuf,
    /// The copy's target directory.
    target: PathBuf,
    /// False if the packages of the repository are compiled without optimisation.
    is_optimised: bool,
    /// The files that currently differ from the repository.
    changed: BTreeSet<PathBuf>,
}

impl ScratchTree {
    /// Copies the repository at `root` into `work_dir`, or updates an earlier copy. Files that git ignores are not
    /// copied.
    pub fn create(root: &Path, work_dir: &Path, build: &Build) -> Result<ScratchTree, String> {
        let tree = ScratchTree {
            root: root.to_owned(),
            copy: ScratchTree::copy_in(work_dir),
            target: work_dir.join(TARGET_DIR),
            is_optimised: *build == Build::Fast,
            changed: BTreeSet::new(),
        };
        let sources = sources(root)?;
        for file in &sources {
            tree.restore(file)?;
        }
        for file in files::below(&tree.copy)? {
            if !sources.contains(&file) {
                files::remove(&tree.copy.join(file))?;
            }
        }
        let profile = tree.target.join(PROFILE_DIR);
        compiled_libraries::reuse(&build.library_source(root), &profile)?;
        Ok(tree)
    }

    /// The copy of the repository in `work_dir`.
    pub fn copy_in(work_dir: &Path) -> PathBuf {
        work_dir.join("tree")
    }

    /// The simulator that cargo has built in `work_dir`.
    pub fn program_in(work_dir: &Path) -> PathBuf {
        work_dir.join(TARGET_DIR).join(PROGRAM)
    }

    /// Replaces the contents of these files, and restores all others.
    pub(super) fn plant(&mut self, changed: &ChangedFiles) -> Result<(), String> {
        let before = std::mem::take(&mut self.changed);
        for file in before.iter().filter(|file| !changed.contains_key(*file)) {
            self.restore(file)?;
        }
        for (file, text) in changed {
            files::write(&self.copy.join(file), text.as_bytes())?;
            self.changed.insert(file.clone());
        }
        Ok(())
    }

    /// Builds the simulator and copies the program to `program`. Errors: the compiler's output.
    pub fn build(&self, program: &Path) -> Result<(), String> {
        match self.is_optimised {
            true => self.run_cargo(Command::new("cargo"), program),
            false => self.build_through(program, UNOPTIMISED),
        }
    }

    /// Like [`build`](Self::build), but cargo starts this script instead of the compiler. It does so for the packages of the
    /// repository only, so the compiled libraries stay valid.
    pub fn build_through(&self, program: &Path, script: &str) -> Result<(), String> {
        let wrapper = self.target.with_file_name("rustc-wrapper");
        files::write_script(&wrapper, script)?;
        let mut cargo = Command::new("cargo");
        cargo
            .env("RUSTC_WORKSPACE_WRAPPER", wrapper)
            .env("CARGO_INCREMENTAL", "0");
        self.run_cargo(cargo, program)
    }

    fn run_cargo(&self, mut cargo: Command, program: &Path) -> Result<(), String> {
        cargo
            .args(["build", "--bin", "sim"])
            .args(["--quiet", "--offline", "--locked"])
            .current_dir(&self.copy)
            .env("CARGO_TARGET_DIR", &self.target)
            // Overrides `.cargo/config.toml`: the flags of the copy and of the enclosing repository would add up, and
            // the compiled libraries would not match.
            .env("CARGO_ENCODED_RUSTFLAGS", FLAGS);
        let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(format!("compilation failed:\n{text}"));
        }
        files::copy(&self.target.join(PROGRAM), program)
    }

    /// Copies a file from the repository, with warnings allowed in the manifest.
    fn restore(&self, file: &Path) -> Result<(), String> {
        let (from, to) = (self.root.join(file), self.copy.join(file));
        let bytes =
            files::bytes(&from).ok_or_else(|| format!("{}: file not found", from.display()))?;
        match file == Path::new(MANIFEST) {
            true => {
                let text = String::from_utf8_lossy(&bytes).replace(DENIED, ALLOWED);
                files::write(&to, text.as_bytes())?;
            }
            false => files::write(&to, &bytes)?,
        }
        // Cargo runs the script `.cargo/rustc-wrapper` of the copy.
        files::copy_permissions(&from, &to)
    }
}

/// The compiler flags for the simulation, as in `.cargo/config.toml`.
const FLAGS: &str = "--cfg\u{1f}madsim";

/// The wrapper of the compiler that turns optimisation off.
const UNOPTIMISED: &str = "#!/bin/sh\nexec \"$@\" -C opt-level=0\n";

/// Warnings are not errors in the copy, because a mutant may leave code unused.
const MANIFEST: &str = "Cargo.toml";
const DENIED: &str = "warnings = \"deny\"";
const ALLOWED: &str = "warnings = \"allow\"";

/// The directory of the profile within a target directory.
const PROFILE_DIR: &str = "debug";

/// The target directory within a work directory, and the simulator within that.
const TARGET_DIR: &str = "target";
const PROGRAM: &str = "debug/sim";

/// The files that git tracks or would track.
fn sources(root: &Path) -> Result<BTreeSet<PathBuf>, String> {
    let words = [
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ];
    let names = commit::git(root, &words)?;
    let names = names.split('\0').filter(|name| !name.is_empty());
    let files = names.map(PathBuf::from);
    // A removed file is listed until the removal is committed.
    let files = files.filter(|file| root.join(file).is_file());
    Ok(files.filter(|file| !is_built(root, file)).collect())
}

/// True if a file is in a target directory of cargo that git does not ignore.
fn is_built(root: &Path, file: &Path) -> bool {
    let top = file.iter().next().unwrap_or_default();
    root.join(top).join("CACHEDIR.TAG").is_file()
}

/// The current commit, followed by `+` if the sources have uncommitted changes.
pub(super) fn commit(root: &Path) -> String {
    let words = [
        "status",
        "--porcelain",
        "--",
        "src",
        "client",
        "sim/src",
        "sim/core",
        "sim/mutants",
        // Written by the score itself.
        ":!sim/mutants/witness",
        ":!sim/mutants/first-sight.json",
        ":!sim/mutants/results.json",
    ];
    let changed = commit::git(root, &words).unwrap_or_default();
    let mark = if changed.is_empty() { "" } else { "+" };
    commit::short_of(root) + mark
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_can_be_run_in_the_copy() {
        let place = tempfile::tempdir().unwrap();
        let tree = ScratchTree {
            root: place.path().join("root"),
            copy: ScratchTree::copy_in(place.path()),
            target: place.path().join(TARGET_DIR),
            is_optimised: true,
            changed: BTreeSet::new(),
        };
        let script = Path::new(".cargo/rustc-wrapper");
        files::write_script(&tree.root.join(script), "#!/bin/sh\n").unwrap();
        tree.restore(script).unwrap();
        let status = Command::new("sh")
            .args(["-c", "test -x \"$0\""])
            .arg(tree.copy.join(script))
            .status();
        assert!(status.unwrap().success());
    }
}
