//! A minimal HTTP client.

use std::{collections::BTreeMap, net::SocketAddr};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::api::node::TIMEOUT;

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl HttpResponse {
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub fn header(&self, name: &str) -> &str {
        &self.headers[name]
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

/// Sends a request (`METHOD /target`) on a new connection and returns its response.
pub async fn send(to: SocketAddr, line: &str, headers: &[&str], body: &[u8]) -> HttpResponse {
    let exchange = async { finish(begin(to, line, headers, body).await).await };
    timeout(TIMEOUT, exchange)
        .await
        .expect("the server responds in time")
}

/// Sends a request without reading the response.
pub async fn begin(to: SocketAddr, line: &str, headers: &[&str], body: &[u8]) -> TcpStream {
    let mut stream = begin_head(to, line, headers, body.len()).await;
    stream.write_all(body).await.unwrap();
    stream
}

/// Sends the head of a request whose body has so many bytes.
pub async fn begin_head(to: SocketAddr, line: &str, headers: &[&str], bytes: usize) -> TcpStream {
    let mut stream = TcpStream::connect(to).await.unwrap();
    let mut request = format!(
        "{line} HTTP/1.1\r\nhost: test\r\nconnection: close\r\ncontent-length: {bytes}\r\n"
    );
    headers
        .iter()
        .for_each(|header| request += &format!("{header}\r\n"));
    request += "\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

/// Reads the whole response.
pub async fn finish(mut stream: TcpStream) -> HttpResponse {
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    parse(&response)
}

fn parse(response: &[u8]) -> HttpResponse {
    let end = response
        .windows(4)
        .position(|four| four == b"\r\n\r\n")
        .expect("the headers end with an empty line");
    let head = std::str::from_utf8(&response[..end]).unwrap();
    let (first, rest) = head.split_once("\r\n").unwrap_or((head, ""));
    let headers: BTreeMap<String, String> = rest
        .split("\r\n")
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let body = &response[end + 4..];
    let chunked = headers
        .get("transfer-encoding")
        .is_some_and(|coding| coding == "chunked");
    HttpResponse {
        status: first.split(' ').nth(1).unwrap().parse().unwrap(),
        body: if chunked {
            unchunk(body)
        } else {
            body.to_vec()
        },
        headers,
    }
}

fn unchunk(mut body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    loop {
        let line = body
            .windows(2)
            .position(|two| two == b"\r\n")
            .expect("a chunk begins with its length");
        let length =
            usize::from_str_radix(std::str::from_utf8(&body[..line]).unwrap(), 16).unwrap();
        let chunk = &body[line + 2..];
        if length == 0 {
            return out;
        }
        out.extend_from_slice(&chunk[..length]);
        body = &chunk[length + 2..];
    }
}
