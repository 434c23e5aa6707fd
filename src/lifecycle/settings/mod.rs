//! The settings of a node: one type, [`Settings`], and one table of its fields, [`FIELDS`].
//!
//! A new setting is a field of a section and a row of the table. Its flag, its variable, its line in `docs/settings.md`
//! and its place in `sicli config show` follow from these two.
//!
//! Programs build a [`Config`] and its parts from literals, so these types cannot get further fields. [`Settings`]
//! converts from a [`Config`] once, and keeps it as the view that the layers below take. [`Config::load`] refuses the other
//! sections, so that a program which cannot apply a setting does not ignore it.
//!
//! Invariants:
//! * Settings that [`Settings::load`] returns are valid, and loading their [serialized form](Settings::into_file_form) returns them again.
//! * No field holds a secret, only the name of its file.

mod api;
mod fields;
mod mirror;
mod resp;
mod security;
mod snapshot;
mod startup;
mod typed;

use std::collections::BTreeMap;

use serde::{Serialize, de::DeserializeOwned};
use toml::{Table, Value};

use self::{api::ApiOptions, snapshot::SnapshotOptions};
pub use self::{
    fields::{FIELDS, SettingField, SettingFlag},
    mirror::MirrorOptions,
    resp::RespOptions,
    security::SecurityOptions,
    snapshot::SnapshotFormat,
    startup::{InitialCluster, ListenAddress, StartupOptions},
    typed::ValueForm,
};
use crate::config::{Config, ConfigError};

/// All settings of a node. It is serialized with the structure of the configuration file.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Settings {
    /// The fields and sections that the released type has.
    #[serde(flatten)]
    pub config: Config,
    /// The second address for clients, which release 0.1 had for HTTP. [`Config`] has it behind a comma in `listen.client`.
    #[serde(skip)]
    pub listen_http: Option<String>,
    /// Behaviour of the protocols for clients.
    pub api: ApiOptions,
    /// The source of a mirror.
    pub mirror: MirrorOptions,
    /// The Redis protocol.
    pub resp: RespOptions,
    /// Restrictions on certificates, and changes of the cluster secret.
    pub security: SecurityOptions,
    /// The file that `Maintenance.Snapshot` sends.
    pub snapshot: SnapshotOptions,
    /// Further addresses, and the way into a cluster.
    pub startup: StartupOptions,
}

impl Settings {
    /// Parses `text` (TOML), overrides it with `paths`, and validates the result. Each of `paths` is a dotted path and a
    /// value.
    pub fn load(text: &str, paths: Vec<(String, Value)>) -> Result<Settings, ConfigError> {
        let mut table = Config::merge(text, paths)?;
        typed::convert(&mut table)?;
        let mut settings = Settings {
            api: take_section(&mut table, "api")?,
            mirror: take_section(&mut table, "mirror")?,
            resp: take_section(&mut table, "resp")?,
            security: take_section(&mut table, "security")?,
            snapshot: take_section(&mut table, "snapshot")?,
            startup: take_section(&mut table, "startup")?,
            ..Config::load("", table.into_iter().collect())?.into()
        };
        settings.api.check()?;
        settings.mirror.check(&settings.config, &settings.startup)?;
        settings.resp.check()?;
        settings.security.check(&settings.config)?;
        settings.startup.check(&settings.config)?;
        settings.startup.set_first_addresses(&mut settings.config);
        Ok(settings)
    }

    /// Returns the settings in the form to serialize, which has both addresses for clients in `listen.client`.
    pub fn into_file_form(mut self) -> Settings {
        if let Some((client, http)) = self
            .config
            .listen
            .client
            .as_mut()
            .zip(self.listen_http.take())
        {
            *client = format!("{client},{http}");
        }
        self
    }
}

impl From<Config> for Settings {
    fn from(mut config: Config) -> Settings {
        Settings {
            listen_http: config.take_listen_http(),
            config,
            api: ApiOptions::default(),
            mirror: MirrorOptions::default(),
            resp: RespOptions::default(),
            security: SecurityOptions::default(),
            snapshot: SnapshotOptions::default(),
            startup: StartupOptions::default(),
        }
    }
}

/// Removes a section from a file, and converts it to its type. An absent section has its defaults.
fn take_section<T: DeserializeOwned + Default>(
    table: &mut Table,
    name: &str,
) -> Result<T, ConfigError> {
    // It is parsed under its name, so that an error has the whole path of its field.
    let alone = Table::from_iter(table.remove_entry(name));
    let mut parsed: BTreeMap<String, T> = Config::parse_section(alone)?;
    Ok(parsed.remove(name).unwrap_or_default())
}
