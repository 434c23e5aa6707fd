//! Tests of `--help`.

use clap::CommandFactory;

use super::ServerArguments;
use crate::cli::help::printed_secrets;

#[test]
fn the_help_of_the_server_prints_no_secret() {
    let printed = printed_secrets(&ServerArguments::command());
    assert!(printed.is_empty(), "set hide_env_values for {printed:?}");
}
