//! Errors that prevent a node from starting.

use thiserror::Error;

use crate::{
    config::{Config, ConfigError},
    env::DiskError,
    node,
};

/// An error that prevents a node from starting.
#[derive(Debug, Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A listen address cannot be bound.
    #[error("cannot listen on {address} for {purpose}: {reason}; remedy: {remedy}")]
    Listen {
        /// The purpose of the address.
        purpose: &'static str,
        /// The address as configured.
        address: String,
        /// The error of the operating system.
        reason: std::io::Error,
        /// The remedy.
        remedy: String,
    },
    /// The data directory cannot be used.
    #[error("cannot open data_dir: {0}")]
    Disk(#[from] DiskError),
    /// The node could not join the cluster.
    #[error(
        "cannot join the cluster at {addresses}: {reason}; remedy: check --join and `cluster`, or \
         --initial-cluster, and that a majority of the members is running"
    )]
    Join {
        /// The members that were contacted.
        addresses: String,
        /// The last error.
        reason: String,
    },
    /// The data directory belongs to another node or cannot be read.
    #[error("cannot use data_dir {dir}: {error}")]
    Node {
        /// The directory.
        dir: String,
        /// The error of the node.
        error: node::StartError,
    },
}

impl StartError {
    /// Returns the error of a node that cannot use its configured data directory.
    #[doc(hidden)]
    pub fn in_data_dir(config: &Config, error: node::StartError) -> StartError {
        let dir = config.data_dir.display().to_string();
        StartError::Node { dir, error }
    }
}
