//! The choice among etcd's flags, variables and file, and the messages about those that have no effect.

use std::{collections::BTreeMap, fmt};

use toml::Value;

use super::{EtcdFlags, file, table::EtcdSetting, value::urls_in};
use crate::{config::ConfigError, types::Endpoint};

/// The target of the warnings about settings. The log shows them whatever its filter is.
pub(crate) const WARNINGS_TARGET: &str = "settings";

const VARIABLE_PREFIX: &str = "ETCD_";

const CONFIG_FILE: &str = "config-file";

/// Messages about settings. They wait for the log, which the settings configure.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    /// Those about harmless settings.
    pub(super) harmless: Vec<String>,
    /// Those that an operator should act on.
    pub(super) warnings: Vec<String>,
}

/// The place of a setting, with its name there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SettingSource {
    /// The command line. The name has no dashes in front.
    Flag(String),
    /// The environment.
    Variable(String),
    /// The configuration file.
    Key(String),
}

/// A setting with a value that has not been parsed.
pub(super) type RawSetting = (&'static EtcdSetting, SettingSource, String);

/// A setting that applies.
#[derive(Debug)]
pub(super) struct GivenSetting {
    /// Its row in the table.
    pub setting: &'static EtcdSetting,
    /// The place where it was given.
    pub source: SettingSource,
    /// Its value, of the setting's kind.
    pub value: Value,
}

/// The settings that apply, by their present names.
#[derive(Debug, Default)]
pub(super) struct GivenSettings(BTreeMap<&'static str, GivenSetting>);

impl GivenSettings {
    /// Reads the settings. A file replaces all flags and variables. Errors: a value is invalid, or a setting is given twice.
    pub fn read(
        flags: EtcdFlags,
        uses_variables: bool,
        notices: &mut Notices,
    ) -> Result<GivenSettings, ConfigError> {
        let obsolete = flags.obsolete.iter();
        notices
            .warnings
            .extend(obsolete.map(|name| format!("--{name} is ignored, as in etcd")));
        let mut raw: Vec<RawSetting> = Vec::new();
        for (name, text) in flags.values {
            raw.extend(
                EtcdSetting::named(&name).map(|setting| (setting, SettingSource::Flag(name), text)),
            );
        }
        raw.extend(variables(uses_variables, notices)?);
        let names_file =
            |(setting, _, path): &RawSetting| setting.name == CONFIG_FILE && !path.is_empty();
        if let Some(at) = raw.iter().position(names_file) {
            let named = raw.remove(at);
            let keys = file::read(&named.1, &named.2, notices)?;
            let replaced = raw.iter().map(|(_, source, _)| {
                format!("{source} is ignored beside {}, as in etcd", named.1)
            });
            notices.warnings.extend(replaced);
            raw = [vec![named], keys].concat();
        }
        let mut settings = GivenSettings::default();
        for (setting, source, text) in raw {
            settings.insert(setting, source, &text)?;
        }
        Ok(settings)
    }

    fn insert(
        &mut self,
        setting: &'static EtcdSetting,
        source: SettingSource,
        text: &str,
    ) -> Result<(), ConfigError> {
        if text.is_empty() && setting.kind.may_be_empty() {
            return Ok(());
        }
        let field = source.to_string();
        if let Some(other) = self.0.get(setting.name) {
            let problem = format!("conflicts with {}", other.source);
            return Err(ConfigError::new(
                &field,
                "(set)",
                &problem,
                "remove one of them, as etcd requires",
            ));
        }
        let invalid = || {
            ConfigError::new(
                &field,
                format!("{text:?}"),
                "is invalid",
                &setting.kind.remedy(),
            )
        };
        let value = setting.kind.parse(text).ok_or_else(invalid)?;
        self.0.insert(
            setting.name,
            GivenSetting {
                setting,
                source,
                value,
            },
        );
        Ok(())
    }

    /// Returns true if nothing is set.
    pub fn is_absent(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns all settings.
    pub fn iter(&self) -> impl Iterator<Item = &GivenSetting> {
        self.0.values()
    }

    /// Returns the setting of this name, if it is given.
    pub fn get(&self, name: &str) -> Option<&GivenSetting> {
        assert!(
            EtcdSetting::named(name).is_some(),
            "{name} is not in the table"
        );
        self.0.get(name)
    }

    /// Returns true if the setting is given.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Returns true if a switch is given and true.
    pub fn is_on(&self, name: &str) -> bool {
        self.get(name).is_some_and(GivenSetting::is_active)
    }

    /// Returns the value of a text or a choice.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.value.as_str()
    }

    /// Returns the value of a number.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.get(name)?.value.as_integer()
    }

    /// Returns the value of a list of URLs; empty if it is not given.
    pub fn urls(&self, name: &str) -> Vec<Endpoint> {
        urls_in(self.get(name).map(|given| &given.value))
    }
}

impl GivenSetting {
    /// Returns false if the value turns the setting off.
    pub fn is_active(&self) -> bool {
        match &self.value {
            Value::Boolean(is_on) => *is_on,
            Value::String(text) => text != "off",
            Value::Array(items) => !items.is_empty(),
            _ => true,
        }
    }

    /// Returns an error about this setting, with its value.
    pub fn error(&self, problem: &str, remedy: &str) -> ConfigError {
        ConfigError::new(&self.source.to_string(), &self.value, problem, remedy)
    }
}

/// Returns the settings in `ETCD_*` variables that are not empty. If they are not used, each earns a warning instead.
/// Errors: a value is not UTF-8.
fn variables(are_used: bool, notices: &mut Notices) -> Result<Vec<RawSetting>, ConfigError> {
    let mut raw = Vec::new();
    for (name, text) in std::env::vars_os().collect::<BTreeMap<_, _>>() {
        let name = name.to_string_lossy().into_owned();
        let Some(flag) = name
            .strip_prefix(VARIABLE_PREFIX)
            .filter(|_| !text.is_empty())
        else {
            continue;
        };
        let is_spelled_so = !flag.contains(|char: char| char.is_lowercase() || char == '-');
        let setting =
            EtcdSetting::named(&flag.to_lowercase().replace('_', "-")).filter(|_| is_spelled_so);
        match (setting, are_used) {
            (Some(setting), true) => {
                let invalid = |_| ConfigError::new(&name, "(bytes)", "is not UTF-8", "use a text");
                let text = text.into_string().map_err(invalid)?;
                raw.push((setting, SettingSource::Variable(name), text));
            }
            (Some(_), false) => notices.warnings.push(format!(
                "{name} is ignored, because this node has member settings of its own: remove it, or use a flag"
            )),
            (None, true) => notices.warnings.push(format!("{name} is ignored: etcd has no such setting")),
            // Kubernetes defines such variables for a Service named etcd.
            (None, false) => {}
        }
    }
    Ok(raw)
}

impl Notices {
    /// Writes the messages to the log.
    pub fn log(self) {
        for warning in self.warnings {
            tracing::warn!(target: WARNINGS_TARGET, "{warning}");
        }
        for notice in self.harmless {
            tracing::info!("{notice}");
        }
    }
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingSource::Flag(name) => write!(f, "--{name}"),
            SettingSource::Variable(name) | SettingSource::Key(name) => f.write_str(name),
        }
    }
}
