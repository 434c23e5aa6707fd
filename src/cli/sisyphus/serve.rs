//! `sisyphus serve`: runs one node.

use std::path::{Path, PathBuf};

use clap::Args;

use super::{
    ProgramError,
    flags::Flags,
    output::announce,
    run::{run_until_stopped, start_logging},
};
use crate::{
    config::{Config, ConfigError},
    service::{Server, options::NodeOptions},
};

/// The configuration file that is read if it exists and `--config` is not given.
const DEFAULT_FILE: &str = "/etc/sisyphus/sisyphus.toml";

/// The arguments of `serve`.
#[derive(Debug, Args)]
pub(super) struct Serve {
    #[command(flatten)]
    source: ConfigSource,
}

/// The sources of a node's configuration.
#[derive(Debug, Args)]
pub(in crate::cli) struct ConfigSource {
    /// Configuration file [default: /etc/sisyphus/sisyphus.toml, if it exists]
    #[arg(long, env = "SISYPHUS_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
}

impl ConfigSource {
    /// Loads the configuration and starts logging with its filter.
    pub(in crate::cli) fn load(self) -> Result<Config, ProgramError> {
        Ok(self.load_all()?.0)
    }

    /// Does the same, and also returns the settings that only a server needs.
    pub(in crate::cli) fn load_all(self) -> Result<(Config, NodeOptions), ProgramError> {
        let text = match &self.config {
            Some(file) => read(file)?,
            None if Path::new(DEFAULT_FILE).exists() => read(Path::new(DEFAULT_FILE))?,
            None => String::new(),
        };
        let (config, options) = NodeOptions::load(&text, self.flags.into_settings(&hostname())?)?;
        start_logging(&config.log)?;
        Ok((config, options))
    }
}

impl Serve {
    /// Serves until a signal arrives.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let (config, options) = self.source.load_all()?;
        warn_of_two_ports(&config);
        run_until_stopped(false, async || {
            let server = Server::start_with(config.clone(), options.clone()).await?;
            let node = server.node().0;
            announce(format_args!("node {node}: {}", server.describe_addresses()));
            Ok(vec![(node, server)])
        })
        .await
    }
}

/// Logs the replacement of the spellings of release 0.1, if the configuration has them.
fn warn_of_two_ports(config: &Config) {
    let listen = config.listen.client.as_deref().unwrap_or_default();
    if listen.contains(',') {
        tracing::warn!(
            "separate addresses for gRPC and HTTP are deprecated: each of {listen} serves both; use PEER,CLIENT and \
             --listen-client, and give all members the same `history`: this one has \"{}\"",
            config.history
        );
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the configuration file is read once, at startup"
)]
fn read(file: &Path) -> Result<String, ConfigError> {
    let text = std::fs::read(file).and_then(|bytes| {
        String::from_utf8(bytes).map_err(|error| std::io::Error::other(error.to_string()))
    });
    text.map_err(|error| {
        let problem = format!("cannot be read: {error}");
        ConfigError::new(
            "--config",
            file.display(),
            &problem,
            "use a file that this user can read",
        )
    })
}

fn hostname() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}
