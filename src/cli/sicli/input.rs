//! Standard input, and passwords.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the terminal is a real file"
)]

use std::{
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal, Write, stderr, stdin},
    os::fd::AsFd,
};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::CommandError;

/// The longest password that is read from standard input, in bytes.
const PASSWORD_BYTES_MAX: u64 = 1_024;

/// Reads standard input to its end. Errors: it has more than `most` bytes.
pub(super) fn bytes(most: u64) -> Result<Vec<u8>, CommandError> {
    sisyphus_input::read_at_most(stdin().lock(), most).map_err(unreadable)
}

/// Does the same for a text.
pub(super) fn text(most: u64) -> Result<String, CommandError> {
    sisyphus_input::text(&bytes(most)?).map_err(unreadable)
}

/// Returns the error of standard input.
pub(super) fn unreadable(reason: impl std::fmt::Display) -> CommandError {
    CommandError::usage(format!("standard input: {reason}"))
}

/// Returns a new password: typed twice on a terminal, or else standard input without its last line ends.
pub(super) fn new_password() -> Result<String, CommandError> {
    if !stdin().is_terminal() || !stderr().is_terminal() {
        let bytes = bytes(PASSWORD_BYTES_MAX)?;
        let text =
            String::from_utf8(sisyphus_input::to_utf8(&bytes).into_owned()).map_err(unreadable)?;
        return Ok(text.trim_end_matches(['\r', '\n']).to_owned());
    }
    let password = prompt("New password").map_err(unreadable)?;
    match prompt("The same again").map_err(unreadable)? == password {
        true => Ok(password),
        false => Err(CommandError::usage(
            "the two passwords differ; nothing was changed",
        )),
    }
}

/// Returns the password of a user: that in `SISYPHUS_PASSWORD`, or one that is typed on the terminal.
pub(super) fn password_of(user: &str) -> Result<String, CommandError> {
    let typed = match std::env::var_os("SISYPHUS_PASSWORD") {
        Some(password) => Ok(password.to_string_lossy().into_owned()),
        None => prompt(&format!("Password of {user}")),
    };
    typed.map_err(|error| {
        CommandError::usage(format!(
            "cannot ask for the password of {user}: {error}; set SISYPHUS_PASSWORD, or use --user NAME:PASSWORD"
        ))
    })
}

/// Reads a line from the terminal, without showing it. The echo ends before the question appears, so that an immediate
/// answer is neither shown nor discarded.
fn prompt(question: &str) -> io::Result<String> {
    if !stderr().is_terminal() {
        return Err(io::Error::other("there is no terminal"));
    }
    let terminal = match stdin().is_terminal() {
        true => File::from(stdin().as_fd().try_clone_to_owned()?),
        false => File::open("/dev/tty")?,
    };
    let usual = tcgetattr(&terminal)?;
    let mut silent = usual.clone();
    silent.local_modes -= LocalModes::ECHO;
    silent.local_modes |= LocalModes::ECHONL;
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    let line = write!(stderr(), "{question}: ").and_then(|()| line_of(&terminal));
    tcsetattr(&terminal, OptionalActions::Now, &usual)?;
    line
}

/// Reads one line without its end. A terminal returns at most a line for each read, so the next one stays there.
fn line_of(terminal: &File) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(terminal).read_line(&mut line)?;
    line.truncate(line.trim_end_matches(['\r', '\n']).len());
    Ok(line)
}
