//! Flags for clients: their authentication, with the names that etcd uses, and the section `[api]`.

use std::time::Duration;

use clap::Args;
use toml::Value;

use super::flags::integer;
use crate::service::options::units_of;

/// The flags for clients.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct AuthFlags {
    /// Kind of the tokens that clients receive for their password: simple, or jwt with its options [default: simple]
    #[arg(
        long,
        env = "SISYPHUS_AUTH_TOKEN",
        hide_env_values = true,
        value_name = "KIND"
    )]
    auth_token: Option<String>,
    /// Seconds after which an unused simple token expires [default: 300]
    #[arg(
        long,
        env = "SISYPHUS_AUTH_TOKEN_TTL",
        hide_env_values = true,
        value_name = "SECONDS",
        value_parser = |text: &str| units_of(text, Duration::from_secs(1))
    )]
    auth_token_ttl: Option<u32>,
    /// Effort to hash a password; each step doubles it [default: 10]
    #[arg(long, env = "SISYPHUS_BCRYPT_COST", value_name = "STEPS", value_parser = integer::<u32>)]
    bcrypt_cost: Option<u32>,
    /// Further host name at which browsers may open the console; repeat the flag, or separate names with ','
    #[arg(
        long = "console-host",
        env = "SISYPHUS_CONSOLE_HOSTS",
        hide_env_values = true,
        value_name = "NAME",
        value_delimiter = ','
    )]
    console_hosts: Vec<String>,
    /// Milliseconds between the progress notifications of an idle watch [default: 10000]
    #[arg(
        long,
        env = "SISYPHUS_WATCH_PROGRESS_INTERVAL_MS",
        hide_env_values = true,
        value_name = "MS",
        value_parser = |text: &str| units_of(text, Duration::from_millis(1))
    )]
    watch_progress_interval_ms: Option<u32>,
}

impl AuthFlags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_settings(self) -> impl Iterator<Item = (String, Value)> {
        let number = |number: u32| Value::Integer(number.into());
        let hosts = self.console_hosts.iter().map(|host| host.trim());
        let hosts: Vec<&str> = hosts.filter(|host| !host.is_empty()).collect();
        let settings = [
            ("auth.token", self.auth_token.map(Value::String)),
            ("auth.token_ttl_s", self.auth_token_ttl.map(number)),
            ("auth.bcrypt_cost", self.bcrypt_cost.map(number)),
            (
                "api.console_hosts",
                (!hosts.is_empty()).then(|| hosts.into()),
            ),
            (
                "api.watch_progress_interval_ms",
                self.watch_progress_interval_ms.map(number),
            ),
        ];
        let settings = settings.into_iter();
        settings.filter_map(|(path, value)| Some((path.to_owned(), value?)))
    }
}
