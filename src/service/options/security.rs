//! The section `[security]`.

use serde::Deserialize;

use crate::config::{Config, ConfigError};

/// Restrictions on certificates, and changes of the cluster secret.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SecurityOptions {}

impl SecurityOptions {
    /// Validates the section.
    pub(super) fn check(&self, _config: &Config) -> Result<(), ConfigError> {
        Ok(())
    }
}
