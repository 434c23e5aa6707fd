//! The section `[resp]`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use sisyphus_resp::{RedisDatabase, RespSettings};

use crate::{config::ConfigError, types::Endpoint};

/// The shortest and the longest time of a command, in milliseconds.
const TIMEOUT_MS_MIN: u32 = 100;
const TIMEOUT_MS_MAX: u32 = 600_000;

/// The settings of the Redis protocol.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RespOptions {
    /// The address for Redis clients; `None` if they are not served.
    pub listen: Option<String>,
    /// True if FLUSHDB and FLUSHALL may delete all keys.
    pub allow_flush: bool,
    /// The prefix of the keys of database 0; `None` if it has all keys.
    pub prefix: Option<String>,
    /// The time that a command has; `None` for the default.
    pub timeout_ms: Option<u32>,
    /// True if any free port will do when that of `listen` is taken.
    #[serde(skip)]
    pub has_fallback: bool,
}

impl RespOptions {
    /// Validates the section.
    pub fn check(&self) -> Result<(), ConfigError> {
        match &self.listen {
            Some(text) if text.contains("://") || !is_address(text) => Err(ConfigError::new(
                "resp.listen",
                format!("{text:?}"),
                "is not an address",
                "use --listen-resp HOST:PORT, for example 127.0.0.1:6379",
            )),
            None if self.allow_flush => Err(ConfigError::new(
                "resp.allow_flush",
                true,
                "has no effect without Redis clients",
                "set --listen-resp, or remove --resp-allow-flush",
            )),
            _ => self.settings().map(drop),
        }
    }

    /// Returns the settings of the front end.
    pub fn settings(&self) -> Result<RespSettings, ConfigError> {
        let confine = |prefix: &String| {
            RedisDatabase::confined_to(prefix).map_err(|problem| {
                let remedy = "use another one, for example --resp-prefix /redis/";
                ConfigError::new("resp.prefix", format!("{prefix:?}"), &problem, remedy)
            })
        };
        let allowed = TIMEOUT_MS_MIN..=TIMEOUT_MS_MAX;
        if let Some(ms) = self.timeout_ms.filter(|ms| !allowed.contains(ms)) {
            let remedy =
                format!("use {TIMEOUT_MS_MIN} to {TIMEOUT_MS_MAX}, or a duration such as 2s");
            return Err(ConfigError::new(
                "resp.timeout_ms",
                ms,
                "is out of range",
                &remedy,
            ));
        }
        Ok(RespSettings {
            allows_flush: self.allow_flush,
            database: self
                .prefix
                .as_ref()
                .map(confine)
                .transpose()?
                .unwrap_or_default(),
            timeout: self.timeout_ms.map(|ms| Duration::from_millis(ms.into())),
        })
    }
}

fn is_address(text: &str) -> bool {
    text.parse::<std::net::SocketAddr>().is_ok() || text.parse::<Endpoint>().is_ok()
}
