//! The table of all commands. COMMAND and the manual are made from it.

use bytes::Bytes;

use self::CommandKind::{
    Connection, Constant, Info, Keyspace, Local, Overwrite, Read, Script, Select, Write,
};
use crate::{
    commands::{bits, counters, expiry, keys, lcs, strings, wrong_arity},
    connection::{ConnectionCommand, RespConnection, describe},
    frame::{Fallible, RespFrame, error, shown},
    listing::KeyspaceCommand,
    machine::Access,
    workspace::Workspace,
};

/// The most words of a command without keys. It runs without a pause, and its reply may be many times as large.
const KEYLESS_WORDS_MAX: usize = 1_024;

/// A command on keys.
pub(crate) type KeyCommand = fn(&mut Workspace, &[Bytes]) -> Fallible;

/// The way in which a command is executed.
#[derive(Clone, Copy)]
pub(crate) enum CommandKind {
    /// It reads its keys.
    Read(KeyCommand),
    /// It reads and writes them.
    Write(KeyCommand),
    /// It writes them, and reads them only with certain options.
    Overwrite(KeyCommand),
    /// Its reply follows from its words.
    Constant(fn(&[Bytes]) -> Fallible),
    /// It runs a script, which is given by its digest, and which only reads, if these are true.
    Script(bool, bool),
    /// It concerns all keys. Transactions and scripts cannot have it.
    Keyspace(KeyspaceCommand),
    /// It reads or changes the connection or the node, without waiting.
    Local(fn(&mut RespConnection, &[Bytes]) -> Fallible),
    /// It chooses the database of the commands behind it, also in a transaction or a script.
    Select,
    /// It describes the node. Outside of a transaction it may wait for new figures.
    Info,
    /// It changes the state of the connection, and may wait.
    Connection(ConnectionCommand),
}

/// The part of a key that a command is likely to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyUse {
    /// None.
    Blind,
    /// Its revision and its deadline.
    Presence,
    Value,
}

/// A command.
pub(crate) struct CommandSpec {
    /// Its name in lower case.
    pub name: &'static str,
    /// The number of its words, or the negative of the least one.
    pub arity: i32,
    /// The places of its first and last key, and the distance between two. A last place of -1 is the last word.
    pub key_places: (i32, i32, i32),
    /// Its group in Redis' documentation.
    pub group: &'static str,
    pub kind: CommandKind,
}

const NO_KEYS: (i32, i32, i32) = (0, 0, 0);
const ONE: (i32, i32, i32) = (1, 1, 1);
const TWO: (i32, i32, i32) = (1, 2, 1);
const ALL: (i32, i32, i32) = (1, -1, 1);
const PAIRS: (i32, i32, i32) = (1, -1, 2);

macro_rules! commands {
    ($($name:literal $arity:literal $keys:ident $group:literal $kind:expr;)*) => {
        &[$(CommandSpec { name: $name, arity: $arity, key_places: $keys, group: $group, kind: $kind }),*]
    };
}

