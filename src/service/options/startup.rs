//! The section `[startup]`.

use serde::Deserialize;

use crate::config::{Config, ConfigError};

/// Further addresses, and the way into a cluster.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct StartupOptions {}

impl StartupOptions {
    /// Validates the section.
    pub(super) fn check(&self, _config: &Config) -> Result<(), ConfigError> {
        Ok(())
    }
}
