//! The server with etcd's flags, variables and configuration file, and under systemd.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests start processes and write files"
)]

mod addresses;
mod answers;
mod compared;
mod data_directory;
mod effects;
mod limits;
mod members;
mod shown;
mod sources;
mod systemd;

use std::{
    fs::{self, File},
    io::{Read, Write},
    net::TcpStream,
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::support::{Cluster, PATIENCE, free_addresses, needs, signal};

/// The flags for the certificates that [`Site::with_certificates`] creates.
const CLIENT_TLS: &str =
    "--cert-file=pki/server.pem --key-file=pki/server-key.pem --trusted-ca-file=pki/ca.pem";
const PEER_TLS: &str = "--peer-cert-file=pki/server.pem --peer-key-file=pki/server-key.pem --peer-trusted-ca-file=pki/ca.pem";

/// The directory of a test, in which its processes run, and the program that they run.
struct Site(PathBuf, PathBuf);

/// The name and the addresses of a member.
#[derive(Clone)]
struct Place {
    name: &'static str,
    peer: String,
    client: String,
}

/// A process of the server, killed when dropped.
struct Process {
    child: Child,
    log: PathBuf,
}

impl Site {
    fn new(name: &str) -> Site {
        Site(
            Cluster::reserve(&format!("etcd-settings-{name}"), 0)
                .dir()
                .to_owned(),
            env!("CARGO_BIN_EXE_sisyphus").into(),
        )
    }

    /// Returns the same directory with the installed etcd as its program. `None` if the test is skipped for lack of that.
    fn with_real_etcd(&self) -> Option<Site> {
        let name = needs::tool(&needs::ETCD)?;
        let path = std::env::var_os("PATH").unwrap();
        let mut programs = std::env::split_paths(&path).map(|dir| dir.join(name));
        Some(Site(
            self.0.clone(),
            programs.find(|it| it.exists()).unwrap(),
        ))
    }

    fn with_certificates(name: &str) -> Site {
        let site = Site::new(name);
        let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
        sicli
            .args(["cert", "pki", "--hosts", "127.0.0.1"])
            .current_dir(&site.0);
        assert!(sicli.output().unwrap().status.success());
        site
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.join(file), text).unwrap();
    }

    /// Starts a line as a shell would: variables, `etcd` or `sisyphus`, and arguments.
    fn start(&self, line: &str) -> Process {
        let mut words = line.split_whitespace().peekable();
        let mut command = Command::new(&self.1);
        command.env_clear();
        while let Some(variable) = words.next_if(|word| word.contains('=')) {
            let (name, value) = variable.split_once('=').unwrap();
            command.env(name, value);
        }
        command
            .arg0(format!("/bin/{}", words.next().unwrap()))
            .args(words);
        let mut logs = (0..).map(|number| self.0.join(format!("{number}.log")));
        let log = logs.find(|log| !log.exists()).unwrap();
        let output = File::create(&log).unwrap();
        command.current_dir(&self.0).stdin(Stdio::null());
        command.stdout(output.try_clone().unwrap()).stderr(output);
        Process {
            child: command.spawn().unwrap(),
            log,
        }
    }

    /// Asserts that a line ends with the exit code of an invalid configuration, and with a message that has `expected`.
    #[track_caller]
    fn assert_refused(&self, line: &str, expected: &str) -> String {
        let (code, log) = self.start(line).end();
        assert!(
            code == Some(2) && log.contains(expected),
            "{line}: {code:?} {log}"
        );
        log
    }

    /// Runs etcdctl with the certificates, if the site has any. Returns its output, or its error.
    fn etcdctl(&self, url: &str, arguments: &str) -> Result<String, String> {
        let mut command = Command::new("etcdctl");
        command.env("ETCDCTL_API", "3").args(["--endpoints", url]);
        if url.starts_with("https") && self.0.join("pki").exists() {
            command.args([
                "--cacert=pki/ca.pem",
                "--cert=pki/server.pem",
                "--key=pki/server-key.pem",
            ]);
        }
        self.run(command, arguments)
    }

    /// Runs a program in the directory. Returns its output, or its error.
    fn run(&self, mut command: Command, arguments: &str) -> Result<String, String> {
        command
            .current_dir(&self.0)
            .args(arguments.split_whitespace());
        let output = command.output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        match output.status.success() {
            true => Ok(text(output.stdout)),
            false => Err(text(output.stderr)),
        }
    }

    /// Repeats a command of etcdctl until it succeeds.
    fn insist(&self, url: &str, arguments: &str) -> String {
        wait_for(arguments, || self.etcdctl(url, arguments))
    }
}

impl Place {
    fn new(name: &'static str) -> Place {
        let [peer, client] = free_addresses(2).try_into().unwrap();
        Place { name, peer, client }
    }

    /// Returns the flags for its name and addresses.
    fn flags(&self, scheme: &str) -> String {
        let Place { name, peer, client } = self;
        format!(
            "--name={name} --listen-peer-urls={scheme}://{peer} --initial-advertise-peer-urls={scheme}://{peer} \
             --listen-client-urls={scheme}://{client} --advertise-client-urls={scheme}://{client}"
        )
    }

    /// Returns the configuration with which the member runs, once it is ready.
    fn config(&self) -> Value {
        wait_for_page(&self.client, "/readyz");
        serde_json::from_str(&wait_for_page(&self.client, "/v1/config")).unwrap()
    }
}

impl Process {
    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Waits for a line of the log that has `expected`, and returns it.
    fn logged(&self, expected: &str) -> String {
        wait_for(expected, || {
            let log = self.log();
            let line = log.lines().find(|line| line.contains(expected));
            line.map(str::to_owned).ok_or(log)
        })
    }

    /// Asks it to stop, and waits for that.
    fn stop(self) {
        signal(self.child.id(), "-TERM");
        self.end();
    }

    /// Waits for its end. Returns the exit code and the output.
    fn end(mut self) -> (Option<i32>, String) {
        let status = wait_for("the end", || {
            self.child.try_wait().unwrap().ok_or_else(|| self.log())
        });
        (status.code(), self.log())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.log.display(), self.log());
        }
    }
}

/// Repeats an attempt until it succeeds.
fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(error) => assert!(began.elapsed() < PATIENCE, "{what}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Repeats an attempt until its output contains `expected`, and returns that.
fn wait_for_text(
    what: &str,
    expected: &str,
    attempt: impl Fn() -> Result<String, String>,
) -> String {
    wait_for(what, || match attempt()? {
        output if output.contains(expected) => Ok(output),
        output => Err(output),
    })
}

/// Sends a request without TLS. Returns the status and the body; status 0 if there is no response.
fn http(address: &str, request: &str, host: &str) -> (u16, String) {
    let mut response = Vec::new();
    if let Ok(mut stream) = TcpStream::connect(address) {
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let request = format!("{request} HTTP/1.0\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n");
        let _ = stream.write_all(request.as_bytes());
        let _ = stream.read_to_end(&mut response);
    }
    let response = String::from_utf8_lossy(&response);
    let status = response
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok());
    let body = response
        .split_once("\r\n\r\n")
        .map(|(_, body)| body.to_owned());
    (status.unwrap_or(0), body.unwrap_or_default())
}

fn wait_for_page(address: &str, path: &str) -> String {
    wait_for(path, || {
        match http(address, &format!("GET {path}"), address) {
            (200, body) => Ok(body),
            (status, body) => Err(format!("{status} {body}")),
        }
    })
}