/// All commands, by name.
pub(crate) static COMMANDS: &[CommandSpec] = commands! {
    "append" 3 ONE "string" Write(strings::append);
    "auth" -2 NO_KEYS "connection" Connection(ConnectionCommand::Auth);
    "bitcount" -2 ONE "bitmap" Read(bits::bitcount);
    "client" -2 NO_KEYS "connection" Local(describe::client);
    "command" -1 NO_KEYS "server" Constant(describe::command);
    "config" -2 NO_KEYS "server" Local(describe::config);
    "copy" -3 TWO "generic" Write(keys::copy);
    "dbsize" 1 NO_KEYS "server" Keyspace(KeyspaceCommand::Size);
    "decr" 2 ONE "string" Write(counters::decr);
    "decrby" 3 ONE "string" Write(counters::decr);
    "del" -2 ALL "generic" Write(keys::del);
    "delifeq" 3 ONE "string" Write(strings::delifeq);
    "discard" 1 NO_KEYS "transactions" Connection(ConnectionCommand::Discard);
    "echo" 2 NO_KEYS "connection" Constant(keys::echo);
    "eval" -3 NO_KEYS "scripting" Script(false, false);
    "eval_ro" -3 NO_KEYS "scripting" Script(false, true);
    "evalsha" -3 NO_KEYS "scripting" Script(true, false);
    "evalsha_ro" -3 NO_KEYS "scripting" Script(true, true);
    "exec" 1 NO_KEYS "transactions" Connection(ConnectionCommand::Exec);
    "exists" -2 ALL "generic" Read(keys::exists);
    "expire" -3 ONE "generic" Write(expiry::expire);
    "expireat" -3 ONE "generic" Write(expiry::expire);
    "expiretime" 2 ONE "generic" Read(expiry::ttl);
    "flushall" -1 NO_KEYS "server" Keyspace(KeyspaceCommand::Flush);
    "flushdb" -1 NO_KEYS "server" Keyspace(KeyspaceCommand::Flush);
    "get" 2 ONE "string" Read(strings::get);
    "getbit" 3 ONE "bitmap" Read(bits::getbit);
    "getdel" 2 ONE "string" Write(strings::getdel);
    "getex" -2 ONE "string" Write(strings::getex);
    "getrange" 4 ONE "string" Read(strings::getrange);
    "getset" 3 ONE "string" Write(strings::getset);
    "hello" -1 NO_KEYS "connection" Connection(ConnectionCommand::Hello);
    "incr" 2 ONE "string" Write(counters::incr);
    "incrby" 3 ONE "string" Write(counters::incr);
    "incrbyfloat" 3 ONE "string" Write(counters::incrbyfloat);
    "info" -1 NO_KEYS "server" Info;
    "keys" 2 NO_KEYS "generic" Keyspace(KeyspaceCommand::Keys);
    "lcs" -3 TWO "string" Read(lcs::lcs);
    "mget" -2 ALL "string" Read(strings::mget);
    "move" 3 ONE "generic" Write(keys::move_key);
    "mset" -3 PAIRS "string" Overwrite(strings::mset);
    "msetnx" -3 PAIRS "string" Write(strings::msetnx);
    "multi" 1 NO_KEYS "transactions" Connection(ConnectionCommand::Multi);
    "persist" 2 ONE "generic" Write(expiry::persist);
    "pexpire" -3 ONE "generic" Write(expiry::expire);
    "pexpireat" -3 ONE "generic" Write(expiry::expire);
    "pexpiretime" 2 ONE "generic" Read(expiry::ttl);
    "ping" -1 NO_KEYS "connection" Constant(keys::ping);
    "psetex" 4 ONE "string" Overwrite(strings::setex);
    "pttl" 2 ONE "generic" Read(expiry::ttl);
    "quit" -1 NO_KEYS "connection" Connection(ConnectionCommand::Quit);
    "randomkey" 1 NO_KEYS "generic" Keyspace(KeyspaceCommand::Random);
    "readonly" 1 NO_KEYS "cluster" Constant(keys::accept);
    "readwrite" 1 NO_KEYS "cluster" Constant(keys::accept);
    "rename" 3 TWO "generic" Write(keys::rename);
    "renamenx" 3 TWO "generic" Write(keys::rename);
    "reset" 1 NO_KEYS "connection" Connection(ConnectionCommand::Reset);
    "scan" -2 NO_KEYS "generic" Keyspace(KeyspaceCommand::Scan);
    "script" -2 NO_KEYS "scripting" Connection(ConnectionCommand::Script);
    "select" 2 NO_KEYS "connection" Select;
    "set" -3 ONE "string" Overwrite(strings::set);
    "setbit" 4 ONE "bitmap" Write(bits::setbit);
    "setex" 4 ONE "string" Overwrite(strings::setex);
    "setnx" 3 ONE "string" Write(strings::msetnx);
    "setrange" 4 ONE "string" Write(strings::setrange);
    "strlen" 2 ONE "string" Read(strings::strlen);
    "substr" 4 ONE "string" Read(strings::getrange);
    "time" 1 NO_KEYS "server" Read(keys::time);
    "touch" -2 ALL "generic" Read(keys::exists);
    "ttl" 2 ONE "generic" Read(expiry::ttl);
    "type" 2 ONE "generic" Read(keys::key_type);
    "unlink" -2 ALL "generic" Write(keys::del);
    "unwatch" 1 NO_KEYS "transactions" Local(RespConnection::unwatch);
    "wait" 3 NO_KEYS "generic" Local(describe::wait);
    "waitaof" 4 NO_KEYS "generic" Local(describe::wait);
    "watch" -2 ALL "transactions" Connection(ConnectionCommand::Watch);
};

