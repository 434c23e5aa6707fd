//! Addresses that leave out a part. These functions only complete them; invalid ones stay invalid.

use std::net::Ipv6Addr;

/// The usual port for clients.
pub const CLIENT_PORT: u16 = 2_379;

/// Adds a port to the address of a server if it has none: that of the scheme for a URL, else `default`.
pub fn with_port(address: &str, default: u16) -> String {
    let address = address.trim();
    let (scheme, port) = match address {
        _ if address.starts_with("http://") => ("http://", 80),
        _ if address.starts_with("https://") => ("https://", 443),
        _ => ("", default),
    };
    let host = address[scheme.len()..].trim_end_matches('/');
    // A number alone is more likely a port than a host.
    let is_host = !host.bytes().all(|byte| byte.is_ascii_digit());
    let is_ipv6 = |host: &str| host.parse::<Ipv6Addr>().is_ok();
    // In `::1:2379` the last number may be meant as a port.
    let may_have_port = host.rsplit_once(':').is_some_and(|(rest, _)| is_ipv6(rest));
    match host {
        _ if is_ipv6(host) && !may_have_port => format!("{scheme}[{host}]:{port}"),
        _ if is_host && (host.ends_with(']') || !host.contains(':')) => {
            format!("{scheme}{host}:{port}")
        }
        _ => address.to_owned(),
    }
}

/// Makes a listen address without a host, such as `:2379`, one of all interfaces.
pub fn with_host(address: &str) -> String {
    match address.trim().rsplit_once(':') {
        Some(("", port)) => format!("[::]:{port}"),
        _ => address.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_port_is_the_default_or_that_of_the_scheme() {
        for (typed, complete) in [
            (" localhost", "localhost:2379"),
            ("::1", "[::1]:2379"),
            ("[::1]", "[::1]:2379"),
            ("https://db/", "https://db:443"),
            ("http://10.0.0.1", "http://10.0.0.1:80"),
        ] {
            assert_eq!(with_port(typed, 2_379), complete);
        }
        for kept in [
            "",
            "2379",
            "db:1",
            "https://db:1/",
            "[::1]:1",
            "::1:2379",
            "db:",
            "ftp://db",
        ] {
            assert_eq!(with_port(kept, 2_379), kept);
        }
    }

    #[test]
    fn a_missing_host_stands_for_all_interfaces() {
        assert_eq!(
            [":1", "a:1", "[::1]:1"].map(with_host),
            ["[::]:1", "a:1", "[::1]:1"]
        );
    }
}
