//! Flags and environment variables of `serve`, converted to fields that override the file. All come from [`FIELDS`].

use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueHint,
    builder::{PathBufValueParser, PossibleValuesParser, TypedValueParser},
};
use toml::{Table, Value};

use crate::{
    cli::GoSwitch,
    config::ConfigError,
    lifecycle::settings::{FIELDS, SettingField, SettingFlag, ValueForm},
};

/// The fields that flags or variables set, each with its values. Only a list has several.
#[derive(Clone, Debug)]
pub(super) struct Flags(Vec<(&'static SettingField, Vec<Value>)>);

impl Args for Flags {
    fn augment_args(mut command: Command) -> Command {
        for (at, (heading, fields)) in FIELDS.iter().enumerate() {
            // The first section continues the options of the command.
            let heading = (at > 0).then_some(*heading);
            let args = fields
                .iter()
                .filter_map(|field| Some(argument(field, field.flag?)));
            command = command.args(args.map(|arg| arg.help_heading(heading)));
        }
        command.mut_arg("node", |node| node.alias("node-id"))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Flags, clap::Error> {
        let given = SettingField::all().filter_map(|field| {
            let values = matches.get_many::<Value>(field.flag?.name)?;
            Some((field, values.cloned().collect()))
        });
        Ok(Flags(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Flags::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Flags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_paths(self, hostname: &str) -> Result<Vec<(String, Value)>, ConfigError> {
        let mut paths = Vec::new();
        for (field, values) in self.0 {
            let mut texts = values.iter().filter_map(Value::as_str);
            let value = match field.form {
                ValueForm::List => Some(values.into()),
                ValueForm::Hosts => {
                    let hosts =
                        Vec::from_iter(texts.map(str::trim).filter(|host| !host.is_empty()));
                    (!hosts.is_empty()).then(|| hosts.into())
                }
                ValueForm::NodeOfHost if values == [true.into()] => Some(node_of(hostname)?.into()),
                ValueForm::NodeOfHost => None,
                ValueForm::Addresses => texts.next().map(advertise).transpose()?,
                ValueForm::Members => {
                    Some(Value::Array(texts.map(member).collect::<Result<_, _>>()?))
                }
                ValueForm::Limits => {
                    // Each has its own path, so that the other limits of the file stay.
                    paths.extend(texts.map(limit).collect::<Result<Vec<_>, _>>()?);
                    None
                }
                _ => values.into_iter().next(),
            };
            paths.extend(value.map(|value| (field.path.to_owned(), value)));
        }
        Ok(paths)
    }
}

/// Returns the definition of a field's flag. Its values have the type [`Value`].
fn argument(field: &SettingField, flag: SettingFlag) -> Arg {
    let arg = Arg::new(flag.name)
        .long(flag.name)
        .value_name(flag.value_name)
        .env(flag.variable)
        // The help is pasted into reports of problems.
        .hide_env_values(true)
        .help(field.help)
        .hide(field.is_deprecated);
    let form = field.form;
    let arg = match form {
        ValueForm::Path => {
            let parser =
                PathBufValueParser::new().map(|path| Value::from(&*path.to_string_lossy()));
            return arg.value_parser(parser).value_hint(ValueHint::AnyPath);
        }
        ValueForm::Choice(words) => {
            return arg.value_parser(PossibleValuesParser::new(words).map(Value::from));
        }
        ValueForm::Switch => arg.switch(),
        ValueForm::NodeOfHost => arg.switch().conflicts_with("node"),
        ValueForm::List | ValueForm::Hosts => arg.action(ArgAction::Append).value_delimiter(','),
        ValueForm::Members | ValueForm::Limits => {
            arg.action(ArgAction::Append).value_delimiter(';')
        }
        _ => arg,
    };
    arg.value_parser(move |text: &str| form.parse(text))
}

/// Derives the node id from a host name: one more than the ordinal after the last dash.
fn node_of(hostname: &str) -> Result<i64, ConfigError> {
    // Of a fully qualified name only the first label counts.
    let name = hostname.split('.').next().unwrap_or_default();
    let ordinal = name
        .rsplit_once('-')
        .and_then(|(_, ordinal)| ordinal.parse::<i64>().ok());
    ordinal
        .and_then(|ordinal| ordinal.checked_add(1))
        .ok_or_else(|| {
            let problem = "does not end in a dash and a number, as pod names of a StatefulSet do";
            ConfigError::new(
                "(host name)",
                format!("{hostname:?}"),
                problem,
                "use --node NUMBER",
            )
        })
}

/// Parses a limit: `NAME=VALUE`. A number becomes an integer, so that it can be compared with etcd's settings.
fn limit(text: &str) -> Result<(String, Value), ConfigError> {
    let (name, value) = text.split_once('=').ok_or_else(|| {
        ConfigError::new(
            "--limit",
            text,
            "is not NAME=VALUE",
            "use for example tick_ms=10",
        )
    })?;
    let value = value.trim();
    let value = value.parse().map_or_else(|_| value.into(), Value::Integer);
    Ok((format!("limits.{}", name.trim()), value))
}

/// Parses a member: `ID=PEER,CLIENT`.
fn member(text: &str) -> Result<Value, ConfigError> {
    let invalid = || {
        let remedy = "use ID=PEER,CLIENT, for example 1=a:2380,a:2379";
        ConfigError::new(
            "--member",
            format!("{text:?}"),
            "needs an id, a peer address and a client address",
            remedy,
        )
    };
    let (id, addresses) = text.trim().split_once('=').ok_or_else(invalid)?;
    let mut member = address_table(addresses).ok_or_else(invalid)?;
    let id = ValueForm::Number.parse(id).map_err(|_| invalid())?;
    member.insert("id".to_owned(), id);
    Ok(Value::Table(member))
}

/// Parses advertised addresses: `PEER,CLIENT`.
fn advertise(text: &str) -> Result<Value, ConfigError> {
    let table = address_table(text).ok_or_else(|| {
        let remedy = "use PEER,CLIENT, for example a:2380,a:2379";
        ConfigError::new(
            "--advertise",
            format!("{text:?}"),
            "is not two addresses",
            remedy,
        )
    })?;
    Ok(Value::Table(table))
}

/// Parses `PEER,CLIENT`, or the deprecated `PEER,GRPC,HTTP`.
fn address_table(text: &str) -> Option<Table> {
    let addresses: Vec<&str> = text.split(',').map(str::trim).collect();
    let names: &[&str] = match addresses.len() {
        2 => &["peer", "client"],
        3 => &["peer", "grpc", "http"],
        _ => return None,
    };
    let fields = names.iter().zip(addresses);
    let fields = fields.map(|(name, address)| ((*name).to_owned(), address.into()));
    Some(fields.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{settings_tests::load, types::NodeId};

    #[test]
    fn the_node_id_is_derived_from_the_pod_name() {
        assert_eq!(node_of("sisyphus-0"), Ok(1));
        assert_eq!(node_of("my-store-12.peers.default.svc"), Ok(13));
        for wrong in [
            "",
            "sisyphus",
            "sisyphus-",
            "sisyphus-x",
            "a-18446744073709551615",
        ] {
            let error = node_of(wrong).unwrap_err().to_string();
            assert!(error.contains("--node NUMBER"), "{error}");
        }
    }

    #[test]
    fn a_cluster_can_be_configured_without_a_file() {
        let flags = [
            "--node-id-from-hostname",
            "--member=1=a:5,a:9; 2 = b:5, b:9",
            "--limit=tick_ms=7",
            "--limit=lease_reads=true",
        ];
        let config = load("", flags).unwrap().config;
        assert_eq!(config.node, NodeId(2));
        assert_eq!(config.member().client, "b:9");
        assert_eq!(config.limits.tick_ms, 7);
        assert!(config.limits.lease_reads);
    }

    #[test]
    fn a_joining_node_needs_a_name_and_advertised_addresses() {
        let joins = |flags: &str| load("", format!("--join=a:9,b:9 {flags}").split(' '));
        let config = joins("--name=d --advertise=d:5,d:9").unwrap().config;
        assert_eq!((config.node, config.join.len()), (NodeId(0), 2));
        assert_eq!(config.member().peer, "d:5");
        let error = joins("--advertise=d:5,d:9").unwrap_err().to_string();
        assert!(error.contains("--name NAME"), "{error}");
        let error = joins("--name=d").unwrap_err().to_string();
        assert!(error.contains("--advertise PEER,CLIENT"), "{error}");
    }

    #[test]
    fn an_initial_member_is_found_by_name_and_any_other_node_joins() {
        let file = "members = [{ id = 1, name = \"s-0\", peer = \"a:5\", client = \"a:9\" }]";
        let named = |flags: &str| load(file, flags.split(' ')).map(|settings| settings.config);
        let initial = named("--name=s-0 --advertise=s-0.peers:5,s-0.peers:9").unwrap();
        assert_eq!((initial.node, initial.join.len()), (NodeId(1), 0));
        let joining = named("--name=s-1 --advertise=s-1.peers:5,s-1.peers:9").unwrap();
        assert_eq!(
            (joining.node, joining.join),
            (NodeId(0), vec!["a:9".to_owned()])
        );
        let error = named("--name=s-1").unwrap_err().to_string();
        assert!(
            error.contains("\"s-1\" is not the name of an initial member")
                && error.contains("[\"s-0\"]"),
            "{error}"
        );
    }

    #[test]
    fn invalid_flags_are_reported_with_their_value() {
        let error = |flag: &str| load("", [flag]).unwrap_err().to_string();
        let text = error("--member=1=a:5");
        assert!(
            text.contains("\"1=a:5\"") && text.contains("ID=PEER,CLIENT"),
            "{text}"
        );
        let text = error("--limit=tick_ms");
        assert!(
            text.contains("--limit = tick_ms is not NAME=VALUE"),
            "{text}"
        );
    }
}
