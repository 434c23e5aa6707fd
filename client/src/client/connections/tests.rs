use std::net::TcpListener;

use tokio::runtime::Builder;

use super::*;

#[test]
fn a_connection_attempt_that_ended_with_its_runtime_is_repeated() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let connections = Connections::new(&[address]).unwrap();
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let attempt = runtime().block_on(async { connections.connected_or_connecting(0) });
    assert!(
        attempt.is_err(),
        "the runtime ends before the connection is established"
    );
    let connected = runtime().block_on(connections.connect(0, CONNECT_TIMEOUT));
    let (number, _) = connected.expect("the listener accepts connections");
    assert_eq!(number, 1);
}

#[test]
fn every_form_of_a_socket_is_an_endpoint() {
    for url in ["unix://a", "unix:///run/a", "unixs://a", "unixs:///run/a"] {
        assert!(super::is_url(&url.parse().unwrap()), "{url}");
    }
}
