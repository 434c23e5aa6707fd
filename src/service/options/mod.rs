//! Settings beside [`Config`].
//!
//! Programs build a [`Config`] and its parts from literals, so these types cannot get further fields. Later settings
//! are sections of the same file, and have flags and variables like all others. [`Config::load`] refuses these sections,
//! so that a program which cannot apply a setting does not ignore it.

mod api;
mod resp;
mod security;
mod snapshot;
mod startup;
mod typed;

use serde::Deserialize;
use toml::{Table, Value};

pub(crate) use self::{
    api::ApiOptions, resp::RespOptions, security::SecurityOptions, snapshot::SnapshotOptions,
    startup::StartupOptions, typed::units_of,
};
use crate::config::{Config, ConfigError};

/// The sections of [`NodeOptions`].
const SECTIONS: [&str; 5] = ["api", "resp", "security", "snapshot", "startup"];

/// The settings of a node that [`Config`] does not have.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct NodeOptions {
    /// Behaviour of the protocols for clients.
    pub api: ApiOptions,
    /// The memory budget in bytes, from `--memory` or the control group.
    #[serde(skip)]
    pub memory_bytes: Option<u64>,
    /// The Redis protocol.
    pub resp: RespOptions,
    /// Restrictions on certificates, and changes of the cluster secret.
    pub security: SecurityOptions,
    /// The file that `Maintenance.Snapshot` sends.
    pub snapshot: SnapshotOptions,
    /// Further addresses, and the way into a cluster.
    pub startup: StartupOptions,
}

impl NodeOptions {
    /// Does the same as [`Config::load`], and also reads the sections of this type.
    pub fn load(
        text: &str,
        settings: Vec<(String, Value)>,
    ) -> Result<(Config, NodeOptions), ConfigError> {
        let mut table = Config::merge(text, settings)?;
        typed::convert(&mut table)?;
        let sections = SECTIONS.iter().filter_map(|name| table.remove_entry(*name));
        let sections: Table = sections.collect();
        let config = Config::load("", table.into_iter().collect())?;
        let options: NodeOptions = Config::parse_section(sections)?;
        options.api.check()?;
        options.resp.check()?;
        options.security.check(&config)?;
        options.startup.check(&config)?;
        Ok((config, options))
    }
}
