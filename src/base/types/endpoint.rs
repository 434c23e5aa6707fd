//! The address of a server.

use std::{fmt, str::FromStr};

use serde::{Serialize, Serializer};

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

    /// Returns true if the host is a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host == "[::1]" || self.host.starts_with("127.")
    }
}

/// Parses `host:port`, optionally with a scheme and a trailing slash.
impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, rest) = match text.split_once("://") {
            None => (Scheme::Http, text),
            Some(("http", rest)) => (Scheme::Http, rest),
            Some(("https", rest)) => (Scheme::Https, rest),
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
        write!(f, "{}://{}:{}", self.scheme, self.host, self.port)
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
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), url);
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
            "a:1/b",
            "u@a:1",
        ] {
            assert_eq!(text.parse::<Endpoint>(), Err(InvalidEndpoint), "{text}");
        }
    }
}
