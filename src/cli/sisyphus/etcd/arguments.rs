//! etcd's flags on the command line: in Go's syntax under the name `etcd`, or beside the flags of our commands.

use std::{collections::BTreeMap, ffi::OsString, path::Path, sync::LazyLock};

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use super::{
    table::{EtcdSetting, OBSOLETE_FLAGS},
    value::ValueKind,
};

/// The beginning of the ids that etcd's flags have in clap. It distinguishes them from our own.
const ID_PREFIX: &str = "etcd ";

/// The ids of all flags, which clap borrows for good.
static IDS: LazyLock<Vec<(String, &EtcdSetting)>> = LazyLock::new(|| {
    let ids = |setting: &'static EtcdSetting| {
        setting
            .names()
            .map(move |name| (format!("{ID_PREFIX}{name}"), setting))
    };
    EtcdSetting::all().flat_map(ids).collect()
});

/// The flags of etcd that were given.
#[derive(Clone, Debug, Default)]
pub(crate) struct EtcdFlags {
    /// True if the program was started under the name `etcd`.
    pub is_etcd: bool,
    /// The last value of each flag, by its name.
    pub(super) values: BTreeMap<String, String>,
    /// The flags that etcd itself ignores.
    pub(super) obsolete: Vec<String>,
}

/// The request in the arguments of `etcd`.
#[derive(Debug)]
pub(crate) enum Invocation {
    /// Print the flags.
    Help,
    /// Print the version.
    Version,
    /// Run a node, with etcd's flags and with further arguments for `serve`.
    Serve(EtcdFlags, Vec<String>),
}

/// Returns true if the first argument of the process names the program `etcd`.
pub(crate) fn is_program_name(first: &OsString) -> bool {
    Path::new(first)
        .file_name()
        .is_some_and(|name| name == "etcd")
}

impl Invocation {
    /// Parses the arguments after the program's name as Go does: `-name` or `--name`, with the value after `=`, or in the
    /// next argument unless it is a switch. The flags of `serve` are accepted too. Errors: the fault in words.
    pub fn parse(
        arguments: impl Iterator<Item = OsString>,
        serve: &Command,
    ) -> Result<Invocation, String> {
        let arguments: Result<Vec<_>, _> = arguments.map(OsString::into_string).collect();
        let mut arguments = arguments
            .map_err(|_| "an argument is not UTF-8")?
            .into_iter();
        let mut flags = EtcdFlags {
            is_etcd: true,
            ..EtcdFlags::default()
        };
        let mut own = Vec::new();
        while let Some(argument) = arguments.next() {
            if argument == "--" && arguments.len() == 0 {
                break;
            }
            let flag = argument
                .strip_prefix("--")
                .or_else(|| argument.strip_prefix('-'));
            let flag = flag.filter(|flag| !flag.is_empty()).ok_or_else(|| {
                format!("{argument:?} is not a valid flag: there are no subcommands, and a switch takes its value after `=`")
            })?;
            let (name, value) = match flag.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (flag, None),
            };
            let mut value_or_next = |value: Option<String>| {
                let value = value.or_else(|| arguments.next());
                value.ok_or_else(|| format!("flag needs an argument: --{name}"))
            };
            let ours = serve
                .get_arguments()
                .find(|arg| arg.get_long() == Some(name));
            match (name, EtcdSetting::named(name), ours) {
                ("h" | "help", ..) => return Ok(Invocation::Help),
                ("version", ..) if value.as_deref() == Some("false") => {}
                ("version", ..) => return Ok(Invocation::Version),
                (_, Some(setting), _) => {
                    let implied = (setting.kind == ValueKind::Switch).then(|| "true".to_owned());
                    flags
                        .values
                        .insert(name.to_owned(), value_or_next(value.or(implied))?);
                }
                _ if OBSOLETE_FLAGS.contains(&name) => flags.obsolete.push(name.to_owned()),
                (.., Some(arg)) if value.is_none() && is_switch(arg) => {
                    own.push(format!("--{name}"))
                }
                (.., Some(_)) => own.push(format!("--{name}={}", value_or_next(value)?)),
                _ => {
                    return Err(format!(
                        "flag provided but not defined: --{name}; `etcd --help` lists all"
                    ));
                }
            }
        }
        Ok(Invocation::Serve(flags, own))
    }
}

/// Returns true if one of our flags takes no separate value.
fn is_switch(arg: &Arg) -> bool {
    !arg.get_action().takes_values() || arg.is_require_equals_set()
}

impl Args for EtcdFlags {
    /// Adds the flags that the command does not have yet. So this type must be the last one among its arguments.
    fn augment_args(mut command: Command) -> Command {
        for (id, setting) in IDS.iter() {
            let name = &id[ID_PREFIX.len()..];
            if command
                .get_arguments()
                .any(|arg| arg.get_long() == Some(name))
            {
                continue;
            }
            let arg = Arg::new(id.as_str()).long(name).action(ArgAction::Append);
            command = command.arg(match (setting.name, setting.kind) {
                ("config-file", _) => arg
                    .value_name("FILE")
                    .help("Configuration file of etcd (YAML); etcd's flags and ETCD_* variables are accepted too"),
                (_, ValueKind::Switch) => arg.hide(true).value_name("BOOL").num_args(0..=1).require_equals(true).default_missing_value("true"),
                _ => arg.hide(true).value_name("VALUE").allow_negative_numbers(true),
            });
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        EtcdFlags::augment_args(command)
    }
}

impl FromArgMatches for EtcdFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<EtcdFlags, clap::Error> {
        let mut flags = EtcdFlags::default();
        for given in matches.ids().map(clap::Id::as_str) {
            if let Some(name) = given.strip_prefix(ID_PREFIX) {
                let last = matches.get_many::<String>(given).and_then(Iterator::last);
                flags
                    .values
                    .extend(last.map(|value| (name.to_owned(), value.clone())));
            }
        }
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = EtcdFlags::from_arg_matches(matches)?;
        Ok(())
    }
}
