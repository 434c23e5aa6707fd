//! Tests of the server program: arguments, environment, configuration files, signals, exit codes.

#![expect(
    clippy::disallowed_methods,
    reason = "tests start processes and write files"
)]

use std::{
    io::{BufRead, BufReader, Lines, Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, Output, Stdio},
    time::{Duration, Instant},
};

use crate::support::{TempDir, free_offset};

/// Maximum time from the start of the program until all addresses are printed; measured at 0.2 s.
const STARTUP_TIME_MAX: Duration = Duration::from_secs(2);

/// Maximum time from a signal until the program exits, without requests in progress.
const SHUTDOWN_TIME_MAX: Duration = Duration::from_secs(10);

/// Writes the configuration of a single node. The system selects the ports.
fn config_in(dir: &TempDir, more: &str) -> PathBuf {
    let text = format!(
        "node = 1\ndata_dir = {:?}\nlog = \"off\"\n{more}\n[[members]]\nid = 1\n\
         peer = \"127.0.0.1:0\"\nclient = \"127.0.0.1:0\"\n",
        dir.path().join("data")
    );
    let file = dir.path().join("sisyphus.toml");
    std::fs::write(&file, text).unwrap();
    file
}

fn program() -> Command {
    let mut program = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    program.stdout(Stdio::piped()).stderr(Stdio::piped());
    program
}

/// A server process, killed when dropped.
struct RunningServer {
    child: Child,
    out: Lines<BufReader<ChildStdout>>,
}

impl RunningServer {
    fn start(program: &mut Command) -> RunningServer {
        let mut child = program.spawn().unwrap();
        let out = BufReader::new(child.stdout.take().unwrap()).lines();
        RunningServer { child, out }
    }

    fn line(&mut self) -> String {
        match self.out.next() {
            Some(line) => line.unwrap(),
            None => panic!("the server has exited: {}", self.errors()),
        }
    }

    fn errors(&mut self) -> String {
        let mut text = String::new();
        self.child
            .stderr
            .take()
            .unwrap()
            .read_to_string(&mut text)
            .unwrap();
        text
    }

    fn signal(&self, name: &str) {
        crate::support::signal(self.child.id(), name);
    }

    /// Waits until the process exits by itself. Returns its exit code.
    fn exit_code(&mut self, within: Duration) -> Option<i32> {
        let deadline = Instant::now() + within;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        panic!("the server is still running after {within:?}");
    }
}

impl Drop for RunningServer {
    fn drop(&mut self) {
        // The process may have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the address that follows `before` in a line.
fn address<'a>(line: &'a str, before: &str) -> &'a str {
    let (_, rest) = line
        .split_once(before)
        .unwrap_or_else(|| panic!("{before} in {line}"));
    rest.split(' ').next().unwrap()
}

fn get(address: &str, target: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "GET {target} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn run(program: &mut Command) -> (Option<i32>, String) {
    let Output { status, stderr, .. } = program.output().unwrap();
    (status.code(), String::from_utf8(stderr).unwrap())
}

fn serve(config: &Path) -> Command {
    let mut program = program();
    program.arg("serve").arg("--config").arg(config);
    program
}

#[test]
fn a_signal_stops_the_server() {
    let dir = TempDir::new();
    let config = config_in(&dir, "");
    for signal in ["-TERM", "-INT"] {
        let mut node = RunningServer::start(&mut serve(&config));
        let line = node.line();
        assert!(line.starts_with("node 1: clients 127.0.0.1:"), "{line}");
        let http = address(&line, "clients ");
        assert!(get(http, "/put?key=a&val=b").ends_with("OK\n"));
        node.signal(signal);
        assert_eq!(node.exit_code(SHUTDOWN_TIME_MAX), Some(0), "{signal}");
    }
}

