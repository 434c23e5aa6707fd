//! The lines of the server that the simulator does not contain.
//!
//! The unit is the file, because `tests/tidy` allows the feature `simulated` on `mod` and `use` lines only. A file is
//! compiled out if the compiler did not read it for the simulator.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
};

use super::{server_file, share};
use crate::files;

/// The folders of the command line, which do not count.
const COMMAND_LINE: [&str; 2] = ["src/cli", "src/bin"];

/// The lines of the server.
#[derive(Clone, Debug, Default)]
pub(super) struct LineCounts {
    /// The number of all lines.
    all: usize,
    /// The number of lines that are compiled out, by folder.
    compiled_out: BTreeMap<PathBuf, usize>,
}

/// Counts the lines in `src/` of `tree`, of which the simulator contains the `compiled` files.
pub(super) fn count(tree: &Path, compiled: &[PathBuf]) -> Result<LineCounts, String> {
    let compiled = compiled.iter().filter_map(|path| server_file(tree, path));
    let compiled: BTreeSet<PathBuf> = compiled.map(PathBuf::from).collect();
    let mut texts = BTreeMap::new();
    for file in files::below(&tree.join("src"))? {
        let file = Path::new("src").join(file);
        if file.extension().is_some_and(|end| end == "rs") {
            texts.insert(file.clone(), files::read(&tree.join(file))?);
        }
    }
    let tests = texts
        .iter()
        .flat_map(|(file, text)| test_modules(file, text));
    let excluded: Vec<PathBuf> = tests.chain(COMMAND_LINE.map(PathBuf::from)).collect();
    let mut counts = LineCounts::default();
    for (file, text) in &texts {
        let module = file.with_extension("");
        if excluded.iter().any(|path| module.starts_with(path)) {
            continue;
        }
        let lines = lines_without_tests(text);
        counts.all += lines;
        if !compiled.contains(file) {
            let folder = file.parent().unwrap_or(file).to_owned();
            *counts.compiled_out.entry(folder).or_default() += lines;
        }
    }
    Ok(counts)
}

/// Returns true for an attribute that restricts the next item to tests.
fn is_for_tests(line: &str) -> bool {
    line.starts_with("#[cfg(test)]") || line.starts_with("#[cfg(all(test,")
}

/// Returns the paths, without an extension, of the modules that a file declares for tests only.
fn test_modules(file: &Path, text: &str) -> Vec<PathBuf> {
    let folder = match file.ends_with("mod.rs") || file.ends_with("lib.rs") {
        true => file.with_file_name(""),
        false => file.with_extension(""),
    };
    let items = text.lines().zip(text.lines().skip(1));
    let items = items.filter(|(attribute, _)| is_for_tests(attribute));
    let names = items.filter_map(|(_, item)| item.split_once("mod ")?.1.strip_suffix(';'));
    names.map(|name| folder.join(name)).collect()
}

/// Counts the lines that are not blank, up to the tests at the end of the file.
fn lines_without_tests(text: &str) -> usize {
    let lines: Vec<&str> = text
        .lines()
        .filter(|line| !line.trim().is_empty())
        .collect();
    let begins_tests =
        |pair: &[&str]| is_for_tests(pair[0]) && pair[1].contains("mod ") && pair[1].ends_with('{');
    let tests = lines.windows(2).position(begins_tests);
    tests.unwrap_or(lines.len())
}

impl fmt::Display for LineCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Lines that are compiled out, by folder")?;
        for (folder, lines) in &self.compiled_out {
            writeln!(f, "  {lines:>6} {}", folder.display())?;
        }
        let (out, all) = (self.compiled_out.values().sum(), self.all);
        writeln!(
            f,
            "\n{out} of {all} lines of src/ without cli/ are compiled out ({})\n\
             (lines of the files that the compiler did not read for the simulator; blank lines and tests do not count)",
            share(out, all)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_and_blank_lines_do_not_count() {
        let text = "mod a;\n\n#[cfg(test)]\nmod b;\n#[cfg(test)]\nmod tests {\n}\n";
        assert_eq!(lines_without_tests(text), 3);
        for (file, module) in [("src/x/mod.rs", "src/x/b"), ("src/y.rs", "src/y/b")] {
            assert_eq!(test_modules(Path::new(file), text), [Path::new(module)]);
        }
    }
}
