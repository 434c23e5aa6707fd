//! Commands that describe the connection, the node or the commands. Clients send them when they connect.

use bytes::Bytes;

use super::{RespConnection, login::label};
use crate::{
    commands::{integer, keyword},
    frame::{Fallible, OK, RespFrame, error, shown},
    glob,
    machine::Caller,
    table::{COMMANDS, CommandKind, CommandSpec},
};

/// The version of Redis whose commands these are. Clients choose features by it.
pub(crate) const REDIS_VERSION: &str = "7.2.4";

/// The settings of Redis that clients ask for, with the values that describe this store.
const SETTINGS: [(&str, &str); 7] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "16"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", ""),
    ("save", ""),
];

/// Returns the error of a subcommand that does not exist, or has another number of words.
pub(crate) fn unknown_subcommand(words: &[Bytes]) -> RespFrame {
    let (name, subcommand) = (keyword(&words[0]).to_uppercase(), shown(&words[1]));
    error(format_args!(
        "unknown subcommand or wrong number of arguments for '{subcommand}' of {name}"
    ))
}

pub(crate) fn client(connection: &mut RespConnection, words: &[Bytes]) -> Fallible {
    let labels = &mut connection.labels;
    match (keyword(&words[1]).as_str(), &words[2..]) {
        ("id", []) => return Ok(RespFrame::Integer(connection.id as i64)),
        ("getname", []) => {
            let name = Some(labels.name.clone()).filter(|name| !name.is_empty());
            return Ok(name.map(Bytes::from).into());
        }
        ("info", []) => return Ok(RespFrame::text(client_line(connection))),
        ("setname", [name]) => labels.name = label(name, "Client names")?,
        ("setinfo", [name, text]) => match keyword(name).as_str() {
            "lib-name" => labels.library = label(text, "lib-name")?,
            "lib-ver" => labels.library_version = label(text, "lib-ver")?,
            _ => return Err(error(format_args!("Unrecognized option '{}'", shown(name)))),
        },
        // Neither clients nor keys are evicted for memory.
        ("no-evict" | "no-touch", [_]) => {}
        _ => return Err(unknown_subcommand(words)),
    }
    Ok(OK)
}

fn client_line(connection: &RespConnection) -> String {
    let (id, labels, resp) = (
        connection.id,
        &connection.labels,
        2 + u8::from(connection.is_resp3),
    );
    let user = match &connection.caller {
        Caller::User(user) => &user.name,
        _ => "default",
    };
    format!(
        "id={id} name={} db={} user={user} resp={resp} lib-name={} lib-ver={}\n",
        labels.name,
        connection.database.number(),
        labels.library,
        labels.library_version
    )
}

pub(crate) fn config(_: &mut RespConnection, words: &[Bytes]) -> Fallible {
    match (keyword(&words[1]).as_str(), &words[2..]) {
        ("get", patterns @ [_, ..]) => {
            let patterns = Vec::from_iter(patterns.iter().map(|pattern| keyword(pattern)));
            let matches = |name: &str, it: &String| glob::is_match(it.as_bytes(), name.as_bytes());
            let found = SETTINGS.into_iter();
            let found = found.filter(|(name, _)| patterns.iter().any(|it| matches(name, it)));
            Ok(RespFrame::map(
                found.map(|(name, value)| (name, RespFrame::text(value))),
            ))
        }
        ("set", _) => Err(error(
            "CONFIG SET is not supported: settings are flags of the server",
        )),
        _ => Err(unknown_subcommand(words)),
    }
}

pub(super) fn select(connection: &mut RespConnection, words: &[Bytes]) -> Fallible {
    connection.database = connection.server.settings.database.select(&words[1])?;
    Ok(OK)
}

/// WAIT and WAITAOF. A write is on the disks of a majority before its reply, so there is nothing to wait for.
pub(crate) fn wait(connection: &mut RespConnection, words: &[Bytes]) -> Fallible {
    words[1..].iter().try_for_each(|it| integer(it).map(drop))?;
    let others = RespFrame::count(connection.server.gateway.acknowledging_replicas());
    Ok(match words.len() {
        3 => others,
        _ => RespFrame::Array(vec![RespFrame::Integer(1), others]),
    })
}

pub(crate) fn command(words: &[Bytes]) -> Fallible {
    let subcommand = words.get(1).map(|word| keyword(word));
    let named = |names: &[Bytes]| match names {
        [] => Vec::from_iter(COMMANDS.iter().map(Some)),
        _ => Vec::from_iter(names.iter().map(|name| CommandSpec::named(name))),
    };
    Ok(
        match (subcommand.as_deref(), words.get(2..).unwrap_or_default()) {
            (None | Some("info"), names) => {
                let specs = named(names).into_iter();
                RespFrame::Array(
                    specs
                        .map(|spec| spec.map_or(RespFrame::Null, entry))
                        .collect(),
                )
            }
            (Some("docs"), names) => {
                let docs =
                    |it: &CommandSpec| RespFrame::map([("group", RespFrame::text(it.group))]);
                RespFrame::map(
                    named(names)
                        .into_iter()
                        .flatten()
                        .map(|it| (it.name, docs(it))),
                )
            }
            (Some("count"), []) => RespFrame::count(COMMANDS.len()),
            (Some("list"), []) => {
                RespFrame::Array(COMMANDS.iter().map(|it| RespFrame::text(it.name)).collect())
            }
            (Some("getkeys"), words @ [_, ..]) => RespFrame::Array(keys_of(words)?),
            _ => return Err(unknown_subcommand(words)),
        },
    )
}

/// Returns the description of a command, without categories, tips, key specifications and subcommands.
fn entry(spec: &CommandSpec) -> RespFrame {
    let flag = match spec.kind {
        _ if spec.writes() => Some("write"),
        CommandKind::Read(_) | CommandKind::Keyspace(_) => Some("readonly"),
        CommandKind::Script(..) => Some("movablekeys"),
        _ => None,
    };
    let (first, last, step) = spec.key_places;
    let number = |number: i32| RespFrame::Integer(number.into());
    let flags = RespFrame::Array(flag.map(RespFrame::status).into_iter().collect());
    let mut entry = vec![RespFrame::text(spec.name), number(spec.arity), flags];
    entry.extend([first, last, step].map(number));
    entry.resize(10, RespFrame::Array(Vec::new()));
    RespFrame::Array(entry)
}

fn keys_of(words: &[Bytes]) -> Fallible<Vec<RespFrame>> {
    let spec = CommandSpec::of(words)?;
    let keys = match spec.kind {
        CommandKind::Script(..) => crate::script::split_keys(words)?.0.to_vec(),
        _ => spec.keys(words).cloned().collect(),
    };
    Ok(keys.into_iter().map(RespFrame::Bulk).collect())
}
