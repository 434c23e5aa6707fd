//! Data directories that etcd's tools have written.

use std::sync::Arc;

use super::{StartError, options::NodeOptions};
use crate::{
    config::Config,
    env::{Disk, OsDisk},
};

/// Prepares the data directory before it is opened. Returns the configuration with which the node starts.
pub(super) async fn adopt(config: Config) -> Result<Config, StartError> {
    Ok(config)
}

/// Opens the data directory.
pub(super) async fn open(config: &Config, _: &NodeOptions) -> Result<Arc<dyn Disk>, StartError> {
    Ok(Arc::new(OsDisk::open(&config.data_dir)?))
}
