//! Runs the commands of the manual: the blocks after `<!-- tested -->`, in the order of their page, in an empty directory.
//!
//! Ports and absolute paths are replaced by those of the test. A command that runs until Ctrl-C becomes a job. If the page shows output,
//! its first line must appear, with any numbers. `tests/kubernetes` and `tests/clients` run the pages on those subjects.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests run a shell"
)]

use std::{fs, path::Path, process::Command};

use crate::support::{TempDir, empty_dir, free_addresses, needs};

/// The start of every script. `CLUSTER` has the members of `sisyphus dev`.
const PRELUDE: &str = r#"
trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT
export PATH=$PROGRAMS:$PATH HOME=$PWD XDG_CONFIG_HOME=$PWD ETCDCTL_DIAL_TIMEOUT=1m ETCDCTL_COMMAND_TIMEOUT=1m
export SISYPHUS_ENDPOINTS=127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379
CLUSTER='1=127.0.0.1:2380,127.0.0.1:2379;2=127.0.0.1:22380,127.0.0.1:22379;3=127.0.0.1:32380,127.0.0.1:32379'
curl() { command curl --silent --show-error --fail --noproxy '*' "$@"; }
redis-cli() { command redis-cli -e -p 6379 "$@"; }
sicli() { command sicli --timeout 1m "$@"; }
dev() {
  for n in 1 2 3; do
    sisyphus serve --node $n --member "$CLUSTER" --data-dir node-$n $([ $n != 1 ] || echo --listen-resp 127.0.0.1:6379) 2>node-$n.log >&2 &
  done
  for port in 2379 22379 32379; do curl --retry 60 --retry-all-errors --retry-delay 1 127.0.0.1:$port/readyz 2>&1; done >ready
}
printf '\211PNG\r\n\0' >logo.png
printf '#!/bin/sh\n' >job && chmod +x job
"#;

/// The ports of the manual.
const PORTS: [&str; 10] = [
    "2378", "2379", "2380", "6379", "12379", "12380", "22379", "22380", "32379", "32380",
];

/// Returns the tested commands of a page, each with the first line of its output.
fn commands(page: &str) -> Vec<(String, &str)> {
    let mut commands = Vec::new();
    for block in page.split("<!-- tested -->\n```console\n").skip(1) {
        for text in block.split("```").next().unwrap()[2..].split("\n$ ") {
            let continued = text.lines().take_while(|it| it.ends_with('\\')).count();
            let length = if text.contains("<<") {
                usize::MAX
            } else {
                continued + 1
            };
            let command = Vec::from_iter(text.lines().take(length)).join("\n");
            commands.push((command, text.lines().nth(length).unwrap_or_default()));
        }
    }
    commands
}

/// Returns the words of a text, with `#` for those that have digits.
fn without_numbers(text: &str) -> String {
    let words = text.split(|it: char| !it.is_alphanumeric());
    let masked = |word| {
        if str::contains(word, char::is_numeric) {
            "#"
        } else {
            word
        }
    };
    Vec::from_iter(words.filter(|it| !it.is_empty()).map(masked)).join(" ")
}

fn with_free_ports(script: &str) -> String {
    let addresses = free_addresses(PORTS.len());
    let pieces = script.split_inclusive(|it: char| !it.is_alphanumeric());
    let pieces = pieces.map(|piece| {
        let word = piece.trim_end_matches(|it: char| !it.is_alphanumeric());
        match PORTS.iter().position(|port| *port == word) {
            Some(at) => piece.replace(word, addresses[at].split_once(':').unwrap().1),
            None => piece.to_owned(),
        }
    });
    pieces.collect()
}

fn read_page(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap()
}

/// Runs the commands of a page after a script.
fn check(name: &str, before: &str) {
    let dir = empty_dir(&format!("manual-{}", name.replace('/', "-")));
    check_text(name, &read_page(name), before, &dir);
}

