//! Flags for the authentication of clients, with the names that etcd uses.

use clap::Args;
use toml::Value;

/// The flags for the authentication of clients.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct AuthFlags {
    /// Kind of the tokens that clients receive for their password: simple, or jwt with its options
    #[arg(
        long,
        env = "SISYPHUS_AUTH_TOKEN",
        hide_env_values = true,
        value_name = "KIND"
    )]
    auth_token: Option<String>,
    /// Seconds after which an unused simple token expires
    #[arg(
        long,
        env = "SISYPHUS_AUTH_TOKEN_TTL",
        hide_env_values = true,
        value_name = "SECONDS"
    )]
    auth_token_ttl: Option<u32>,
    /// Effort to hash a password; each step doubles it
    #[arg(long, env = "SISYPHUS_BCRYPT_COST", value_name = "STEPS")]
    bcrypt_cost: Option<u32>,
}

impl AuthFlags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_settings(self) -> impl Iterator<Item = (String, Value)> {
        let number = |number: u32| Value::Integer(number.into());
        let settings = [
            ("token", self.auth_token.map(Value::String)),
            ("token_ttl_s", self.auth_token_ttl.map(number)),
            ("bcrypt_cost", self.bcrypt_cost.map(number)),
        ];
        let settings = settings.into_iter();
        settings.filter_map(|(field, value)| Some((format!("auth.{field}"), value?)))
    }
}
