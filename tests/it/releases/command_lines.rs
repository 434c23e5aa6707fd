//! The flags, variables, files and commands of release 0.1, given to the present programs.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests start processes and write files"
)]

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Output, Stdio},
};

use serde_json::Value;
use sisyphus::config::Config;

use crate::{
    api::{client::send, node::TempDir},
    support::{free_addresses, free_offset},
};

/// A server process, killed when dropped.
struct Running(Child);

impl Running {
    /// Starts a server, and returns it with its first `count` lines. It prints one for each node that serves.
    fn start(command: &mut Command, count: usize) -> (Running, Vec<String>) {
        let mut running = Running(command.stdout(Stdio::piped()).spawn().unwrap());
        let lines = BufReader::new(running.0.stdout.take().unwrap()).lines();
        let lines: Vec<String> = lines.take(count).map(Result::unwrap).collect();
        assert_eq!(lines.len(), count, "the server has exited");
        (running, lines)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn sisyphus(command: &str, dir: &Path) -> Command {
    let mut program = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    program.arg(command).arg("--data-dir").arg(dir);
    program
}

fn sicli(endpoint: &str, arguments: &[&str]) -> Output {
    let mut program = Command::new(env!("CARGO_BIN_EXE_sicli"));
    program.args(["--endpoints", endpoint, "--timeout", "60s"]);
    program.args(arguments).output().unwrap()
}

fn addresses<const N: usize>() -> [String; N] {
    free_addresses(N).try_into().unwrap()
}

/// Writes by gRPC and reads by HTTP, at each address.
async fn assert_serves(addresses: [&str; 2]) {
    for address in addresses {
        let put = sicli(address, &["put", "at", address]);
        assert!(put.status.success(), "{put:?}");
        let got = send(address.parse().unwrap(), "GET /get?key=at", &[], b"").await;
        assert_eq!(got.text(), address);
    }
}

#[tokio::test]
async fn members_with_three_addresses_found_join_and_recover_a_cluster() {
    let dir = TempDir::new();
    let [peer, grpc, http, new_peer, new_grpc, new_http] = addresses();
    let (member, first_dir) = (format!("1={peer},{grpc},{http}"), dir.path().join("1"));
    let founder = ["--node", "1", "--member", &member];
    let (first, _) = Running::start(sisyphus("serve", &first_dir).args(founder), 1);
    assert_serves([&grpc, &http]).await;

    let listed = sicli(&grpc, &["--output", "json", "cluster", "members"]);
    let listed: Value = serde_json::from_slice(&listed.stdout).unwrap();
    let url = format!("http://{grpc}");
    assert_eq!(listed["members"][0]["grpc"][0], url, "{listed}");
    assert_eq!(listed["members"][0]["http"], url);

    let mut joining = sisyphus("serve", &dir.path().join("2"));
    joining.args(["--name", "node-2", "--join", &grpc]);
    joining.env(
        "SISYPHUS_ADVERTISE",
        format!("{new_peer},{new_grpc},{new_http}"),
    );
    let (second, _) = Running::start(&mut joining, 1);
    assert_serves([&new_grpc, &new_http]).await;

    drop((first, second));
    let mut recover = sisyphus("recover", &first_dir);
    let recovered = recover.args(founder).arg("--discard-the-others").output();
    assert!(
        recovered.as_ref().unwrap().status.success(),
        "{recovered:?}"
    );
    let _alone = Running::start(sisyphus("serve", &first_dir).args(founder), 1);
    assert_serves([&grpc, &http]).await;
}

#[tokio::test]
async fn listen_addresses_come_from_the_file_the_variables_and_the_flags() {
    let dir = TempDir::new();
    let [peer, grpc, http, of_file, of_variable, of_flag] = addresses();
    let file = dir.path().join("sisyphus.toml");
    let text = format!(
        "node = 1\nlisten = {{ grpc = {of_file:?}, http = {http:?} }}\n\
         members = [{{ id = 1, peer = {peer:?}, grpc = {grpc:?}, http = {http:?} }}]"
    );
    fs::write(&file, text).unwrap();
    let (mut serve, log) = (
        sisyphus("serve", &dir.path().join("1")),
        dir.path().join("log"),
    );
    serve
        .env("SISYPHUS_CONFIG", &file)
        .env("SISYPHUS_LISTEN_HTTP", &of_variable);
    serve.stderr(fs::File::create(&log).unwrap());
    let server = Running::start(&mut serve, 1);
    assert_serves([&of_file, &of_variable]).await;
    drop(server);
    let warnings = fs::read_to_string(log).unwrap();
    assert!(warnings.contains("deprecated"), "{warnings}");

    let server = Running::start(
        serve.args(["--listen-grpc", &of_flag, "--listen-http", &http]),
        1,
    );
    assert_serves([&of_flag, &http]).await;
    drop(server);

    let both = serve
        .args(["--listen-client", &grpc])
        .stderr(Stdio::piped());
    let refused = both.output().unwrap();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2));
    assert!(
        error.contains("listen.grpc") && error.contains("conflicts with listen.client"),
        "{error}"
    );
}

