//! etcd's configuration file, in YAML or JSON.
//!
//! Most keys are the names of flags. Those for certificates, sockets and discovery are in sections, and a duration may be a
//! number of nanoseconds.

use std::path::Path;

use serde_norway::{Mapping, Value};

use super::{
    sources::{Notices, RawSetting, SettingSource},
    table::EtcdSetting,
    value::ValueKind,
    yaml,
};
use crate::{config::ConfigError, serve::read_text};

/// The sections, each with the beginning of the flags that its keys stand for.
const SECTIONS: [(&str, &str); 4] = [
    ("client-transport-security", ""),
    ("peer-transport-security", "peer-"),
    ("socket-options", "socket-"),
    ("discovery-config", "discovery-"),
];

/// The keys whose flags have other names.
const RENAMED: [(&str, &str); 6] = [
    (
        "client-transport-security.allowed-hostname",
        "client-cert-allowed-hostname",
    ),
    ("client-transport-security.crl-file", "client-crl-file"),
    ("peer-transport-security.allowed-cn", "peer-cert-allowed-cn"),
    (
        "peer-transport-security.allowed-hostname",
        "peer-cert-allowed-hostname",
    ),
    (
        "experimental-snapshot-catch-up-entries",
        "snapshot-catchup-entries",
    ),
    ("snapshot-catch-up-entries", "snapshot-catchup-entries"),
];

/// The one restriction that etcd has in the file alone.
const CLIENT_ALLOWED_CN: &str = "client-transport-security.allowed-cn";

/// Reads the settings in the file at `path`, which `source` names. An unknown key earns a warning.
pub(super) fn read(
    source: &SettingSource,
    path: &str,
    notices: &mut Notices,
) -> Result<Vec<RawSetting>, ConfigError> {
    let field = source.to_string();
    let text = read_text(&field, Path::new(path))?;
    let invalid = |problem: String| {
        let remedy = "use etcd's YAML, with a line `KEY: VALUE` for each setting; our own TOML file belongs to --config";
        ConfigError::new(&field, path, &format!("is invalid: {problem}"), remedy)
    };
    let document = yaml::parse(&text).map_err(invalid)?;
    let mut raw = Vec::new();
    for (key, value) in entries(&document).ok_or_else(|| invalid("it has no keys".to_owned()))? {
        let Some((_, prefix)) = SECTIONS.iter().find(|(section, _)| *section == key) else {
            raw.extend(setting(key.clone(), &key, value, notices)?);
            continue;
        };
        for (inner, value) in entries(value).ok_or_else(|| invalid(format!("{key} has no keys")))? {
            raw.extend(setting(
                format!("{key}.{inner}"),
                &format!("{prefix}{inner}"),
                value,
                notices,
            )?);
        }
    }
    Ok(raw)
}

/// Returns the entries of a mapping, whose keys etcd reads in any case. `None` if it is something else.
fn entries(value: &Value) -> Option<Vec<(String, &Value)>> {
    let mapping = value.as_mapping();
    let entries = mapping.into_iter().flat_map(Mapping::iter);
    let entries = entries.map(|(key, value)| (text(key).unwrap_or_default().to_lowercase(), value));
    (mapping.is_some() || value.is_null()).then(|| entries.collect())
}

/// Converts the entry at `key`, which stands for `flag` unless it is renamed. `None` if it is empty or unknown.
fn setting(
    key: String,
    flag: &str,
    value: &Value,
    notices: &mut Notices,
) -> Result<Option<RawSetting>, ConfigError> {
    let text = text(value);
    if text.as_deref() == Some("") {
        return Ok(None);
    }
    if key == CLIENT_ALLOWED_CN {
        let remedy = "use allowed-hostname, or users with these names";
        return Err(ConfigError::new(&key, "(set)", "is not supported", remedy));
    }
    let renamed = RENAMED.iter().find(|(renamed, _)| *renamed == key);
    let known = EtcdSetting::named(renamed.map_or(flag, |(_, flag)| flag));
    let Some(setting) = known.filter(|setting| setting.name != "config-file") else {
        notices.warnings.push(format!(
            "the key {key} in the configuration file is ignored: there is no such setting"
        ));
        return Ok(None);
    };
    let text =
        text.ok_or_else(|| ConfigError::new(&key, "(keys)", "is invalid", &setting.kind.remedy()))?;
    // etcd reads YAML 1.1, which has more words for booleans.
    let text = match (setting.kind, text.to_lowercase().as_str()) {
        (ValueKind::Duration, _) if value.is_number() => format!("{text}ns"),
        (ValueKind::Switch, "y" | "yes" | "on") => "true".to_owned(),
        (ValueKind::Switch, "n" | "no" | "off") => "false".to_owned(),
        _ => text,
    };
    Ok(Some((setting, SettingSource::Key(key), text)))
}

/// Returns a value as a flag would have it. `None` if it has keys.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => Some(String::new()),
        Value::Bool(is_on) => Some(is_on.to_string()),
        // Templates write large integers as floats, such as 8e+09.
        Value::Number(number) if number.is_f64() => {
            number.as_f64().map(|number| number.to_string())
        }
        Value::Number(number) => Some(number.to_string()),
        Value::String(text) => Some(text.clone()),
        Value::Sequence(items) => Some(
            items
                .iter()
                .map(text)
                .collect::<Option<Vec<_>>>()?
                .join(","),
        ),
        Value::Mapping(_) | Value::Tagged(_) => None,
    }
}
