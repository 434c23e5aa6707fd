//! Fields of the file as users type them: booleans as words, and sizes and durations with their units.

use std::time::Duration;

use toml::{Table, Value};

use crate::config::ConfigError;

/// The meaning of a field.
#[derive(Clone, Copy)]
enum FieldUnit {
    Boolean,
    Bytes,
    /// A number of such durations.
    Time(Duration),
}

/// The fields, apart from the limits that are numbers.
const FIELDS: [(&str, FieldUnit); 12] = [
    (
        "api.watch_progress_interval_ms",
        FieldUnit::Time(Duration::from_millis(1)),
    ),
    ("auth.token_ttl_s", FieldUnit::Time(Duration::from_secs(1))),
    ("backup.archive_log", FieldUnit::Boolean),
    ("limits.lease_reads", FieldUnit::Boolean),
    ("resp.allow_flush", FieldUnit::Boolean),
    ("resp.timeout_ms", FieldUnit::Time(Duration::from_millis(1))),
    ("security.accept_peers_without_secret", FieldUnit::Boolean),
    (
        "security.peer_skip_client_san_verification",
        FieldUnit::Boolean,
    ),
    ("startup.json_api", FieldUnit::Boolean),
    ("startup.split_at_bytes", FieldUnit::Bytes),
    ("tls.client.allow_plain", FieldUnit::Boolean),
    ("tls.client.client_cert_auth", FieldUnit::Boolean),
];

/// Parses a duration, or a number of units. Returns the number of units, rounded up.
pub(crate) fn units_of(text: &str, unit: Duration) -> Result<u32, String> {
    text.trim().parse().or_else(|_| {
        let duration = sisyphus_input::duration(text).map_err(|error| error.to_string())?;
        let units = duration.as_nanos().div_ceil(unit.as_nanos());
        u32::try_from(units).map_err(|_| "use a shorter time".to_owned())
    })
}

/// Gives these fields their types.
pub(super) fn convert(table: &mut Table) -> Result<(), ConfigError> {
    for (path, unit) in FIELDS {
        let (section, rest) = path.split_once('.').expect("a field has a section");
        let section = table.get_mut(section);
        let found = rest.split('.').fold(section, |it, name| it?.get_mut(name));
        let Some(value) = found else { continue };
        let text = match (&*value, unit) {
            (Value::String(text), _) => text.clone(),
            (Value::Integer(number), FieldUnit::Boolean) => number.to_string(),
            _ => continue,
        };
        *value = parse(&text, unit)
            .map_err(|remedy| ConfigError::new(path, &*value, "is invalid", &remedy))?;
    }
    Ok(())
}

/// Errors: the remedy.
fn parse(text: &str, unit: FieldUnit) -> Result<Value, String> {
    Ok(match unit {
        FieldUnit::Boolean => (sisyphus_input::boolean(text).map_err(|it| it.to_string())?).into(),
        FieldUnit::Bytes => {
            let bytes = sisyphus_input::size(text).map_err(|it| it.to_string())?;
            i64::try_from(bytes).unwrap_or(i64::MAX).into()
        }
        FieldUnit::Time(unit) => units_of(text, unit)?.into(),
    })
}

#[cfg(test)]
mod tests {
    use crate::service::options::NodeOptions;

    #[test]
    fn fields_have_the_forms_of_flags() {
        let load = |text: &str| {
            let member = "node = 1\nmembers = [{ id = 1, peer = 'a:1', client = 'a:2' }]";
            NodeOptions::load(&format!("{member}\n{text}"), Vec::new())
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
