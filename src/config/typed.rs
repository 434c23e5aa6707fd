//! Fields in the forms that users type: limits with units, and addresses without a port or a host.

use sisyphus_input as input;
use toml::{Table, Value};

use super::{Config, ConfigError};

/// Replaces each limit that is a text by its number or boolean. The name of a limit contains its unit.
pub(super) fn convert_limits(table: &mut Table) -> Result<(), ConfigError> {
    let limits = table.get_mut("limits").and_then(Value::as_table_mut);
    for (name, value) in limits.into_iter().flatten() {
        if let Value::String(text) = value {
            *value = limit(name, text).map_err(|remedy| {
                ConfigError::new(
                    &format!("limits.{name}"),
                    format!("{text:?}"),
                    "is invalid",
                    &remedy,
                )
            })?;
        }
    }
    Ok(())
}

/// Parses a limit. Errors: the remedy.
fn limit(name: &str, text: &str) -> Result<Value, String> {
    let number = match text.trim().parse::<u128>() {
        _ if name == "lease_reads" => {
            return input::boolean(text)
                .map(Value::from)
                .map_err(|error| error.to_string());
        }
        Ok(number) => number,
        _ if name.contains("bytes") => input::size(text).map_err(|error| error.to_string())?.into(),
        _ if name.ends_with("_ms") => input::duration(text)
            .map_err(|error| error.to_string())?
            .as_nanos()
            .div_ceil(1_000_000),
        Err(_) => return Err("use an integer".to_owned()),
    };
    let number = i64::try_from(number).map_err(|_| "use a smaller number")?;
    Ok(number.into())
}

/// Completes the addresses to listen on and to join.
pub(super) fn complete_addresses(config: &mut Config) {
    let listen = &mut config.listen;
    for addresses in [&mut listen.peer, &mut listen.client, &mut listen.metrics]
        .into_iter()
        .flatten()
    {
        *addresses = Vec::from_iter(addresses.split(',').map(input::with_host)).join(",");
    }
    for address in &mut config.join {
        *address = input::with_port(address, input::CLIENT_PORT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: &str = "node = 1\nmembers = [{ id = 1, peer = 'a:1', client = 'a:2' }]\n";

    fn load(text: &str) -> Result<Config, String> {
        Config::load(&format!("{MEMBER}{text}"), Vec::new()).map_err(|error| error.to_string())
    }

    #[test]
    fn limits_may_have_units() {
        let text = "[limits]\ncache_bytes = '64MiB'\nrequest_timeout_ms = '1.5s'\nelection_ticks = '12'\nlease_reads = '1'";
        let limits = load(text).unwrap().limits;
        assert_eq!(
            (limits.cache_bytes, limits.request_timeout_ms),
            (64 << 20, 1_500)
        );
        assert_eq!((limits.election_ticks, limits.lease_reads), (12, true));
        for (field, remedy) in [
            ("cache_bytes = '1s'", "64MiB"),
            ("tick_ms = '1MB'", "1m30s"),
            ("election_ticks = '1s'", "integer"),
        ] {
            let error = load(&format!("[limits]\n{field}")).unwrap_err();
            assert!(
                error.contains(&field.replace('\'', "\"")) && error.contains(remedy),
                "{error}"
            );
        }
    }

    #[test]
    fn addresses_may_leave_out_a_part() {
        let config = load("join = ['b']\n[listen]\nclient = ':7'").unwrap();
        assert_eq!(
            (config.listen_client(), config.join),
            ("[::]:7".to_owned(), vec!["b:2379".to_owned()])
        );
    }

    #[test]
    fn an_error_names_its_field_or_its_line() {
        for (text, named) in [
            (
                "[limits]\ntick_ms = -1",
                "field limits.tick_ms = -1 is invalid",
            ),
            (
                "[limits]\ntick = 1",
                "field limits.tick = 1 is invalid: unknown field",
            ),
            (
                "histroy = '1h'",
                "field histroy = \"1h\" is invalid: unknown field",
            ),
            (
                "\nlog = info",
                "field log = info is not valid TOML in line 4",
            ),
        ] {
            let error = load(text).unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }
}
