//! The input of the shell: lines from a pipe, or from a terminal with editing, completion and a history.
//!
//! Lines are read on a thread of their own, one at a time, so that connections stay alive while the user types, and a command
//! can read from standard input itself.

use std::{
    collections::VecDeque,
    io::{self, BufRead, Read, stdin},
    path::PathBuf,
};

use rustyline::{
    Context, Editor, Helper, completion::Completer, error::ReadlineError, highlight::Highlighter,
    hint::Hinter, history::FileHistory, validate::Validator,
};

use super::files;
use crate::env::{
    run_blocking,
    task::{Receiver, Sender, channel, spawn},
};

const PROMPT: &str = "sisyphus> ";

/// The command whose lines may contain passwords. They are not kept.
const SECRET: &str = "user";

/// The most bytes that are read from a pipe at once; more than any server accepts in a request.
const AHEAD_BYTES_MAX: u64 = 256 << 20;

/// Lines from standard input.
pub(super) struct LineReader {
    wanted: Sender<()>,
    lines: Receiver<io::Result<String>>,
}

impl LineReader {
    /// Begins to read. `commands` are completed on a terminal.
    pub fn start(is_terminal: bool, commands: clap::Command) -> LineReader {
        let (wanted, requests) = channel(1);
        let (sender, lines) = channel(1);
        spawn(run_blocking(move || match is_terminal {
            true => match Terminal::open(commands) {
                Ok(mut terminal) => serve(requests, &sender, || terminal.line()),
                Err(error) => drop(sender.blocking_send(Err(error))),
            },
            false => {
                let mut pipe = PipedLines::default();
                serve(requests, &sender, || pipe.line());
            }
        }));
        LineReader { wanted, lines }
    }

    /// Returns the next line; `None` after the last one.
    pub async fn next(&mut self) -> io::Result<Option<String>> {
        // Fails if the thread has ended, and with it the lines.
        let _ = self.wanted.send(()).await;
        self.lines.recv().await.transpose()
    }
}

/// Reads a line for each request.
fn serve(
    mut requests: Receiver<()>,
    lines: &Sender<io::Result<String>>,
    mut read: impl FnMut() -> io::Result<Option<String>>,
) {
    while requests.blocking_recv().is_some() {
        let Some(line) = read().transpose() else {
            return;
        };
        if lines.blocking_send(line).is_err() {
            return;
        }
    }
}

/// The lines of a pipe. It is not read ahead, unless it has another encoding than UTF-8 or other line ends than LF.
#[derive(Default)]
struct PipedLines {
    /// The lines that were read, and have not been returned yet.
    ahead: VecDeque<String>,
    /// The number of lines that were returned.
    count: u64,
}

impl PipedLines {
    fn line(&mut self) -> io::Result<Option<String>> {
        self.count += 1;
        if self.ahead.is_empty() {
            let (mut bytes, mut pipe) = (Vec::new(), stdin().lock().take(AHEAD_BYTES_MAX));
            pipe.read_until(b'\n', &mut bytes)?;
            if sisyphus_input::is_utf16(&bytes) {
                pipe.read_to_end(&mut bytes)?;
            }
            let invalid = |problem| io::Error::other(format!("line {} {problem}", self.count));
            if pipe.limit() == 0 {
                return Err(invalid("is too long"));
            }
            let text = sisyphus_input::text(&bytes)
                .map_err(|_| invalid("is not UTF-8: save the script in that encoding"))?;
            self.ahead.extend(text.lines().map(str::to_owned));
        }
        Ok(self.ahead.pop_front())
    }
}

/// A terminal with the history of earlier shells.
struct Terminal {
    editor: Editor<CommandNames, FileHistory>,
    /// The file of the history; `None` if there is no place for it.
    history: Option<PathBuf>,
    /// The lines that were entered at once, and have not been returned yet.
    pasted: VecDeque<String>,
}

impl Terminal {
    fn open(commands: clap::Command) -> io::Result<Terminal> {
        let mut editor = Editor::new().map_err(io_error)?;
        editor.set_helper(Some(CommandNames(commands)));
        let history = history_file().filter(|file| files::create_parent(file).is_ok());
        if let Some(file) = &history {
            // There is none before the first shell.
            let _ = editor.load_history(file);
        }
        Ok(Terminal {
            editor,
            history,
            pasted: VecDeque::new(),
        })
    }

    fn line(&mut self) -> io::Result<Option<String>> {
        loop {
            if let Some(line) = self.pasted.pop_front() {
                self.remember(&line);
                return Ok(Some(line));
            }
            match self.editor.readline(PROMPT) {
                Ok(text) => self.pasted.extend(text.split('\n').map(str::to_owned)),
                // Discards the line, as in other shells.
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => return Ok(None),
                Err(error) => return Err(io_error(error)),
            }
        }
    }

    /// Adds a line to the history. The shell works without one.
    fn remember(&mut self, line: &str) {
        let first = line.split_whitespace().next().unwrap_or(SECRET);
        if first.eq_ignore_ascii_case(SECRET) {
            return;
        }
        let _ = self.editor.add_history_entry(line);
        if let Some(file) = &self.history {
            let _ = self.editor.append_history(file);
        }
    }
}

/// The file that the conventions of the desktop give to the state of a program.
fn history_file() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state"));
    Some(state.or_else(home)?.join("sicli/history"))
}

fn io_error(error: ReadlineError) -> io::Error {
    match error {
        ReadlineError::Io(error) => error,
        other => io::Error::other(other.to_string()),
    }
}

/// Completes the names of commands and options.
struct CommandNames(clap::Command);

impl CommandNames {
    /// Returns the position of the last word of a line, and the words that begin like it.
    fn candidates(&self, line: &str) -> (usize, Vec<String>) {
        let typed = line.to_ascii_lowercase();
        let start = typed.rfind(' ').map_or(0, |space| space + 1);
        let (before, word) = typed.split_at(start);
        let mut words = before.split_whitespace();
        let mut command = &self.0;
        // The words after the last command are its arguments.
        while let Some(next) = words.next().and_then(|word| command.find_subcommand(word)) {
            command = next;
        }
        let commands = command
            .get_subcommands()
            .map(|next| next.get_name().to_owned());
        let options = command.get_arguments().filter_map(clap::Arg::get_long);
        let options = options.map(|name| format!("--{name}"));
        let names: Vec<String> = match word.starts_with('-') {
            true => options.collect(),
            false => commands.collect(),
        };
        let names = names.into_iter().filter(|name| name.starts_with(word));
        (start, names.map(|name| format!("{name} ")).collect())
    }
}

impl Completer for CommandNames {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.candidates(&line[..position]))
    }
}

impl Hinter for CommandNames {
    type Hint = String;
}

impl Highlighter for CommandNames {}

impl Validator for CommandNames {}

impl Helper for CommandNames {}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::{super::args::ClientArguments, *};

    #[test]
    fn commands_and_their_options_are_completed() {
        let names = CommandNames(ClientArguments::command());
        let candidates = |line: &str| {
            let (start, found) = names.candidates(line);
            (start, found.concat())
        };
        assert_eq!(candidates("ge"), (0, "get ".to_owned()));
        assert_eq!(candidates("PU"), (0, "put ".to_owned()));
        assert_eq!(candidates("lease g"), (6, "grant ".to_owned()));
        assert_eq!(candidates("put k --l"), (6, "--lease ".to_owned()));
        // A key may look like a command.
        assert_eq!(candidates("get ge"), (4, String::new()));
        assert_eq!(candidates("lease grant g"), (12, String::new()));
    }
}
