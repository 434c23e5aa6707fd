//! The reasons behind errors that are hard to read: an endpoint that is another kind of server, another port, or a node of
//! another release.
//!
//! After a command has failed, `sicli` asks each endpoint for its version. One that does not understand the question gets
//! the beginning of a TLS handshake and a question in plain text, and what it answers tells what it is.

use std::{io::ErrorKind, time::Duration};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{CommandError, NO, endpoints::ask_all};
use crate::{
    client::Connections,
    env::task::timeout,
    tls::{self, TlsContext, connect_stream, examine_server},
    types::Endpoint,
};

/// Time in which an endpoint must say what it is.
const WITHIN: Duration = Duration::from_secs(1);

/// A request that every HTTP server answers, and to which most other servers object.
const QUESTION: &[u8] = b"GET /version HTTP/1.0\r\n\r\n";

/// The bytes of an answer that are read.
const ANSWER_BYTES: u64 = 1_024;

/// The letters of an unknown answer that are shown.
const SHOWN_LETTERS: usize = 40;

/// The version of this program.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Adds the reason to the error of a command, if an endpoint is the cause.
pub(super) async fn explain(error: CommandError, connections: &Connections) -> CommandError {
    if error.code <= NO {
        return error;
    }
    let found = ask_all(connections, async |connections, at| {
        match connections.status(at, WITHIN).await {
            Ok(status) => (false, other_release(&status.server_version)),
            Err(_) => (true, identify(&connections, at).await),
        }
    });
    let found = found.await;
    let are_strangers = found
        .iter()
        .all(|(is_stranger, text)| *is_stranger && text.is_some());
    let found = found.into_iter().enumerate();
    let mut reasons: Vec<String> = found
        .filter_map(|(at, (_, text))| Some(format!("{}: {}", connections.address(at), text?)))
        .collect();
    if are_strangers {
        return CommandError::unknown(reasons.join("; "));
    }
    reasons.insert(0, error.message);
    CommandError {
        code: error.code,
        message: reasons.join("; "),
    }
}

/// Returns what an endpoint is that does not respond as a node does; `None` if that is unknown, or it does not respond at
/// all.
pub(super) async fn identify(connections: &Connections, at: usize) -> Option<String> {
    let address = connections.address(at);
    let endpoint = address.parse().ok()?;
    let chain = timeout(WITHIN, examine_server(&endpoint)).await;
    let is_encrypted = chain.is_ok_and(|chain| !chain.is_empty());
    match (connections.tls(), is_encrypted) {
        (Some(tls), true) => timeout(WITHIN, refusal(&endpoint, tls)).await.ok()?,
        (None, true) => {
            Some("this port requires TLS: name the file of its CA with --cacert".to_owned())
        }
        (tls, false) => {
            let answer = timeout(WITHIN, ask(&endpoint)).await.ok()??;
            if tls.is_none() {
                return describe(&answer);
            }
            let is_plain = answer.starts_with(b"HTTP/") && !address.starts_with("http://");
            is_plain.then(|| "this port has no TLS: leave out --cacert".to_owned())
        }
    }
}

/// Returns the reason why a server refuses this client's certificate. With TLS 1.3 it says so only after the handshake, where
/// the client of gRPC loses it. The errors of the handshake itself explain themselves.
async fn refusal(endpoint: &Endpoint, tls: &TlsContext) -> Option<String> {
    let mut stream = connect_stream(endpoint, tls).await.ok()?;
    let error = stream.read_u8().await.err();
    let alert = error.filter(|it| it.kind() == ErrorKind::InvalidData)?;
    let reason = tls::explain(&alert);
    Some(format!(
        "{reason}: name a certificate of the server's CA with --cert and --key"
    ))
}

/// Returns the answer to the question; `None` if the endpoint cannot be reached.
async fn ask(endpoint: &Endpoint) -> Option<Vec<u8>> {
    let mut stream = tls::connect_socket(endpoint).await.ok()?;
    let mut answer = Vec::new();
    // A server that resets the connection has given no answer.
    if stream.write_all(QUESTION).await.is_ok() {
        let _ = stream.take(ANSWER_BYTES).read_to_end(&mut answer).await;
    }
    Some(answer)
}

fn describe(answer: &[u8]) -> Option<String> {
    let text = answer.escape_ascii().to_string();
    let lower = text.to_lowercase();
    let is = |prefix| text.starts_with(prefix);
    if answer.is_empty() {
        let remedy = "closes the connection without a response: use the address of a node";
        return Some(remedy.to_owned());
    }
    // A node itself, which was too slow for the other question.
    if lower.contains("etcdserver") {
        return None;
    }
    Some(if is("HTTP/") && lower.contains("grpc-status") {
        "this is a port for other nodes: use the one for clients, which is 2379 by default"
            .to_owned()
    } else if is("HTTP/") {
        "this is an HTTP server or proxy that does not pass gRPC: use the address of a node"
            .to_owned()
    } else if is("-ERR") || is("-NOAUTH") || is("-DENIED") {
        "this is a Redis server: use the address of a node".to_owned()
    } else {
        let shown: String = text.chars().take(SHOWN_LETTERS).collect();
        format!("this is not SisyphusDB, since it answers {shown:?}: use the address of a node")
    })
}

/// Returns the difference between the releases of a node and this program, if they need not work together. etcd states no
/// release.
fn other_release(node: &str) -> Option<String> {
    let numbers = |version: &str| {
        let mut parts = version.split('.').map(|part| part.parse::<u64>().ok());
        Some((parts.next()??, parts.next()??))
    };
    let ((major, minor), (own_major, own_minor)) = (numbers(node)?, numbers(VERSION)?);
    let is_compatible = major == own_major && minor.abs_diff(own_minor) <= 1;
    (!is_compatible).then(|| {
        format!("this node runs release {node}, and sicli is {VERSION}: use the sicli of the nodes' release")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_recognised_by_its_answer() {
        for (answer, expected) in [
            ("", "closes the connection"),
            ("HTTP/1.0 200 OK\r\ngrpc-status: 12\r\n\r\n", "2379"),
            ("HTTP/1.1 400 Bad Request\r\nServer: nginx\r\n\r\n", "proxy"),
            (
                "-ERR wrong number of arguments for 'get' command\r\n",
                "Redis",
            ),
            ("SSH-2.0-OpenSSH_9.2\r\n", "SSH-2.0-OpenSSH_9.2"),
        ] {
            let text = describe(answer.as_bytes()).unwrap();
            assert!(text.contains(expected), "{answer:?}: {text}");
        }
        assert_eq!(
            describe(b"HTTP/1.0 200 OK\r\n\r\n{\"etcdserver\":\"3.6.0\"}"),
            None
        );
    }

    #[test]
    fn neighbouring_releases_are_compatible() {
        assert_eq!(other_release(VERSION), None);
        assert_eq!(other_release(""), None);
        assert!(other_release("99.0.0").unwrap().contains("99.0.0"));
    }
}
