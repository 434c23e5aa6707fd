//! The check that `--help`, which is pasted into reports of problems, prints no secret from the environment.

use clap::{Arg, Command};

/// Words in the name of a variable whose value may be a secret, or an address with a password.
const SECRET_WORDS: [&str; 10] = [
    "BACKUP_TO",
    "CREDENTIAL",
    "ENDPOINT",
    "JOIN",
    "KEY",
    "PASS",
    "SECRET",
    "TOKEN",
    "URL",
    "USER",
];

/// Returns the variables of a command and its subcommands whose values `--help` prints although they may be secret.
pub fn printed_secrets(command: &Command) -> Vec<String> {
    let is_printed = |arg: &&Arg| !arg.is_hide_env_values_set();
    let variables = command.get_arguments().filter(is_printed);
    let variables = variables.filter_map(|arg| arg.get_env()?.to_str());
    let secrets = variables.filter(|name| SECRET_WORDS.iter().any(|word| name.contains(word)));
    let below = command.get_subcommands().flat_map(printed_secrets);
    secrets.map(str::to_owned).chain(below).collect()
}