#[test]
fn the_memory_budget_is_a_size_with_a_minimum() {
    let dir = TempDir::new();
    let config = config_in(&dir, "");
    let (code, errors) = run(serve(&config).args(["--memory", "512"]));
    assert_eq!(code, Some(2));
    assert!(errors.contains("use at least 128MiB"), "{errors}");
    let mut program = serve(&config);
    program.env("SISYPHUS_MEMORY", "256 MiB");
    let mut node = RunningServer::start(program.args(["--log", "info"]));
    assert!(get(address(&node.line(), "clients "), "/put?key=a&val=b").ends_with("OK\n"));
    node.signal("-TERM");
    assert!(node.errors().contains("the memory budget is 256 MiB"));
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let dir = TempDir::new();
    let config = config_in(&dir, "cluster = \"file\"");
    let cluster = |program: &mut Command| {
        let mut node = RunningServer::start(program);
        let line = node.line();
        let status = get(address(&line, "clients "), "/v1/status");
        let (_, rest) = status.split_once("\"cluster\":").unwrap();
        rest.split([',', '}']).next().unwrap().to_owned()
    };
    let dir = |name: &str| dir.path().join(name);
    let file = cluster(&mut serve(&config));
    let environment = cluster(
        serve(&config)
            .env("SISYPHUS_CLUSTER", "other")
            .env("SISYPHUS_DATA_DIR", dir("2")),
    );
    let flag = cluster(
        serve(&config)
            .env("SISYPHUS_CLUSTER", "other")
            .args(["--cluster", "file", "--data-dir"])
            .arg(dir("3")),
    );
    assert_ne!(file, environment);
    assert_eq!(file, flag);
}

#[test]
fn an_invalid_configuration_exits_with_2_and_names_the_field() {
    let dir = TempDir::new();
    let good = config_in(&dir, "");
    let refused = |program: &mut Command, words: &[&str]| {
        let (code, error) = run(program);
        assert_eq!(code, Some(2), "{error}");
        assert!(words.iter().all(|word| error.contains(word)), "{error}");
    };
    let flags = |flags: [&str; 2]| {
        let mut program = serve(&good);
        program.args(flags);
        program
    };
    refused(
        &mut flags(["--limit", "tick_ms=0"]),
        &["limits.tick_ms = 0", "use 1 to 10000"],
    );
    refused(&mut flags(["--node", "4"]), &["node = 4", "use one of [1]"]);
    refused(
        &mut flags(["--log", "!!"]),
        &["log = \"!!\"", "use a level"],
    );
    refused(
        &mut flags(["--listen-client", "80"]),
        &["listen.client = \"80\"", "host:port"],
    );
    refused(
        &mut serve(Path::new("/nowhere")),
        &["--config = /nowhere", "No such file"],
    );
    refused(&mut serve(&config_in(&dir, "flavour = 3")), &["flavour"]);
    refused(
        program().args(["serve", "--node", "1"]),
        &["members", "--member", "sisyphus dev"],
    );
    refused(program().args(["serve", "--flavour"]), &["--flavour"]);
}

#[test]
fn a_failed_start_exits_with_1() {
    let dir = TempDir::new();
    let config = config_in(&dir, "");
    let mut node = RunningServer::start(&mut serve(&config));
    let line = node.line();
    let (code, error) = run(&mut serve(&config));
    assert!(
        code == Some(1) && error.contains("another process uses this directory"),
        "{error}"
    );
    let client = address(&line, "clients ");
    let (code, error) = run(serve(&config).args(["--listen-client", client]));
    assert!(
        code == Some(1) && error.contains(client) && error.contains("--listen-client"),
        "{error}"
    );
}

#[test]
fn dev_starts_three_nodes_quickly() {
    let dir = TempDir::new();
    // Avoids the ports of a developer's running cluster, and the ephemeral ports from 32768 on.
    let ports = [2_379, 2_380, 22_379, 22_380, 32_379, 32_380];
    let offset = free_offset(2..=380, &ports).to_string();
    let began = Instant::now();
    let mut cluster = RunningServer::start(
        program()
            .args(["dev", "--port-offset", &offset, "--data-dir"])
            .arg(dir.path()),
    );
    let lines: Vec<String> = (0..3).map(|_| cluster.line()).collect();
    assert!(began.elapsed() < STARTUP_TIME_MAX, "{:?}", began.elapsed());
    let http: Vec<&str> = lines.iter().map(|line| address(line, "clients ")).collect();
    assert!(get(http[0], "/put?key=a&val=b").ends_with("OK\n"));
    assert!(get(http[2], "/get?key=a").ends_with("\r\n\r\nb"));
    let offset = ["--port-offset", &offset];
    let (code, error) = run(program()
        .arg("dev")
        .args(offset)
        .arg("--data-dir")
        .arg(dir.path()));
    assert!(
        code == Some(1) && error.contains("--port-offset"),
        "{error}"
    );
    cluster.signal("-TERM");
    assert_eq!(cluster.exit_code(SHUTDOWN_TIME_MAX), Some(0));
    let alone = ["dev", "--nodes", "1", "--data-dir"];
    let (code, error) = run(program().args(alone).arg(dir.path()).args(offset));
    assert!(code == Some(2) && error.contains("--nodes 3"), "{error}");
}
