//! The options of every command.

use std::{fmt, path::PathBuf, time::Duration};

use clap::{ArgMatches, Args, parser::ValueSource};
use sisyphus_checker::command::duration;

use super::{CommandError, args::Format, input};
use crate::client::Login;

/// Options of every command.
#[derive(Args)]
#[command(next_help_heading = "Global options")]
pub(super) struct Common {
    /// Endpoints of the cluster; the next one is tried if one fails [default: those of the context, or
    /// 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379]
    #[arg(
        long,
        visible_alias = "server-url",
        global = true,
        env = "SISYPHUS_ENDPOINTS",
        hide_env_values = true,
        value_delimiter = ',',
        value_name = "HOST:PORT,.."
    )]
    pub endpoints: Vec<String>,
    /// CA certificates of the servers (PEM); endpoints without a scheme then use TLS
    #[arg(long, global = true, env = "SISYPHUS_CACERT", value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// Certificate of this client
    #[arg(
        long,
        global = true,
        env = "SISYPHUS_CERT",
        value_name = "FILE",
        requires = "client_key"
    )]
    pub cert: Option<PathBuf>,
    /// Private key of this client's certificate
    // The id differs from the key of the database in `get` and other commands.
    #[arg(
        id = "client_key",
        long = "key",
        global = true,
        env = "SISYPHUS_KEY",
        hide_env_values = true,
        value_name = "FILE",
        requires = "cert"
    )]
    pub key: Option<PathBuf>,
    /// User of the cluster; without a password, that in SISYPHUS_PASSWORD is used or one is asked for
    #[arg(
        long,
        global = true,
        env = "SISYPHUS_USER",
        hide_env_values = true,
        value_name = "NAME[:PASSWORD]"
    )]
    pub user: Option<String>,
    /// Saved endpoints, certificates and user (see `sicli config`) [default: the current one, unless --endpoints is given]
    #[arg(long, global = true, env = "SISYPHUS_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,
    /// Output format
    #[arg(short = 'w', long, alias = "write-out", global = true, value_enum, default_value_t = Format::Text)]
    pub output: Format,
    /// Timeout of each request, for example 500ms, 1.5s or 1m30s; if given, also of the wait for moves of replicas [default: 5s]
    #[arg(long, global = true, value_parser = duration)]
    pub timeout: Option<Duration>,
}

impl Common {
    /// Returns the timeout of each request.
    pub fn request_timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(5))
    }
}

/// The password is not shown.
impl fmt::Debug for Common {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Common").finish_non_exhaustive()
    }
}

impl Common {
    /// Discards the endpoints, certificates and user that only variables have set.
    pub fn forget_variables(&mut self, matches: &ArgMatches) {
        let is_typed = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        self.endpoints.retain(|_| is_typed("endpoints"));
        self.user.take_if(|_| !is_typed("user"));
        for (id, file) in [
            ("cacert", &mut self.cacert),
            ("cert", &mut self.cert),
            ("client_key", &mut self.key),
        ] {
            file.take_if(|_| !is_typed(id));
        }
    }

    /// Returns the user with its password. Errors: none is given, and none can be asked for.
    pub fn login(&self) -> Result<Option<Login>, CommandError> {
        let Some(user) = self.user.as_deref().filter(|user| !user.is_empty()) else {
            return Ok(None);
        };
        let login = user.parse().or_else(|_| {
            let (name, password) = (user.to_owned(), input::password_of(user)?);
            Ok(Login { name, password })
        });
        login.map(Some)
    }
}
