//! etcd's flags, `ETCD_*` variables and configuration file.
//!
//! One table (`table`) says what becomes of each setting of etcd 3.5 and 3.6. The parsers, the help and the manual all
//! read it. The settings pass through these steps:
//!
//! 1. `arguments` takes the flags from the command line: in Go's syntax under the name `etcd`, else beside our own.
//! 2. `sources` selects among flags, variables and the file (`file`) by etcd's precedence, and `value` parses the values.
//! 3. `translate` converts them to paths of our configuration file, `auto_tls` adds generated certificates, and `members` derives the
//!    members and addresses.
//!
//! Invariants:
//! * No setting is dropped without a line in the log. Those that could matter are warnings, which no log filter hides.
//! * A value appears in a message only if it cannot be a secret.
//! * Variables do not affect a node that has our own member settings, unless the program has the name `etcd`.
//!
//! Left out: etcd's subcommands `gateway` and `grpc-proxy`, which are other programs.

mod arguments;
mod auto_tls;
mod file;
mod manual;
mod members;
mod sources;
mod table;
mod translate;
mod value;
mod yaml;

use toml::{Table, Value};

use self::sources::GivenSettings;
use crate::{
    config::{Config, ConfigError},
    lifecycle::settings::Settings,
};

pub(super) use self::{
    arguments::{EtcdFlags, Invocation, is_program_name},
    manual::{help, manual, version},
    sources::{Notices, WARNINGS_TARGET},
};

/// Pairs of a path in the configuration file and a value. A later one overrides an earlier one.
type Paths = Vec<(String, Value)>;

/// The fields by which our own configuration says which member a node is.
const MEMBER_FIELDS: [&str; 5] = ["advertise", "join", "members", "node", "stateful_set"];

/// The greatest `history` without a unit that may be meant as hours: a week.
const HOURS_MAX: i64 = 168;

/// Loads the configuration from our file with the text `text`, our flags and variables `own`, and etcd's settings.
pub(super) fn load(
    text: &str,
    own: Paths,
    flags: EtcdFlags,
    notices: &mut Notices,
) -> Result<Settings, ConfigError> {
    let is_etcd = flags.is_etcd;
    let native = Config::merge(text, own.clone())?;
    notices
        .warnings
        .extend(native.get("history").and_then(doubtful_history));
    let member_field = MEMBER_FIELDS
        .into_iter()
        .find(|field| native.contains_key(*field));
    let settings = GivenSettings::read(flags, is_etcd || member_field.is_none(), notices)?;
    if settings.is_absent() && !is_etcd {
        return Settings::load(text, own);
    }
    let translated = translate::paths(&settings, notices)?;
    // The flags of the program's own name have the last word.
    let (lower, upper, winner) = match is_etcd {
        true => (own, translated, "etcd's"),
        false => (translated, own, "our own"),
    };
    for (path, value) in &lower {
        if upper
            .iter()
            .any(|other| other.0 == *path && other.1 != *value)
        {
            notices.warnings.push(format!(
                "`{path}` has both etcd's setting and our own; {winner} applies"
            ));
        }
    }
    let mut table = Config::merge(text, [lower, upper].concat())?;
    if is_etcd {
        set_defaults(&mut table);
    }
    auto_tls::derive(&settings, &mut table, notices);
    let initial_fault = match member_field {
        Some(field) => members::refuse_beside(&settings, field).map(|()| None)?,
        None => members::derive(&settings, &mut table, is_etcd, notices)?,
    };
    let mut loaded = Settings::load("", table.into_iter().collect())?;
    let startup = &mut loaded.startup;
    startup.force_new_cluster = settings.is_on("force-new-cluster");
    // Our own --trusted-ca-file implies --client-cert-auth. That of etcd only requires a certificate.
    startup.ignores_common_name |=
        settings.has("trusted-ca-file") && !loaded.config.tls.client.client_cert_auth;
    startup.initial_fault = initial_fault;
    Ok(loaded)
}

/// Returns a warning for a number of revisions that may be meant as hours.
fn doubtful_history(history: &Value) -> Option<String> {
    let number = history
        .as_integer()
        .or_else(|| history.as_str()?.parse().ok())?;
    (1..=HOURS_MAX).contains(&number).then(|| {
        format!(
            "`history` is {number}, which keeps that many revisions; etcd's --auto-compaction-retention means hours by it: for \
             that, write {number}h"
        )
    })
}

/// Fills the fields that nothing has set with etcd's defaults.
fn set_defaults(table: &mut Table) {
    let name = members::name(table);
    set_default(table, "data_dir", format!("{name}.etcd"));
    set_default(table, "history", "forever");
    set_default(table, "snapshot.format", "etcd");
    set_default(table, "startup.quota_bytes", translate::QUOTA_BYTES);
    set_default(table, "limits.value_bytes_max", translate::REQUEST_BYTES);
    set_default(table, "limits.tick_ms", translate::HEARTBEAT_MS);
    set_default(table, "limits.heartbeat_ticks", 1);
    set_default(
        table,
        "limits.election_ticks",
        translate::ELECTION_MS / translate::HEARTBEAT_MS,
    );
    let request_ms = translate::request_timeout_ms(translate::ELECTION_MS);
    set_default(table, "limits.request_timeout_ms", request_ms);
    set_default(
        table,
        "api.watch_progress_interval_ms",
        translate::WATCH_PROGRESS_MS,
    );
}

/// Returns the value at a dotted path.
fn get<'a>(table: &'a Table, path: &str) -> Option<&'a Value> {
    match path.split_once('.') {
        Some((section, rest)) => get(table.get(section)?.as_table()?, rest),
        None => table.get(path),
    }
}

/// Sets the value at a dotted path unless there is one. A section that is no table is left to the validation.
fn set_default(table: &mut Table, path: &str, value: impl Into<Value>) {
    let Some((section, rest)) = path.split_once('.') else {
        table.entry(path).or_insert(value.into());
        return;
    };
    if let Value::Table(section) = table.entry(section).or_insert(Table::new().into()) {
        set_default(section, rest, value);
    }
}

/// Removes the value at a dotted path, and returns it.
fn remove(table: &mut Table, path: &str) -> Option<Value> {
    match path.split_once('.') {
        Some((section, rest)) => remove(table.get_mut(section)?.as_table_mut()?, rest),
        None => table.remove(path),
    }
}
