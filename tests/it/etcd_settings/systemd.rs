//! The messages to systemd.

use std::os::unix::net::UnixDatagram;

use tempfile::{Builder, NamedTempFile};

use super::{Place, Site, http};
use crate::support::{PATIENCE, signal};

/// Returns the socket of a supervisor. Its path is short, because that of a socket has about a hundred bytes.
fn supervisor() -> (NamedTempFile<UnixDatagram>, String) {
    let socket = Builder::new()
        .make(|path| UnixDatagram::bind(path))
        .unwrap();
    socket.as_file().set_read_timeout(Some(PATIENCE)).unwrap();
    let path = socket.path().display().to_string();
    (socket, path)
}

fn receive(socket: &NamedTempFile<UnixDatagram>) -> String {
    let mut message = [0; 256];
    let length = socket.as_file().recv(&mut message).unwrap();
    String::from_utf8_lossy(&message[..length])
        .trim()
        .to_owned()
}

#[test]
fn a_node_reports_that_it_is_ready_and_that_it_stops() {
    let (site, a) = (Site::new("notify"), Place::new("a"));
    let (socket, path) = supervisor();
    let process = site.start(&format!("NOTIFY_SOCKET={path} etcd {}", a.flags("http")));
    assert_eq!(receive(&socket), "READY=1");
    assert_eq!(http(&a.client, "GET /readyz", "a").0, 200);
    signal(process.child.id(), "-TERM");
    assert_eq!(receive(&socket), "STOPPING=1");
    assert_eq!(process.end().0, Some(0));
}

#[cfg(target_os = "linux")]
#[test]
fn the_socket_may_be_an_abstract_one() {
    use std::os::{linux::net::SocketAddrExt, unix::net::SocketAddr};

    let site = Site::new("notify-abstract");
    let a = Place::new("a");
    let name = format!("sisyphus-{}", a.client);
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let process = site.start(&format!("NOTIFY_SOCKET=@{name} etcd {}", a.flags("http")));
    // The portable variant of the environment has no such sockets.
    if sisyphus_env::platform::abstract_socket(name.as_bytes()).is_err() {
        process.logged("cannot notify systemd");
        return;
    }
    let mut message = [0; 256];
    let length = socket.recv(&mut message).unwrap();
    assert_eq!(&message[..length], b"READY=1\n");
}

#[test]
fn the_first_node_of_a_cluster_starts_without_a_leader() {
    let (site, a, b) = (Site::new("notify-alone"), Place::new("a"), Place::new("b"));
    let (socket, path) = supervisor();
    let members = format!(
        "--member 1={},{} --member 2={},{}",
        a.peer, a.client, b.peer, b.client
    );
    let process = site.start(&format!(
        "NOTIFY_SOCKET={path} sisyphus serve --node 1 {members}"
    ));
    assert_eq!(receive(&socket), "READY=1");
    process.logged("without a leader");
}
