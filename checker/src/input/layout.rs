//! The formats of history files, and their detection.

use super::{
    csv,
    fields::Fields,
    log, records,
    scanner::{Notation, Scanner, SyntaxError, begins_event},
};

/// The remarks on a block after its events were read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BlockEnd {
    /// The last event is incomplete.
    pub is_truncated: bool,
    /// The number of lines that are no events.
    pub other_lines: usize,
}

/// The arrangement of the events in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One event on each line, so that the file can be read in parts.
    Lines(Notation),
    /// A list of events, or events that take several lines.
    Whole(Notation),
    /// A log of Jepsen, with events on some of its lines.
    Log,
    /// Jepsen's `history.txt`, with the columns of an event on each line.
    Columns,
    /// CSV with this separator. A cell may take several lines.
    Csv(char),
    /// The operation records of etcd's robustness tests.
    Records,
}

impl Layout {
    /// Returns whether the file cannot be read in parts.
    pub fn is_whole(self) -> bool {
        matches!(self, Layout::Whole(_) | Layout::Csv(_) | Layout::Records)
    }

    /// Recognises the format by the beginning of a file. `None` if it is unknown.
    pub fn detect(start: &str) -> Option<Layout> {
        let mut scanner = Scanner::new(start, Notation::Edn);
        // Comments are skipped as well.
        let is_blank = scanner.skip_space().is_ok() && scanner.peek().is_none();
        let first = &start[scanner.at..];
        let inner = first.trim_start_matches(['[', '(', ' ', '\t', '\r', '\n']);
        let is_json = inner
            .trim_start_matches('{')
            .trim_start()
            .starts_with(['"', '}']);
        let notation = match is_json {
            true => Notation::Json,
            false => Notation::Edn,
        };
        match first.as_bytes().first() {
            _ if is_blank => Some(Layout::Lines(Notation::Json)),
            _ if is_json && records::begins_with_record(first) => Some(Layout::Records),
            Some(b'[' | b'(') if inner.starts_with(['{', '#', ']', ')']) => {
                Some(Layout::Whole(notation))
            }
            Some(b'{' | b'#') if inner.contains('{') => {
                let line = first.split('\n').next().unwrap_or(first);
                let is_complete = Fields::default().read(&mut Scanner::new(line, notation));
                let goes_on = line.len() < first.len();
                Some(match is_complete {
                    Err(error) if error.is_incomplete && goes_on => Layout::Whole(notation),
                    _ => Layout::Lines(notation),
                })
            }
            _ if first.lines().next().is_some_and(log::is_event) => Some(Layout::Columns),
            _ if log::has_logger(start) => Some(Layout::Log),
            _ => start
                .trim_start()
                .lines()
                .next()
                .and_then(csv::separator)
                .map(Layout::Csv),
        }
    }
}

/// Passes every event of `text` to `each`, which may refuse it.
pub(super) fn read_events<'a>(
    text: &'a str,
    layout: Layout,
    mut each: impl FnMut(&mut Fields<'a>) -> Result<(), String>,
) -> Result<BlockEnd, SyntaxError> {
    let (notation, is_whole) = match layout {
        Layout::Lines(notation) => (notation, false),
        Layout::Whole(notation) => (notation, true),
        Layout::Csv(separator) => return csv::read(text, separator, each),
        Layout::Records => return records::read(text, each),
        Layout::Log | Layout::Columns => return log::read(text, layout == Layout::Log, each),
    };
    let mut scanner = Scanner::new(text, notation);
    scanner.skip_space()?;
    let close = match scanner.peek() {
        Some(b'[') if is_whole => Some(b']'),
        Some(b'(') if is_whole => Some(b')'),
        _ => None,
    };
    scanner.at += usize::from(close.is_some());
    let (mut fields, mut is_first) = (Fields::default(), true);
    loop {
        match next_event(&mut scanner, close, is_first, &mut fields) {
            Ok(true) => {
                each(&mut fields).map_err(|problem| scanner.error(fields.at, problem))?;
            }
            Ok(false) => break,
            // The recorder was killed while it wrote. Only the last line can be incomplete for that reason.
            Err((at, error)) if error.is_incomplete && !is_first => {
                let rest = text[at..].trim_end();
                if (!is_whole && rest.contains('\n')) || has_several_events(rest) {
                    let problem = "the event is incomplete, and others follow it; close its quotes and brackets";
                    return Err(scanner.error(at, problem));
                }
                return Ok(BlockEnd {
                    is_truncated: true,
                    other_lines: 0,
                });
            }
            Err((_, error)) => return Err(error),
        }
        is_first = false;
    }
    scanner.skip_space()?;
    match scanner.peek() {
        None => Ok(BlockEnd::default()),
        Some(_) => Err(scanner.error(scanner.at, "expected the end of the file after the list")),
    }
}

/// Reads the next event. Returns `false` after the last one. Errors have the position at which the event begins.
fn next_event<'a>(
    scanner: &mut Scanner<'a>,
    close: Option<u8>,
    is_first: bool,
    fields: &mut Fields<'a>,
) -> Result<bool, (usize, SyntaxError)> {
    let start = scanner.at;
    let has_next = match close {
        Some(close) => scanner.has_element(is_first, close),
        None => scanner.skip_space().map(|()| scanner.peek().is_some()),
    };
    let start = start.max(scanner.at);
    let read = match has_next {
        Ok(true) => fields.read(scanner).map(|()| true),
        other => other,
    };
    read.map_err(|error| (start, error))
}

/// Returns whether the text of an incomplete event contains another one, which an open quote or bracket has swallowed.
fn has_several_events(text: &str) -> bool {
    let count = |names: [&str; 2]| {
        names
            .iter()
            .map(|name| text.matches(name).count())
            .sum::<usize>()
    };
    count([":process", "\"process\""]) > 1
        || count(["\"kind\"", "\"type\""]) > 1
        || text.lines().skip(1).any(begins_event)
}
