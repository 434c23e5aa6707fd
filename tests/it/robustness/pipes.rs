//! Outputs that are full or closed from the start. They delay neither the start nor the end of a node.

use std::{
    io::{ErrorKind, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, Command, Stdio},
};

use parking_lot::Mutex;

use crate::{
    robustness::wait_until,
    support::{Cluster, signal},
};

/// A server, killed when dropped.
struct BlockedServer {
    process: Mutex<Child>,
    /// The other end of its full outputs.
    _unread: UnixStream,
}

impl BlockedServer {
    /// Starts a server whose standard error is full, and whose standard output is full or closed.
    fn start(arguments: &[String], is_stdout_closed: bool) -> BlockedServer {
        let (mut full, unread) = UnixStream::pair().unwrap();
        full.set_nonblocking(true).unwrap();
        let error = std::iter::repeat_with(|| full.write(b"x")).find_map(Result::err);
        assert_eq!(error.unwrap().kind(), ErrorKind::WouldBlock);
        full.set_nonblocking(false).unwrap();
        let stdout = match is_stdout_closed {
            true => UnixStream::pair().unwrap().0,
            false => full.try_clone().unwrap(),
        };
        let process = Command::new(env!("CARGO_BIN_EXE_sisyphus"))
            .arg("serve")
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(OwnedFd::from(stdout))
            .stderr(OwnedFd::from(full))
            .spawn();
        BlockedServer {
            process: Mutex::new(process.unwrap()),
            _unread: unread,
        }
    }

    async fn exit_code(&self) -> Option<i32> {
        let ended = || self.process.lock().try_wait().unwrap();
        wait_until("the server ends", || ended().is_some()).await;
        ended().unwrap().code()
    }
}

impl Drop for BlockedServer {
    fn drop(&mut self) {
        let _ = self.process.get_mut().kill();
        let _ = self.process.get_mut().wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_and_stops_with_full_outputs() {
    let cluster = Cluster::reserve("full-pipes", 1);
    let server = BlockedServer::start(&cluster.arguments(0), false);
    let written = cluster.client(0).put("k".into(), "v".into()).await;
    written.unwrap();
    signal(server.process.lock().id(), "-TERM");
    assert_eq!(server.exit_code().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_cleanly_with_a_full_queue_of_log_lines_and_a_closed_standard_output() {
    let cluster = Cluster::reserve("closed-pipe", 1);
    let arguments = [cluster.arguments(0), vec!["--log=trace".to_owned()]].concat();
    let server = BlockedServer::start(&arguments, true);
    let mut client = cluster.client(0);
    // Each request logs dozens of lines about its frames.
    for _ in 0..500 {
        client.get("k".into(), true).await.unwrap();
    }
    signal(server.process.lock().id(), "-TERM");
    assert_eq!(server.exit_code().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_ends_a_node_with_full_outputs() {
    let cluster = Cluster::start("error-into-full-pipes", 1);
    cluster.leader().await;
    let port_in_use = BlockedServer::start(&cluster.arguments(0), false);
    let wrong_flag = BlockedServer::start(&["--wrong".to_owned()], false);
    assert_eq!(port_in_use.exit_code().await, Some(1));
    assert_eq!(wrong_flag.exit_code().await, Some(2));
}
