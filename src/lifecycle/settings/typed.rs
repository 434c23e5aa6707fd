//! Values as users type them: booleans as words, and sizes and durations with their units.

use std::time::Duration;

use toml::{Table, Value};

use super::SettingField;
use crate::config::ConfigError;

/// The form in which users type the value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueForm {
    /// Any text.
    Text,
    /// The name of a file or a directory.
    Path,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// An integer from 0.
    Number,
    /// A number of bytes, or a size with a unit.
    Size,
    /// A number of seconds, or a duration with a unit.
    Seconds,
    /// A number of milliseconds, or a duration with a unit.
    Milliseconds,
    /// A boolean whose flag needs a value.
    Boolean,
    /// A boolean whose flag alone means true.
    Switch,
    /// Texts, separated by commas.
    List,
    /// Host names, separated by commas. Empty ones are left out.
    Hosts,
    /// A switch that sets the field to the node id in the host name.
    NodeOfHost,
    /// `PEER,CLIENT`.
    Addresses,
    /// Items of `ID=PEER,CLIENT`, separated by semicolons.
    Members,
    /// Items of `NAME=VALUE`, separated by semicolons.
    Limits,
}

impl ValueForm {
    /// Parses a number or a boolean; a value of another form stays a text. Errors: the remedy.
    pub fn parse(self, text: &str) -> Result<Value, String> {
        match self {
            ValueForm::Number => {
                // A variable from a file with other line ends has a space behind it.
                let number = text
                    .trim()
                    .parse::<i64>()
                    .ok()
                    .filter(|number| *number >= 0);
                let remedy = || format!("use an integer from 0 to {}", i64::MAX);
                number.map(Value::from).ok_or_else(remedy)
            }
            ValueForm::Size => {
                let bytes = sisyphus_input::size(text).map_err(|error| error.to_string())?;
                Ok(i64::try_from(bytes).unwrap_or(i64::MAX).into())
            }
            ValueForm::Seconds => units_of(text, Duration::from_secs(1)).map(Value::from),
            ValueForm::Milliseconds => units_of(text, Duration::from_millis(1)).map(Value::from),
            ValueForm::Boolean | ValueForm::Switch | ValueForm::NodeOfHost => {
                let is_on = sisyphus_input::boolean(text).map_err(|error| error.to_string())?;
                Ok(is_on.into())
            }
            _ => Ok(text.into()),
        }
    }
}

/// Parses a duration, or a number of units. Returns the number of units, rounded up.
fn units_of(text: &str, unit: Duration) -> Result<u32, String> {
    text.trim().parse().or_else(|_| {
        let duration = sisyphus_input::duration(text).map_err(|error| error.to_string())?;
        let units = duration.as_nanos().div_ceil(unit.as_nanos());
        u32::try_from(units).map_err(|_| "use a shorter time".to_owned())
    })
}

/// Gives the fields of a file their types.
pub fn convert(table: &mut Table) -> Result<(), ConfigError> {
    let fields = SettingField::all().filter(|field| field.form != ValueForm::NodeOfHost);
    let forms = fields.map(|field| (field.path, field.form));
    // `Config::load` converts the limits, but not a boolean that is given as a number.
    for (path, form) in forms.chain([("limits.lease_reads", ValueForm::Boolean)]) {
        let mut names = path.split('.');
        let top = names.next().and_then(|name| table.get_mut(name));
        let Some(value) = names.fold(top, |value, name| value?.get_mut(name)) else {
            continue;
        };
        let text = match (&*value, form) {
            (Value::String(text), _) => text.clone(),
            (Value::Integer(number), ValueForm::Boolean | ValueForm::Switch) => number.to_string(),
            _ => continue,
        };
        let invalid = |remedy: String| ConfigError::new(path, &*value, "is invalid", &remedy);
        *value = form.parse(&text).map_err(invalid)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::lifecycle::settings::Settings;

    #[test]
    fn fields_have_the_forms_of_flags() {
        let load = |text: &str| {
            let member = "node = 1\nmembers = [{ id = 1, peer = 'a:1', client = 'a:2' }]";
            Settings::load(&format!("{member}\n{text}"), Vec::new())
        };
        let typed = "auth.token_ttl_s = '5m'\nlimits.lease_reads = 1\nresp = { listen = '127.0.0.1:1', allow_flush = 'on' }
            startup = { shards = 2, split_at_bytes = '20GiB' }";
        let plain = typed
            .replace("'5m'", "300")
            .replace("'20GiB'", "21474836480");
        let plain = plain
            .replace("'on'", "true")
            .replace("reads = 1", "reads = true");
        assert_eq!(load(typed).unwrap(), load(&plain).unwrap());
        let error = load("resp.allow_flush = 'maybe'").unwrap_err().to_string();
        assert!(error.contains("resp.allow_flush"), "{error}");
    }
}
