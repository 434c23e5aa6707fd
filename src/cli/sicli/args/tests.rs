//! Tests of the definitions of the arguments.

use clap::CommandFactory;

use super::*;

#[test]
fn the_argument_definitions_are_consistent() {
    ClientArguments::command().debug_assert();
}

#[test]
fn the_help_prints_no_secret() {
    let command = ClientArguments::command();
    let printed = crate::cli::help::printed_secrets(&command);
    assert!(printed.is_empty(), "set hide_env_values for {printed:?}");
}

#[test]
fn fractions_are_validated() {
    assert_eq!(fraction("0.25"), Ok(0.25));
    for wrong in ["", "-0.1", "1.1", "NaN", "half"] {
        assert!(fraction(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_key_of_the_database_and_a_private_key_are_different_arguments() {
    let words = ["sicli", "get", "k", "--key", "k.pem", "--cert", "c.pem"];
    let parsed = ClientArguments::try_parse_from(words).unwrap();
    assert_eq!(parsed.common.key, Some("k.pem".into()));
    assert!(matches!(parsed.command, ClientCommand::Get(get) if get.key == "k"));
}

#[test]
fn addresses_have_a_host_and_a_port() {
    assert_eq!(address("db4:5000"), Ok("db4:5000".to_owned()));
    for wrong in ["", "db4", ":5000", "db4:", "db4:0", "db4:70000"] {
        assert!(address(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_scan_is_a_prefix_or_a_range() {
    let parse = |words: &[&str]| ClientArguments::try_parse_from(words).is_ok();
    assert!(parse(&["sicli", "scan", "a"]));
    assert!(parse(&["sicli", "scan", "--from", "a", "--to", "b"]));
    assert!(!parse(&["sicli", "scan", "a", "--to", "b"]));
    assert!(!parse(&["sicli", "scan", "--limit", "0"]));
}
