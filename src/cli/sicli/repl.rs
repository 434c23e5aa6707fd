//! `sicli repl`: a shell for commands, on a terminal or from a pipe.
//!
//! A line has the words of a command line without `sicli` and without the options of all commands, such as `--endpoints` and
//! `--output`, which apply to the whole shell. Quotes are [those of etcdctl](super::words). The first word may be written in capitals: `PUT key value`, `GET key`, `DELETE key`,
//! `STATS`, `QUIT`. Empty lines, and those that begin with `#`, are ignored.
//!
//! A command that fails does not end the shell. On a terminal, Ctrl-C ends the command or discards the line. A shell that reads
//! from a pipe is ended by Ctrl-C, as other programs are, and has the exit code of the first command that failed.

use std::io::{IsTerminal, stdin};

use clap::{CommandFactory, Parser, Subcommand, error::ErrorKind};

use super::{
    ClusterSession, CommandResult, USAGE,
    args::{ClientCommand, Format},
    execute, input,
    line_reader::LineReader,
    output::Output,
    report,
    users::UserCommand,
    words::words,
};
use crate::env::task::select;

/// A line of the shell. With `multicall`, help texts do not mention a program.
#[derive(Debug, Parser)]
#[command(multicall = true)]
struct ShellLine {
    #[command(subcommand)]
    command: ShellCommand,
}

#[derive(Debug, Subcommand)]
enum ShellCommand {
    #[command(flatten)]
    Client(Box<ClientCommand>),
    /// Leave the shell
    #[command(alias = "exit")]
    Quit,
}

/// Executes lines until they end.
pub(super) async fn run(session: &ClusterSession, format: Format) -> CommandResult {
    let is_terminal = stdin().is_terminal();
    let mut lines = LineReader::start(is_terminal, ShellLine::command());
    let output = Output::of_shell(format);
    let mut first_failure = 0;
    for number in 1_u64.. {
        let Some(line) = lines.next().await.map_err(input::unreadable)? else {
            break;
        };
        let place = match is_terminal {
            true => String::new(),
            false => format!("line {number}: "),
        };
        let code = match parse(&line, is_terminal) {
            Ok(None) => continue,
            Ok(Some(ShellCommand::Quit)) => break,
            Ok(Some(ShellCommand::Client(command))) => {
                let ended = execute_one(*command, session, &output, is_terminal).await;
                report(ended, &place)
            }
            Err(error) => {
                if error.use_stderr() {
                    eprint!("{place}");
                }
                error.print()?;
                exit_code(&error)
            }
        };
        if first_failure == 0 && !is_terminal {
            first_failure = code;
        }
    }
    Ok(first_failure)
}

/// Returns the exit code of a line that is no command: 0 if it asked for help.
fn exit_code(error: &clap::Error) -> u8 {
    match error.use_stderr() {
        true => USAGE,
        false => 0,
    }
}

/// Parses a line. `None` if there is nothing to do. Errors: a message for the user, which may be the help that the line asks
/// for.
fn parse(line: &str, is_terminal: bool) -> Result<Option<ShellCommand>, clap::Error> {
    let line = line.trim();
    if line.is_empty() || line.starts_with('#') {
        return Ok(None);
    }
    let invalid = |reason| clap::Error::raw(ErrorKind::InvalidValue, format!("{reason}\n"));
    let mut words = words(line).map_err(invalid)?;
    words[0].make_ascii_lowercase();
    let command = ShellLine::try_parse_from(words)?.command;
    match missing_argument(&command).filter(|_| !is_terminal) {
        Some(name) => Err(clap::Error::raw(
            ErrorKind::MissingRequiredArgument,
            format!("the {name} is missing; write \"\" for an empty one\n"),
        )),
        None => Ok(Some(command)),
    }
}

/// Returns the argument that a command would read from standard input, and so from the rest of a script.
fn missing_argument(command: &ShellCommand) -> Option<&'static str> {
    let ShellCommand::Client(command) = command else {
        return None;
    };
    match &**command {
        ClientCommand::Put(put) if put.value.is_none() => Some("value"),
        ClientCommand::Import(import) if import.file.is_none() => Some("file"),
        ClientCommand::User(UserCommand::Add(user))
            if user.password.is_none() && !user.no_password =>
        {
            Some("password")
        }
        ClientCommand::User(UserCommand::Password(user)) if user.password.is_none() => {
            Some("password")
        }
        _ => None,
    }
}

/// Executes a command until it ends or, on a terminal, the user interrupts it.
async fn execute_one(
    command: ClientCommand,
    session: &ClusterSession,
    output: &Output,
    is_terminal: bool,
) -> CommandResult {
    // These release what they hold, or print what they have measured.
    let handles_interrupts = matches!(
        command,
        ClientCommand::Lock(_)
            | ClientCommand::Elect(_)
            | ClientCommand::Record(_)
            | ClientCommand::Test(_)
            | ClientCommand::Workload(_)
    );
    let executed = execute(command, session, output);
    if handles_interrupts || !is_terminal {
        return executed.await;
    }
    select! {
        biased;
        _ = tokio::signal::ctrl_c() => Ok(0),
        ended = executed => ended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Option<ShellCommand>, clap::Error> {
        super::parse(line, false)
    }

    #[test]
    fn the_definition_of_a_line_is_consistent() {
        ShellLine::command().debug_assert();
    }

    #[test]
    fn lines_are_commands_in_any_case() {
        assert!(parse("").unwrap().is_none() && parse(" # put a b").unwrap().is_none());
        let command = |line: &str| parse(line).unwrap().unwrap();
        let ShellCommand::Client(put) = command("PUT Key 'a value'") else {
            panic!("not a command");
        };
        assert!(
            matches!(*put, ClientCommand::Put(put) if put.key == "Key" && put.value == Some("a value".into()))
        );
        for line in ["QUIT", "exit"] {
            assert!(matches!(command(line), ShellCommand::Quit));
        }
        for wrong in [
            "fly",
            "put",
            "put k",
            "user add ann",
            "user password ann",
            "put 'a",
            "get a --endpoints b:1",
        ] {
            assert_eq!(exit_code(&parse(wrong).unwrap_err()), USAGE, "{wrong}");
        }
        for help in ["help", "help put", "PUT --help"] {
            assert_eq!(exit_code(&parse(help).unwrap_err()), 0, "{help}");
        }
    }
}
