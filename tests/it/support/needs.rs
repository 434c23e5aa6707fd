//! Tools and facilities that some tests need, and that a machine may lack.
//!
//! A test asks here, and returns early if the answer is no. It never passes silently: with the variable `CI` set it fails,
//! and otherwise it prints `SKIPPED`. Both messages name what is missing, and the remedy.
//!
//! The file uses the standard library alone, so that other test programs can include it.

#![allow(dead_code, reason = "not every test program needs everything")]

use std::{
    io::Write,
    process::{Command, Stdio},
};

/// A program that is not part of every system.
pub struct Tool {
    /// Its names or paths, in the order of preference. Messages use the first.
    names: &'static [&'static str],
    /// An argument with which a working installation exits successfully at once.
    probe: &'static str,
    /// The package of Debian that contains it. `.ci/common.sh` must install it.
    package: &'static str,
}

/// The server of etcd.
pub const ETCD: Tool = Tool {
    names: &["etcd"],
    probe: "--version",
    package: "etcd-server",
};

/// The client of etcd.
pub const ETCDCTL: Tool = Tool {
    names: &["etcdctl"],
    probe: "--help",
    package: "etcd-client",
};

/// The server of Redis or Valkey, from version 7.
pub const REDIS: Tool = Tool {
    names: &["redis-server", "valkey-server"],
    probe: "--version",
    package: "redis-server",
};

/// The client of Redis.
pub const REDIS_CLI: Tool = Tool {
    names: &["redis-cli"],
    probe: "--version",
    package: "redis-tools",
};

/// The C compiler.
pub const CC: Tool = Tool {
    names: &["cc"],
    probe: "--version",
    package: "gcc",
};

/// The HTTP client.
pub const CURL: Tool = Tool {
    names: &["curl"],
    probe: "--version",
    package: "curl",
};

/// A browser with Chromium's options and debugging protocol.
pub const CHROMIUM: Tool = Tool {
    names: &[
        "chromium",
        "chromium-browser",
        "google-chrome",
        "chrome",
        "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
    ],
    probe: "--version",
    package: "chromium",
};

/// The tool of Prometheus that evaluates alert rules.
pub const PROMTOOL: Tool = Tool {
    names: &["promtool"],
    probe: "--version",
    package: "prometheus",
};

/// The program of util-linux that runs a command on a terminal of its own.
pub const SCRIPT: Tool = Tool {
    names: &["script"],
    probe: "--version",
    package: "bsdutils",
};

/// Returns the name under which a tool starts. `None` if it is missing; panics instead if `CI` is set.
#[must_use]
pub fn tool(tool: &Tool) -> Option<&'static str> {
    let works = |name: &&str| {
        let mut command = Command::new(name);
        command.arg(tool.probe).stdin(Stdio::null());
        command.output().is_ok_and(|output| output.status.success())
    };
    let found = tool.names.iter().copied().find(works);
    if found.is_none() {
        let lack = format!("{} is not installed", tool.names[0]);
        let remedy = format!("install it (Debian: apt-get install {})", tool.package);
        missing(&lack, &remedy);
    }
    found
}

/// Reports that the calling test cannot run on this machine as it is set up. Panics if `CI` is set.
pub fn missing(lack: &str, remedy: &str) {
    assert!(
        !is_ci(),
        "{lack}, and no test is skipped while CI is set: {remedy}"
    );
    announce(&format!("{lack}: {remedy}"));
}

/// Returns true on Linux. Elsewhere it reports a skip, even if `CI` is set, because there is no remedy.
#[must_use]
pub fn linux(facility: &str) -> bool {
    let is_linux = cfg!(target_os = "linux");
    if !is_linux {
        announce(&format!("only Linux has {facility}"));
    }
    is_linux
}

/// Returns true if the variable `CI` is set and not empty.
pub fn is_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| !value.is_empty())
}

fn announce(reason: &str) {
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: {reason}\n", thread.name().unwrap_or("a test"));
    // Not `eprintln!`, whose output the harness hides if the test passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}
