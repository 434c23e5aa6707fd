//! The functions of the source text, from the records of `llvm-cov export`.
//!
//! LLVM has a record for every instance of a generic function, every closure and every async body. A record belongs to the last
//! declaration with `fn` before it, if its symbol contains that name. It need not begin at the declaration: that of a method
//! under `async_trait` begins at the body. Records of derived code belong to no declaration, and do not count.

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
    /// The mangled symbol.
    name: String,
    /// The number of calls.
    count: u64,
    /// Its own file, then those of the macros in it.
    filenames: Vec<String>,
    /// The regions of the source text, each beginning with its line, from 1.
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
    let mut by_path: BTreeMap<&str, Vec<RecordStart<'_>>> = BTreeMap::new();
    for record in export.data.iter().flat_map(|program| &program.functions) {
        if let Some(path) = record.filenames.first()
            && let Some([line, ..]) = record.regions.first().map(Vec::as_slice)
        {
            let start = (*line as usize, record.name.as_str(), record.count > 0);
            by_path.entry(path).or_default().push(start);
        }
    }
    let mut by_file: BTreeMap<String, Vec<RecordStart<'_>>> = BTreeMap::new();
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

/// A record: (first line, symbol, true if it was called).
type RecordStart<'a> = (usize, &'a str, bool);

fn of_file(file: &str, text: &str, starts: &[RecordStart<'_>]) -> Vec<SourceFunction> {
    let lines: Vec<&str> = text.lines().collect();
    let declarations = (1..)
        .zip(&lines)
        .filter_map(|(line, text)| Some((line, declared_name(text)?)));
    let declarations: BTreeMap<usize, &str> = declarations.collect();
    let mut functions: BTreeMap<usize, SourceFunction> = BTreeMap::new();
    for &(start, symbol, is_called) in starts {
        let declaration = declarations.range(..=start).next_back();
        let Some((&line, name)) = declaration.filter(|(_, name)| is_part_of(name, symbol)) else {
            continue;
        };
        let function = functions.entry(line).or_insert_with(|| SourceFunction {
            file: file.to_owned(),
            line,
            name: match owner(&lines[..line]) {
                Some(owner) => format!("{owner}::{name}"),
                None => name.to_string(),
            },
            is_called: false,
        });
        function.is_called |= is_called;
    }
    functions.into_values().collect()
}

/// Returns true if a mangled symbol contains a name, which follows its length there. A variable of a macro stands for any name.
fn is_part_of(name: &str, symbol: &str) -> bool {
    let name = name.trim_start_matches("r#");
    let separator = if name.starts_with('_') { "_" } else { "" };
    name.starts_with('$') || symbol.contains(&format!("{}{separator}{name}", name.len()))
}

/// Returns the name of the function that a line declares.
fn declared_name(line: &str) -> Option<&str> {
    let (before, rest) = line.split_once("fn ")?;
    let is_qualifier =
        |word: &str| QUALIFIERS.contains(&word) || word.ends_with(')') || word == "pub(in";
    let is_declaration = before.split_whitespace().all(is_qualifier);
    is_declaration.then(|| identifier(rest))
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
    let implemented = head
        .trim_start_matches("unsafe")
        .trim_start()
        .strip_prefix("impl")?;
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
    async fn drain(&self)
    {}
}
impl<T> fmt::Display for &a::Queue<T> {
    fn fmt(&self) {}
}
pub const fn free() {}";
        let starts = [
            (2, "Queue4pushpE", false),
            (2, "Queue4pushhE", true),
            (3, "Queue4push0", false),
            (6, "Queue5drain", true),
            (9, "Display3fmt", false),
            (10, "Derived5clone", true),
            (11, "4free", false),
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