#[test]
fn the_deployed_files_give_each_node_its_ports() {
    let listens = |file, setting: (&str, toml::Value)| {
        let config = Config::load(file, vec![(setting.0.to_owned(), setting.1)]).unwrap();
        [
            config.listen_peer(),
            config.listen_grpc(),
            config.listen_http(),
        ]
    };
    let compose = listens(include_str!("compose-0.1.toml"), ("node", 2.into()));
    assert_eq!(compose, ["[::]:5002", "[::]:9002", "[::]:8002"]);
    let pod = listens(
        include_str!("kubernetes-0.1.toml"),
        ("name", "sisyphus-2".into()),
    );
    assert_eq!(pod, ["[::]:5000", "[::]:9000", "[::]:8000"]);
}

#[tokio::test]
async fn dev_serves_the_ports_of_its_offset() {
    // Only release 0.1 took the second offset.
    let offsets = [
        free_offset(400..=990, &[2_379, 2_380, 5_001, 6_379, 8_001, 9_001]),
        free_offset(3_001..=13_000, &[5_001, 6_379, 8_001, 9_001]),
    ];
    for offset in offsets {
        let dir = TempDir::new();
        let mut dev = sisyphus("dev", dir.path());
        dev.args(["--nodes", "1", "--port-offset", &offset.to_string()]);
        let (_dev, lines) = Running::start(&mut dev, 2);
        let [grpc, http] = [9_001, 8_001].map(|port| format!("127.0.0.1:{}", port + offset));
        // A port that another program has is left out, and must not receive the requests.
        let is_listed = |port: u16| lines.concat().contains(&(port + offset).to_string());
        assert!(is_listed(9_001) && is_listed(8_001), "{lines:?}");
        assert_serves([&grpc, &http]).await;
    }
}

#[test]
fn check_takes_a_number_of_steps() {
    let dir = TempDir::new();
    let file = dir.path().join("history.jsonl");
    // The search reduces the explanation of a violation.
    let lost_write = r#"{"process":1,"op":1,"kind":"invoke","call":"put","key":"k","value":"v"}
{"process":1,"op":1,"kind":"ok","call":"put"}
{"process":1,"op":2,"kind":"invoke","call":"get","key":"k"}
{"process":1,"op":2,"kind":"ok","call":"get","value":null}
"#;
    fs::write(&file, lost_write).unwrap();
    for (steps, has_searched) in [("1000", true), ("0", false)] {
        let mut check = Command::new(env!("CARGO_BIN_EXE_sicli"));
        check.args(["--output", "json", "check", "--steps", steps]);
        let checked = check.arg(&file).output().unwrap();
        assert_eq!(checked.status.code(), Some(1), "{checked:?}");
        let report: Value = serde_json::from_slice(&checked.stdout).unwrap();
        assert_eq!(report["search_steps"] != 0, has_searched, "{report}");
        let operation = report["violation"]["operation"].as_str().unwrap();
        assert!(operation.starts_with("op 2 of process 1"), "{operation}");
    }
}
