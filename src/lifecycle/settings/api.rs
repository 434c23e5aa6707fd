//! The section `[api]`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::ConfigError;

/// The shortest interval of progress notifications, as in etcd.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Behaviour of the protocols for clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ApiOptions {
    /// Further host names under which browsers may reach this node, such as that of an ingress.
    pub console_hosts: Vec<String>,
    /// The interval at which idle watches with `progress_notify` receive their progress, in milliseconds.
    pub watch_progress_interval_ms: Option<u64>,
}

impl ApiOptions {
    /// Validates the section.
    pub fn check(&self) -> Result<(), ConfigError> {
        if let Some(host) = self.console_hosts.iter().find(|host| !is_host(host)) {
            return Err(ConfigError::new(
                "api.console_hosts",
                format!("{host:?}"),
                "is not a host name",
                "name each host without scheme, path or wildcard, for example console.example.com",
            ));
        }
        if self.watch_progress_interval_ms == Some(0) {
            return Err(ConfigError::new(
                "api.watch_progress_interval_ms",
                0,
                "is not an interval",
                "use 100 or more, or leave it out",
            ));
        }
        Ok(())
    }

    /// Returns the interval of progress notifications; `None` for the default.
    pub fn watch_progress_interval(&self) -> Option<Duration> {
        let interval = self.watch_progress_interval_ms.map(Duration::from_millis);
        interval.map(|interval| interval.max(PROGRESS_INTERVAL_MIN))
    }
}

/// Returns true for a DNS name with an optional port, and for an IP address.
fn is_host(host: &str) -> bool {
    if host
        .trim_matches(['[', ']'])
        .parse::<std::net::IpAddr>()
        .is_ok()
    {
        return true;
    }
    let name = match host.split_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let mut labels = name.strip_suffix('.').unwrap_or(name).split('.');
    labels.all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}
