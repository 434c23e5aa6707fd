//! Clients that make a server keep data in memory.

use std::time::Duration;

use sisyphus::env::{
    Clock,
    task::{JoinHandle, spawn, timeout},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    robustness::write_through_all,
    support::{Cluster, PATIENCE},
};

/// Memory that a node may take for all clients: the budget of 256 MiB, as much again for what the kernel and the
/// protocol have received, and what it needs without clients.
const MEMORY_MIB_MAX: u64 = 700;

/// Connections that misbehave.
const CONNECTIONS: usize = 200;

/// Time in which the misbehaving clients send what they can.
const PRESSURE_TIME: Duration = Duration::from_secs(2);

/// Opens connections that send `head` and then zeros in chunks without end, as far as the server accepts them.
fn endless_bodies(address: &str, head: &'static [u8]) -> Vec<JoinHandle<()>> {
    let chunk = [&b"10000\r\n"[..], &[0; 0x10000], b"\r\n"].concat();
    let connect = |_| {
        let (address, chunk) = (address.to_owned(), chunk.clone());
        spawn(async move {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(head).await.unwrap();
            // Ends when the server closes the connection.
            while stream.write_all(&chunk).await.is_ok() {}
        })
    };
    (0..CONNECTIONS).map(connect).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_bodies_take_bounded_memory() {
    let mut cluster = Cluster::start("endless-bodies", 1);
    cluster.leader().await;
    let head = b"PUT /v1/kv/k HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n";
    let clients = endless_bodies(cluster.address(0), head);
    Clock::system().sleep(PRESSURE_TIME).await;
    write_through_all(&cluster, 20).await;
    let memory = cluster.memory_mib(0);
    assert!(memory < MEMORY_MIB_MAX, "{memory} MiB");
    cluster.assert_all_run();
    clients.iter().for_each(JoinHandle::abort);
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_take_bounded_memory() {
    let mut cluster = Cluster::start("unread-responses", 1);
    cluster.leader().await;
    let mut client = cluster.client(0);
    client
        .put("large".into(), vec![7; 8 << 20].into())
        .await
        .unwrap();
    let mut unread = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
        let request = b"GET /v1/kv/large HTTP/1.1\r\nhost: a\r\n\r\n";
        stream.write_all(request).await.unwrap();
        unread.push(stream);
    }
    // Reading the value so often takes CPU time, so the duration of this write depends on the machine's load.
    client.put("small".into(), "v".into()).await.unwrap();
    for stream in &unread {
        let mut first = [0];
        let answered = timeout(PATIENCE, stream.peek(&mut first)).await;
        // The server may have closed the connection.
        let _ = answered.expect("each request is answered");
    }
    write_through_all(&cluster, 20).await;
    cluster.assert_peak_below(0, MEMORY_MIB_MAX);
    // A client that does read gets a complete response or an error, even now.
    let mut first = vec![0; 12];
    unread[0].read_exact(&mut first).await.unwrap();
    assert_eq!(first, b"HTTP/1.1 200");
    cluster.assert_all_run();
}
