//! Data directories that etcd's tools have written.

use super::StartError;
use crate::config::Config;

/// Prepares the data directory before it is opened. Returns the configuration with which the node starts.
pub(super) async fn adopt(config: Config) -> Result<Config, StartError> {
    Ok(config)
}
