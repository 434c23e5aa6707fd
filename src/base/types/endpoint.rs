//! The address of a server.
//!
//! A Unix socket is written as in etcd, `unix://PATH` or `unixs://PATH`. Its authority is a host below the reserved domain `.invalid`
//! that spells the path in hexadecimal digits. So settings, stored members and HTTP treat it like any other address.

use std::{fmt, str::FromStr};

use serde::{Serialize, Serializer};

/// The end of the host that stands for a Unix socket.
const SOCKET_DOMAIN: &str = ".unix.invalid";

/// The port of a Unix socket. 0 would stand for an unknown address.
const SOCKET_PORT: u16 = 1;

/// The length of the longest path of a Unix socket that all systems accept, in bytes.
const SOCKET_PATH_BYTES_MAX: usize = 103;

/// The URL of a server without a path: scheme, host and port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// The scheme; `Http` if the text has none.
    pub scheme: Scheme,
    /// A host name or an IP address. An IPv6 address is in brackets.
    host: String,
    /// The port; 0 lets the system select one, which is useful for listening only.
    pub port: u16,
}

/// The scheme of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// HTTP without encryption.
    Http,
    /// HTTP over TLS.
    Https,
}

/// A text that is not an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected host:port, for example 127.0.0.1:2379")]
pub struct InvalidEndpoint;

impl Endpoint {
    /// The host; an IPv6 address is in brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the same server with another scheme.
    pub fn with_scheme(self, scheme: Scheme) -> Endpoint {
        Endpoint { scheme, ..self }
    }

    /// Returns `host:port`.
    pub fn authority(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Returns true if the host is a loopback address, or stands for a Unix socket.
    pub fn is_loopback(&self) -> bool {
        let host = &self.host;
        host == "localhost"
            || host == "[::1]"
            || host.starts_with("127.")
            || host.ends_with(SOCKET_DOMAIN)
    }

    /// Returns the path of a Unix socket; `None` for an address of TCP.
    #[doc(hidden)]
    pub fn socket_path(&self) -> Option<String> {
        let digits = self.host.strip_suffix(SOCKET_DOMAIN)?;
        let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte).collect();
        String::from_utf8(bytes?).ok()
    }

    /// Returns the host that the server's certificate names. That of a Unix socket is `localhost`.
    #[doc(hidden)]
    pub fn certified_host(&self) -> &str {
        match self.socket_path() {
            Some(_) => "localhost",
            None => self.host(),
        }
    }

    /// Returns the URL with the authority, which every release parses.
    #[doc(hidden)]
    pub fn http_url(&self) -> String {
        format!("{}://{}", self.scheme, self.authority())
    }

    /// Returns the key by which a member's URLs are sorted. The cluster uses the first one, which is a local one only if all are.
    #[doc(hidden)]
    pub fn preference(&self) -> impl Ord + use<> {
        (
            self.is_loopback(),
            self.socket_path().is_some(),
            self.clone(),
        )
    }

    fn of_socket(scheme: Scheme, path: &str) -> Result<Endpoint, InvalidEndpoint> {
        if path.is_empty() || path.len() > SOCKET_PATH_BYTES_MAX || path.contains(char::is_control)
        {
            return Err(InvalidEndpoint);
        }
        let digits = path.bytes().map(|byte| format!("{byte:02x}"));
        Ok(Endpoint {
            scheme,
            host: String::from_iter(digits) + SOCKET_DOMAIN,
            port: SOCKET_PORT,
        })
    }
}

/// Parses `host:port`, optionally with a scheme and a trailing slash, or the URL of a Unix socket.
impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, rest) = match text.split_once("://") {
            None => (Scheme::Http, text),
            Some(("http", rest)) => (Scheme::Http, rest),
            Some(("https", rest)) => (Scheme::Https, rest),
            Some(("unix", path)) => return Endpoint::of_socket(Scheme::Http, path),
            Some(("unixs", path)) => return Endpoint::of_socket(Scheme::Https, path),
            Some(_) => return Err(InvalidEndpoint),
        };
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let (host, port) = authority.rsplit_once(':').ok_or(InvalidEndpoint)?;
        let inner = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        let is_forbidden = |c: char| c.is_whitespace() || "/[]@".contains(c);
        let is_valid = match inner {
            Some(address) => address.contains(':') && !address.contains(is_forbidden),
            None => !host.is_empty() && !host.contains(':') && !host.contains(is_forbidden),
        };
        let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
        if !is_valid || !is_number {
            return Err(InvalidEndpoint);
        }
        Ok(Endpoint {
            scheme,
            host: host.to_owned(),
            port: port.parse().map_err(|_| InvalidEndpoint)?,
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.socket_path(), self.scheme) {
            (Some(path), Scheme::Http) => write!(f, "unix://{path}"),
            (Some(path), Scheme::Https) => write!(f, "unixs://{path}"),
            (None, _) => f.write_str(&self.http_url()),
        }
    }
}

/// Serialized as a URL.
impl Serialize for Endpoint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_parsed_with_and_without_a_scheme() {
        for (text, url) in [
            ("a.b:1", "http://a.b:1"),
            ("http://a:5000/", "http://a:5000"),
            ("https://a:0", "https://a:0"),
            ("[::1]:9001", "http://[::1]:9001"),
            ("unix://localhost:2379", "unix://localhost:2379"),
            ("unixs:///run/é.sock", "unixs:///run/é.sock"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), url);
            assert_eq!(endpoint.http_url().parse().as_ref(), Ok(&endpoint));
            assert_eq!(url.parse(), Ok(endpoint));
        }
        let endpoint: Endpoint = "http://127.0.0.1:5".parse().unwrap();
        assert_eq!(endpoint.authority(), "127.0.0.1:5");
        assert!(endpoint.is_loopback());
    }

    #[test]
    fn anything_else_is_rejected() {
        for text in [
            "",
            "host",
            "host:",
            ":1",
            "host:70000",
            "host:+1",
            "a b:1",
            "a:b:1",
            "[a]:1",
            "ftp://a:1",
            "http://",
            "unix://",
            "a:1/b",
            "u@a:1",
        ] {
            assert_eq!(text.parse::<Endpoint>(), Err(InvalidEndpoint), "{text}");
        }
    }
}
