//! Tests of saved contexts, and of passwords that are not on the command line.

#![expect(clippy::disallowed_methods, reason = "the program uses a real file")]

use std::{fs, process::Command};

use crate::{sicli::output, support::Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn contexts_select_a_cluster_and_a_user() {
    let (open, closed) = (
        Cluster::start("context-open", 1),
        Cluster::start("context-closed", 1),
    );
    open.leader().await;
    closed.leader().await;
    let file = open.dir().join("config/sicli.toml");
    let run_with = |line: &str, variables: &[(&str, &str)]| {
        let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
        sicli
            .env_clear()
            .env("SICLI_CONFIG", &file)
            .envs(variables.iter().copied());
        let (code, out, error) = output(sicli.args(line.split(' ')).output().unwrap());
        (code.unwrap(), out + &error)
    };
    let expect = |line: &str, code, text: &str| {
        let result = run_with(line, &[]);
        assert!(
            result.0 == code && result.1.contains(text),
            "{line}: {result:?}"
        );
    };
    let (first, second) = (open.address(0), closed.address(0));
    for refused in [
        "",
        " --server-url a:b",
        " --server-url a --user root:secret",
        " --server-url a --cacert /nonexistent",
    ] {
        expect(&format!("config set{refused}"), 2, "");
    }
    assert!(!file.exists());

    // Variables are not saved.
    let saved = run_with(
        &format!("config set --server-url http://{first}"),
        &[("SISYPHUS_USER", "ann:secret")],
    );
    assert_eq!(
        saved,
        (0, "saved the current context, default\n".to_owned())
    );
    expect("put place open", 0, "stored");
    expect(
        &format!("config set --context closed --server-url {second}"),
        0,
        "config use closed",
    );
    for line in [
        "put place closed",
        "user add root secret",
        "user grant root root",
        "auth enable",
    ] {
        expect(&format!("--context closed {line}"), 0, "");
    }
    expect("get place", 0, "open");
    expect("config use closed", 0, "closed");
    expect("get place", 2, "--user");
    expect("config set --user root", 0, "closed");
    expect("get place", 2, "SISYPHUS_PASSWORD");
    assert_eq!(
        run_with("get place", &[("SISYPHUS_PASSWORD", "secret")]),
        (0, "closed".to_owned())
    );
    // Other endpoints get no user of the context.
    expect(&format!("--endpoints {first} get place"), 0, "open");
    expect("config list", 0, &format!("*        closed   {second}"));
    assert!(!fs::read_to_string(&file).unwrap().contains("secret"));

    expect("config delete closed", 0, "deleted");
    expect("--context closed get place", 2, "only [\"default\"]");
    fs::write(&file, "current = ").unwrap();
    expect("config list", 2, "sicli.toml");
    expect(&format!("--endpoints {first} get place"), 0, "open");
}
