//! `sicli config`: saved endpoints, certificates and users, by name.
//!
//! Invariants:
//! * No password is saved.
//! * The certificates and the user of a context go to other endpoints only if `--context` names it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    CommandError, CommandResult,
    common::Common,
    connect::with_ports,
    files,
    output::{Output, table},
    users::report,
};
use crate::client::Connections;

/// The context that `set` creates if none is named.
const DEFAULT: &str = "default";

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Save --server-url, --cacert, --cert, --key and --user in the current context, or in that of --context
    Set,
    /// Make a context the current one
    Use {
        /// Name of the context
        name: String,
    },
    /// List the contexts
    List,
    /// Delete a context
    Delete {
        /// Name of the context
        name: String,
    },
    /// Print the configuration with which a node runs, in the format of its file
    Show,
}

/// The contents of the file.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct SavedContexts {
    current: Option<String>,
    contexts: BTreeMap<String, SavedContext>,
}

/// The options for one cluster.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct SavedContext {
    endpoints: Vec<String>,
    cacert: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    user: Option<String>,
}

/// Fills the options that are not given from the context.
pub(super) fn apply(common: &mut Common) -> Result<(), CommandError> {
    let Some(file) = path().filter(|_| common.context.is_some() || common.endpoints.is_empty())
    else {
        return Ok(());
    };
    let mut saved = SavedContexts::load(&file)?;
    let Some(name) = common.context.clone().or(saved.current.take()) else {
        return Ok(());
    };
    let context = saved.take(&name)?;
    // A path in the file is relative to the file.
    let resolve = |path: Option<PathBuf>| path.map(|path| file.with_file_name("").join(path));
    if common.endpoints.is_empty() {
        common.endpoints = context.endpoints;
    }
    if common.cert.is_none() {
        (common.cert, common.key) = (resolve(context.cert), resolve(context.key));
    }
    common.cacert = common.cacert.take().or(resolve(context.cacert));
    common.user = common.user.take().or(context.user);
    Ok(())
}

/// Executes a command other than `show`.
pub(super) fn run(command: ConfigCommand, common: Common, output: &Output) -> CommandResult {
    let file = path().ok_or_else(|| {
        CommandError::usage("there is no directory for contexts: set HOME or SICLI_CONFIG")
    })?;
    let mut saved = SavedContexts::load(&file)?;
    let done = match command {
        ConfigCommand::Set => saved.set(common)?,
        ConfigCommand::Use { name } => {
            let context = saved.take(&name)?;
            saved.contexts.insert(name.clone(), context);
            format!("the current context is {}", saved.current.insert(name))
        }
        ConfigCommand::Delete { name } => {
            saved.take(&name)?;
            saved.current.take_if(|current| *current == name);
            format!("deleted the context {name}")
        }
        ConfigCommand::List => return saved.list(output),
        ConfigCommand::Show => unreachable!("the command needs a cluster"),
    };
    let text = toml::to_string(&saved).map_err(|error| CommandError::in_path(&file, error))?;
    files::replace(&file, text.as_bytes()).map_err(|error| CommandError::in_path(&file, error))?;
    report(&done, output)
}

/// Returns the path of the file; `None` without a home directory.
fn path() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let directory = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    variable("SICLI_CONFIG").or_else(|| Some(directory?.join("sicli/config.toml")))
}

impl SavedContexts {
    fn load(file: &Path) -> Result<SavedContexts, CommandError> {
        // The home directory of a service may belong to another user.
        let bytes = match files::read(file) {
            Err(_) if !file.exists() => Vec::new(),
            read => read.map_err(|error| CommandError::in_path(file, error))?,
        };
        let text =
            sisyphus_input::text(&bytes).map_err(|error| CommandError::in_path(file, error))?;
        toml::from_str(&text).map_err(|error| CommandError::in_path(file, error))
    }

    /// Removes a context, and returns it. Errors: it does not exist.
    fn take(&mut self, name: &str) -> Result<SavedContext, CommandError> {
        self.contexts.remove(name).ok_or_else(|| {
            let others = match Vec::from_iter(self.contexts.keys()) {
                names if names.is_empty() => String::new(),
                names => format!(", only {names:?}"),
            };
            CommandError::usage(format!(
                "there is no context {name:?}{others}: create it with `sicli config set --context {name} --server-url URL`"
            ))
        })
    }

    /// Saves the given options, and keeps the others. Returns what was done.
    fn set(&mut self, common: Common) -> Result<String, CommandError> {
        if common.user.as_ref().is_some_and(|user| user.contains(':')) {
            return Err(CommandError::usage(
                "passwords are not saved: use --user NAME, and type the password or set SISYPHUS_PASSWORD",
            ));
        }
        let name = (common.context.or(self.current.clone())).unwrap_or(DEFAULT.to_owned());
        let context = self.contexts.entry(name.clone()).or_default();
        if !common.endpoints.is_empty() {
            context.endpoints = common.endpoints;
        }
        Connections::new(&with_ports(&context.endpoints))
            .map_err(|reason| CommandError::usage(format!("--server-url: {reason}")))?;
        for (saved, given) in [
            (&mut context.cacert, common.cacert),
            (&mut context.cert, common.cert),
            (&mut context.key, common.key),
        ] {
            if let Some(file) = given {
                // Links are kept, because tools renew a certificate by changing one.
                let found = files::read(&file).and_then(|_| std::path::absolute(&file));
                *saved = Some(found.map_err(|error| CommandError::in_path(&file, error))?);
            }
        }
        context.user = common.user.or(context.user.take());
        Ok(match *self.current.get_or_insert(name.clone()) == name {
            true => format!("saved the current context, {name}"),
            false => format!(
                "saved the context {name}; `sicli config use {name}` makes it the current one"
            ),
        })
    }

    fn list(&self, output: &Output) -> CommandResult {
        let row = |(name, context): (&String, &SavedContext)| {
            let mark = if self.current.as_ref() == Some(name) {
                "*"
            } else {
                ""
            };
            let user = context.user.clone().unwrap_or_default();
            vec![
                mark.to_owned(),
                name.clone(),
                context.endpoints.join(","),
                user,
            ]
        };
        let rows = Vec::from_iter(self.contexts.iter().map(row));
        output.success(
            &table(&["current", "name", "endpoints", "user"], &rows),
            &json!(self),
        )
    }
}
