//! Connections to all ports at once, when the process may open few files.

use std::{fs, io::Write, net::TcpStream};

use crate::{
    robustness::{run, write_through_all},
    support::{Cluster, Launch, free_addresses, needs},
};

/// The limit of open files of the node.
const FILES: usize = 200;

/// The number of connections to each port.
const CONNECTIONS: usize = 150;

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_handshakes_on_all_ports_leave_the_files_that_a_node_needs() {
    if !needs::linux("/proc") {
        return;
    }
    let mut cluster = Cluster::reserve("few-files", 1);
    let dir = cluster.dir().join("certs");
    run(cluster.sicli().arg("cert").arg(&dir));
    let metrics = free_addresses(1).remove(0);
    cluster.launch = Launch {
        prepare: format!("ulimit -n {FILES}"),
        arguments: vec![
            format!("--cert-file={}/server.pem", dir.display()),
            format!("--key-file={}/server-key.pem", dir.display()),
            format!("--listen-metrics={metrics}"),
            "--allow-plain".to_owned(),
            // A new segment of the log is a new file.
            "--limit=segment_bytes=16384".to_owned(),
        ],
        ..Launch::default()
    };
    cluster.restart(0);
    cluster.leader().await;
    let files = format!("/proc/{}/fd", cluster.process(0));
    let open_files = || fs::read_dir(&files).unwrap().count();
    let (before, mut most, mut sockets) = (open_files(), 0, Vec::new());
    for _ in 0..CONNECTIONS {
        // The first byte of TLS, and that of HTTP.
        for (port, first) in [
            (cluster.address(0), 22),
            (cluster.peer(0), b'P'),
            (&metrics, b'G'),
        ] {
            let mut socket = TcpStream::connect(port).unwrap();
            // The server may have closed it already, to make room for others.
            let _ = socket.write_all(&[first]);
            sockets.push(socket);
        }
        most = most.max(open_files());
    }
    write_through_all(&cluster, 40).await;
    most = most.max(open_files());
    assert!(most < before + FILES / 3, "from {before} to {most} files");
    cluster.assert_all_run();
}
