//! A real etcd process.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts a process and writes files"
)]

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command},
};

use crate::{
    etcd::store::Store,
    support::{empty_dir, free_addresses, needs, remove_after_test},
};

/// A running etcd, killed when dropped.
pub struct Etcd {
    command: Command,
    process: Child,
    data_dir: PathBuf,
    pub address: String,
}

impl Etcd {
    /// Starts etcd. `None` if the test is skipped for lack of it.
    pub fn start(name: &str) -> Option<Etcd> {
        Etcd::start_on(name, |_| {})
    }

    /// Does the same, after `prepare` was called for its data directory.
    pub fn start_on(name: &str, prepare: impl FnOnce(&Path)) -> Option<Etcd> {
        let program = needs::tool(&needs::ETCD)?;
        let dir = empty_dir(name);
        let data_dir = dir.join("data");
        prepare(&data_dir);
        let [address, peer] = free_addresses(2).try_into().unwrap();
        let log = File::create(dir.join("log")).unwrap();
        let [client_url, peer_url] = [&address, &peer].map(|address| format!("http://{address}"));
        let mut command = Command::new(program);
        command
            .arg("--data-dir")
            .arg(&data_dir)
            .args(["--listen-client-urls", &client_url])
            .args(["--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url])
            .args(["--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &format!("default={peer_url}")])
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        Some(Etcd {
            process: command.spawn().expect("etcd can be started"),
            command,
            data_dir,
            address,
        })
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Kills it, and starts it again after `prepare` was called for its data directory.
    pub fn restart(&mut self, prepare: impl FnOnce(&Path)) {
        self.kill();
        prepare(&self.data_dir);
        self.process = self.command.spawn().expect("etcd can be started");
    }

    /// Connects as soon as it listens.
    pub async fn connect(&self) -> Store {
        let mut store = Store::connect(&self.address).await;
        store.has_early_progress = Etcd::is_outdated();
        store
    }

    /// Returns true if the installed release has bugs that etcd has fixed since, as Debian's 3.4.23 does.
    pub fn is_outdated() -> bool {
        matches!(Etcd::version(), [3, 4, ..31] | [3, 5, ..13])
    }

    /// Returns the numbers of the installed release.
    pub fn version() -> [u32; 3] {
        let output = Command::new("etcd").arg("--version").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let numbers = text.split([' ', '.', '\n']).flat_map(str::parse);
        Vec::from_iter(numbers.take(3)).try_into().unwrap()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.kill();
        remove_after_test(self.data_dir.clone());
    }
}