fn check_text(name: &str, page: &str, before: &str, dir: &Path) {
    let tools = [&needs::CURL, &needs::ETCDCTL, &needs::REDIS_CLI];
    if !tools.into_iter().all(|tool| needs::tool(tool).is_some()) {
        return;
    }
    let (commands, mut script) = (commands(page), format!("{PRELUDE}{before} || exit\n"));
    assert!(commands.len() > 1, "{name} has lost its tested blocks");
    for (number, (command, _)) in commands.iter().enumerate() {
        let mut command = command.replace("/srv/", "./").replace("/tmp/", "./");
        command = command.replace("--endpoints localhost ", "--endpoints localhost:2379 ");
        // An id that an earlier command has printed.
        for (earlier, (_, shown)) in commands[..number].iter().enumerate() {
            if shown.len() == 16 && shown.bytes().all(|it| it.is_ascii_hexdigit()) {
                command = command.replace(shown, &format!("$(cat out-{earlier})"));
            }
        }
        // It fails while any node is down.
        command = command.replace("sicli cluster status", "sicli cluster status || :");
        if command.contains("until Ctrl-C") {
            command = format!("exec {command}\n}} >out-{number} & {{ :");
        }
        script += &format!(
            "{{ {command}\n}} >>~/out-{number} || {{ echo 'command {number} failed' >&2; exit 1; }}\n"
        );
    }
    let programs = Path::new(env!("CARGO_BIN_EXE_sicli")).parent().unwrap();
    let errors = dir.join("errors");
    let mut shell = Command::new("bash");
    shell
        .args(["-c", &with_free_ports(&script)])
        .env("PROGRAMS", programs);
    shell
        .current_dir(dir)
        .stderr(fs::File::create(&errors).unwrap());
    let is_success = shell.status().unwrap().success();
    assert!(
        is_success,
        "{}{commands:#?}",
        fs::read_to_string(errors).unwrap()
    );
    for (number, (command, shown)) in commands.iter().enumerate() {
        let output = fs::read(dir.join(format!("out-{number}"))).unwrap();
        let output = String::from_utf8_lossy(&output);
        let is_shown = without_numbers(&output).contains(&without_numbers(shown));
        assert!(
            is_shown,
            "{command}\nthe page shows {shown}\nit prints {output}"
        );
    }
}

#[test]
fn the_readme_works() {
    check("README.md", "dev");
}

#[test]
fn the_pages_for_clients_work() {
    for page in ["http", "redis", "clients", "users"] {
        check(&format!("docs/{page}.md"), "dev");
    }
    check(
        "docs/sicli.md",
        "dev && sicli put greeting hello >/dev/null",
    );
}

#[test]
fn the_pages_for_operators_work() {
    check("docs/tls.md", "true");
    check(
        "docs/backup.md",
        "dev && sicli put greeting hello >/dev/null && sicli put name world >/dev/null",
    );
    check("docs/sharding.md", "dev");
}

#[test]
fn the_failover_of_the_manual_works() {
    check("docs/operations.md", "true");
}

/// The three machines are the folders `db1` to `db3`. Functions stand in for the package and for systemd.
const MACHINES: &str = r#"
unset SISYPHUS_ENDPOINTS
apt() { mkdir -p etc/sisyphus etc/default; }
systemctl() { env $(cat etc/default/sisyphus) sisyphus serve --config etc/sisyphus/sisyphus.toml --limit election_ticks=16 >log 2>&1 & }
enter() { mkdir db$1 && cp sisyphus.toml certs/{ca,server,server-key}.pem db$1 && cd db$1; }
await_health() { for _ in {1..600}; do sicli cluster health >health && return; sleep 0.1; done; cat health >&2; false; }
export BACKUPS=$PWD/backups"#;

#[test]
fn the_way_to_production_works() {
    let name = "docs/production.md";
    let page = read_page(name);
    let (before, rest) = page
        .split_once("<!-- tested on each machine -->\n```console\n")
        .unwrap();
    let (steps, after) = rest.split_once("```").unwrap();
    let on_machine = |number| {
        let steps = steps.replace("NODE=1", &format!("NODE={number}"));
        format!("\n$ enter {number}\n{steps}$ cd ..").replace("\n# ", "\n$ ")
    };
    let steps = String::from_iter((1..=3).map(on_machine));
    let mut page = format!("{before}<!-- tested -->\n```console{steps}\n```{after}");
    for (shown, local) in [
        ("db1.internal:", "127.0.0.1:"),
        ("db2.internal:", "127.0.0.1:2"),
        ("db3.internal:", "127.0.0.1:3"),
        ("db1.internal,db2.internal,db3.internal", "127.0.0.1"),
        ("-o sisyphus ", ""),
        ("/etc/", "etc/"),
        ("/var/", "var/"),
        ("s3://backups/orders", "$BACKUPS"),
        ("$ sicli cluster health\nhealthy", "$ await_health"),
    ] {
        assert!(page.contains(shown), "{name} has lost {shown}");
        page = page.replace(shown, local);
    }
    check_text(name, &page, MACHINES, TempDir::never_slow().path());
}
