//! The functions of the source text, from the records of `llvm-cov export`.
//!
//! LLVM has a record for every instance of a generic function, every closure and every async body. A record is that of a
//! function if it begins at a declaration with `fn`, and all records of one declaration are one function. The others run only
//! after their function was called, so they add nothing.

use std::{collections::BTreeMap, fmt, path::Path};

use serde::Deserialize;

use super::server_file;
use crate::files;

/// The words that may precede `fn`, beside a restricted visibility.
const QUALIFIERS: [&str; 6] = ["pub", "const", "async", "unsafe", "extern", "\"C\""];

/// A function of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SourceFunction {
    /// The file, relative to the repository.
    pub file: String,
    /// The line of the declaration, from 1.
    pub line: usize,
    /// The name, after its type or trait if it has one: `Raft::step`.
    pub name: String,
    /// True if any instance was called.
    pub is_called: bool,
}

/// The output of `llvm-cov export`.
#[derive(Deserialize)]
struct CounterExport {
    data: Vec<ProgramCounters>,
}

/// The counters of one program.
#[derive(Deserialize)]
struct ProgramCounters {
    functions: Vec<FunctionRecord>,
}

/// The counters of one compiled function.
#[derive(Deserialize)]
struct FunctionRecord {
    /// The number of calls.
    count: u64,
    /// Its own file, then those of the macros in it.
    filenames: Vec<String>,
    /// The regions of the source text, each beginning with its line and column, from 1.
    regions: Vec<Vec<u64>>,
}

impl fmt::Display for SourceFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} {}", self.file, self.line, self.name)
    }
}

/// Returns the functions in `src/` of the `tree` from which the program was built, by file and line. Errors: the export is
/// not understood, or has no such function.
pub(super) fn parse(json: &[u8], tree: &Path) -> Result<Vec<SourceFunction>, String> {
    let export: CounterExport =
        serde_json::from_slice(json).map_err(|error| format!("llvm-cov export: {error}"))?;
    let mut by_path: BTreeMap<&str, Vec<RecordStart>> = BTreeMap::new();
    for record in export.data.iter().flat_map(|program| &program.functions) {
        if let Some(path) = record.filenames.first()
            && let Some([line, column, ..]) = record.regions.first().map(Vec::as_slice)
        {
            let start = (*line as usize, *column as usize, record.count > 0);
            by_path.entry(path).or_default().push(start);
        }
    }
    let mut by_file: BTreeMap<String, Vec<RecordStart>> = BTreeMap::new();
    for (path, starts) in by_path {
        if let Some(file) = server_file(tree, Path::new(path)) {
            by_file.entry(file).or_default().extend(starts);
        }
    }
    let mut functions = Vec::new();
    for (file, starts) in by_file {
        functions.extend(of_file(&file, &files::read(&tree.join(&file))?, &starts));
    }
    match functions.is_empty() {
        true => Err("llvm-cov export: there is no function of the server".to_owned()),
        false => Ok(functions),
    }
}

/// The beginning of a record: (line, column, true if it was called).
type RecordStart = (usize, usize, bool);

fn of_file(file: &str, text: &str, starts: &[RecordStart]) -> Vec<SourceFunction> {
    let lines: Vec<&str> = text.lines().collect();
    let mut functions: BTreeMap<usize, SourceFunction> = BTreeMap::new();
    for &(line, column, is_called) in starts {
        let declaration = line.checked_sub(1).and_then(|at| lines.get(at));
        // A record that begins after the name is that of an async body or a closure on the same line.
        let Some((name, _)) = (declaration.and_then(|text| declared_name(text)))
            .filter(|(_, offset)| column <= offset + 1)
        else {
            continue;
        };
        let function = functions.entry(line).or_insert_with(|| SourceFunction {
            file: file.to_owned(),
            line,
            name: match owner(&lines[..line]) {
                Some(owner) => format!("{owner}::{name}"),
                None => name.to_owned(),
            },
            is_called: false,
        });
        function.is_called |= is_called;
    }
    functions.into_values().collect()
}

/// Returns the name of the function that a line declares, and its offset in the line.
fn declared_name(line: &str) -> Option<(&str, usize)> {
    let (before, rest) = line.split_once("fn ")?;
    let is_qualifier =
        |word: &str| QUALIFIERS.contains(&word) || word.ends_with(')') || word == "pub(in";
    let is_declaration = before.split_whitespace().all(is_qualifier);
    is_declaration.then(|| (identifier(rest), before.len() + "fn ".len()))
}

/// Returns the type or trait that contains the function in the last of these lines. It relies on the indentation by rustfmt.
fn owner<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let (own, before) = lines.split_last()?;
    let is_outer = |line: &&str| {
        let is_continuation = matches!(line.trim(), "" | "{" | "where");
        !is_continuation && indentation(line) < indentation(own)
    };
    let at = before.iter().rposition(is_outer)?;
    let head = before[at].trim_start();
    if let Some((_, name)) = head.split_once("trait ") {
        return Some(identifier(name));
    }
    let implemented = head.trim_start_matches("unsafe ").strip_prefix("impl")?;
    let continued = before
        .get(at + 1)
        .and_then(|next| next.trim_start().strip_prefix("for "));
    let target = implemented.rsplit_once(" for ").map(|(_, target)| target);
    let target = continued
        .or(target)
        .unwrap_or_else(|| after_generics(implemented));
    let path = target
        .trim_start_matches([' ', '&'])
        .trim_start_matches("dyn ");
    let path = path.split(['<', ' ']).next()?;
    path.rsplit("::").next()
}

/// Returns the text after its leading `<…>`, if it has one.
fn after_generics(text: &str) -> &str {
    let mut depth = 0;
    for (at, char) in text.char_indices() {
        match char {
            '<' => depth += 1,
            '>' if !text[..at].ends_with('-') => depth -= 1,
            _ if depth == 0 => return &text[at..],
            _ => {}
        }
    }
    text
}

/// Returns the name at the beginning of a text. Within a macro it may be a variable.
fn identifier(text: &str) -> &str {
    let is_end = |char: char| !(char.is_alphanumeric() || "_$#".contains(char));
    text.split(is_end).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_closures_and_async_bodies_count_with_their_function() {
        let text = "\
impl<T: Fn() -> u8> Queue<T> {
    pub(in crate::a) fn push<U>(&self) {
        self.each(|| fn_like ());
    }
    async fn drain(&self) {}
}
impl<T> fmt::Display for &a::Queue<T> {
    fn fmt(&self) {}
}
pub const fn free() {}";
        let starts = [
            (2, 5, false),
            (2, 5, true),
            (3, 22, false),
            (5, 5, true),
            (5, 27, false),
            (8, 5, false),
            (10, 1, false),
        ];
        let found = of_file("a.rs", text, &starts);
        let found: Vec<_> = found.iter().map(|f| (&*f.name, f.is_called)).collect();
        let expected = [
            ("Queue::push", true),
            ("Queue::drain", true),
            ("Queue::fmt", false),
            ("free", false),
        ];
        assert_eq!(found, expected);
    }
}