impl CommandSpec {
    /// Returns the command with a name.
    pub fn named(name: &[u8]) -> Option<&'static CommandSpec> {
        let lower = || name.iter().map(u8::to_ascii_lowercase);
        let place = COMMANDS.binary_search_by(|spec| spec.name.bytes().cmp(lower()));
        place.ok().map(|place| &COMMANDS[place])
    }

    /// Returns the command of these words. Errors: there is none, or it has another number of them.
    pub fn of(words: &[Bytes]) -> Fallible<&'static CommandSpec> {
        let spec = CommandSpec::named(&words[0]).ok_or_else(|| unknown(words))?;
        let wanted = spec.arity.unsigned_abs() as usize;
        if words.len() < wanted || spec.arity > 0 && words.len() > wanted {
            return Err(wrong_arity(spec.name));
        }
        if words.len() > KEYLESS_WORDS_MAX && spec.key_places == NO_KEYS && !spec.runs_on_keys() {
            return Err(error(format_args!(
                "'{}' has at most {KEYLESS_WORDS_MAX} words: divide it",
                spec.name
            )));
        }
        Ok(spec)
    }

    /// Returns its place in the table.
    pub fn place(&'static self) -> usize {
        (std::ptr::from_ref(self).addr() - COMMANDS.as_ptr().addr()) / size_of::<CommandSpec>()
    }

    /// Returns true if it is a command that may change keys.
    pub fn writes(&self) -> bool {
        matches!(
            self.kind,
            Write(_) | Overwrite(_) | Keyspace(KeyspaceCommand::Flush)
        )
    }

    /// Returns what it reads of its keys, with these words.
    pub fn key_use(&self, words: &[Bytes]) -> KeyUse {
        let is_time = |it: &Bytes| {
            [b"ex", b"px"]
                .iter()
                .any(|name| it.eq_ignore_ascii_case(*name))
        };
        match (self.kind, self.name, words) {
            (_, "set", [_, _, _, option, _]) if is_time(option) => KeyUse::Blind,
            (_, "set", [_, _, _, _, ..]) => KeyUse::Value,
            (Overwrite(_), ..) => KeyUse::Blind,
            (_, "del" | "unlink" | "exists" | "touch" | "type" | "setnx" | "msetnx", _)
            | (_, "ttl" | "pttl" | "expiretime" | "pexpiretime", _) => KeyUse::Presence,
            _ => KeyUse::Value,
        }
    }

    /// Returns the permissions of which it needs one for the key at a place among its keys; none if its words do not tell.
    pub fn access_to(&self, place: usize) -> &'static [Access] {
        match (self.kind, self.name, place) {
            // Only its run tells which of the two a script needs.
            (Script(..), ..) => &[Access::Read, Access::Write],
            (_, "copy", 0) => &[Access::Read],
            // The destination may be in another database.
            (_, "copy", _) => &[],
            _ if self.writes() => &[Access::Write],
            _ => &[Access::Read],
        }
    }

    /// Returns true if it runs on a workspace.
    pub fn runs_on_keys(&self) -> bool {
        matches!(self.kind, Read(_) | Write(_) | Overwrite(_) | Script(..))
    }

    /// Returns the keys among its words.
    pub fn keys<'a>(&self, words: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        let (first, last, step) = self.key_places;
        let keys = match usize::try_from(last) {
            _ if first == 0 => &[],
            Ok(last) => &words[first as usize..=last],
            Err(_) => &words[first as usize..],
        };
        keys.iter().step_by(step.max(1) as usize)
    }

    /// Returns the label of its operation in metrics.
    pub fn operation(&self) -> &'static str {
        match self.kind {
            Script(..) | Connection(ConnectionCommand::Exec) => "txn",
            _ if matches!(self.name, "del" | "unlink" | "flushdb" | "flushall") => "delete",
            Read(_) | Keyspace(_) => "range",
            Write(_) | Overwrite(_) => "put",
            Constant(_) | Local(_) | Select | Info | Connection(_) => "other",
        }
    }
}

fn unknown(words: &[Bytes]) -> RespFrame {
    let mut arguments = String::new();
    for word in &words[1..] {
        if arguments.len() >= 128 {
            break;
        }
        arguments += &format!("'{}' ", shown(word));
    }
    let name = shown(&words[0]);
    error(format_args!(
        "unknown command '{name}', with args beginning with: {arguments}"
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_command_is_found_by_its_name() {
        for (place, spec) in COMMANDS.iter().enumerate() {
            let found = CommandSpec::named(spec.name.to_uppercase().as_bytes());
            assert_eq!(found.map(CommandSpec::place), Some(place));
        }
    }

    #[test]
    fn the_manual_has_the_table() {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for spec in COMMANDS {
            groups
                .entry(spec.group)
                .or_default()
                .push(spec.name.to_uppercase());
        }
        let row = |(group, names): (&str, Vec<_>)| format!("| {group} | {} |\n", names.join(", "));
        let rows: String = groups.into_iter().map(row).collect();
        let table = format!("| group | commands |\n|---|---|\n{rows}\n");
        let manual = include_str!("../../docs/redis.md");
        assert!(
            manual.contains(&table),
            "put this into docs/redis.md:\n{table}"
        );
    }
}
