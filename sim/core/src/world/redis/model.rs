//! A model of Redis' commands on strings, for keys that no other client uses and that do not expire meanwhile.

use std::collections::BTreeMap;

use super::session::RedisReply::{self, Array, Null, Text};

/// A reply that stands for any number above 0.
pub(super) const POSITIVE: &str = "a positive number";

/// The keys of all databases.
#[derive(Clone, Debug, Default)]
pub(super) struct RedisModel {
    keys: BTreeMap<(u8, String), StoredString>,
    /// The selected database.
    pub database: u8,
}

#[derive(Clone, Debug, Default)]
struct StoredString {
    value: Vec<u8>,
    has_deadline: bool,
}

fn ok() -> RedisReply {
    Text("OK".to_owned())
}

fn error() -> RedisReply {
    RedisReply::Error("ERR".to_owned())
}

fn number(number: impl ToString) -> RedisReply {
    Text(number.to_string())
}

fn flag(is_set: bool) -> RedisReply {
    number(u8::from(is_set))
}

fn text(bytes: &[u8]) -> RedisReply {
    Text(String::from_utf8_lossy(bytes).into_owned())
}

/// Returns the integer in a value. Redis accepts only the shortest form.
fn integer(value: &[u8]) -> Option<i64> {
    let parsed: i64 = str::from_utf8(value).ok()?.parse().ok()?;
    (parsed.to_string().as_bytes() == value).then_some(parsed)
}

fn index(word: &str) -> usize {
    word.parse().expect("the drawn indices are not negative")
}

impl RedisModel {
    /// Executes a command, and returns its reply. Of an error only the code counts.
    pub fn execute(&mut self, words: &[&str]) -> RedisReply {
        match *words {
            ["GET", key] => self.value(key),
            ["MGET", ref keys @ ..] => Array(keys.iter().map(|key| self.value(key)).collect()),
            ["STRLEN", key] => number(self.bytes(key).len()),
            ["GETRANGE", key, from, to] => {
                let bytes = self.bytes(key);
                let end = bytes.len().min(index(to) + 1);
                text(bytes.get(index(from)..end).unwrap_or_default())
            }
            ["GETBIT", key, "1"] => flag(self.bytes(key).first().is_some_and(|it| it & 0x40 != 0)),
            ["BITCOUNT", key] => number(
                self.bytes(key)
                    .iter()
                    .map(|it| it.count_ones())
                    .sum::<u32>(),
            ),
            ["EXISTS" | "TOUCH", ref keys @ ..] => {
                number(keys.iter().filter_map(|key| self.get(key)).count())
            }
            ["TYPE", key] => Text(self.get(key).map_or("none", |_| "string").to_owned()),
            ["TTL", key] => match self.get(key) {
                Some(found) if found.has_deadline => Text(POSITIVE.to_owned()),
                Some(_) => number(-1),
                None => number(-2),
            },
            ["KEYS", _] => {
                let own = self
                    .keys
                    .keys()
                    .filter(|(database, _)| *database == self.database);
                Array(own.map(|(_, key)| Text(key.clone())).collect())
            }
            ["SET", key, value, ref options @ ..] => self.set(key, value, options),
            ["SETEX", key, _, value] => self.set(key, value, &["EX"]),
            ["GETSET", key, value] => self.set(key, value, &["GET"]),
            ["SETNX", key, value] => flag(self.set(key, value, &["NX"]) != Null),
            ["MSETNX", a, _, b, _] if self.get(a).or(self.get(b)).is_some() => flag(false),
            [name @ ("MSET" | "MSETNX"), a, first, b, second] => {
                self.set(a, first, &[]);
                self.set(b, second, &[]);
                if name == "MSET" { ok() } else { flag(true) }
            }
            _ => self.change(words),
        }
    }

    /// Executes a command that changes a value in place, its deadline or its name.
    fn change(&mut self, words: &[&str]) -> RedisReply {
        match *words {
            ["APPEND", key, value] => self.overwrite(key, self.bytes(key).len(), value.as_bytes()),
            ["SETRANGE", key, from, value] => self.overwrite(key, index(from), value.as_bytes()),
            ["SETBIT", key, "1", bit] => {
                let old = self.bytes(key).first().copied().unwrap_or(0);
                self.overwrite(key, 0, &[old & !0x40 | if bit == "1" { 0x40 } else { 0 }]);
                flag(old & 0x40 != 0)
            }
            ["INCRBY", key, step] => {
                let old = self.get(key).map_or(Some(0), |it| integer(&it.value));
                let new = old
                    .zip(integer(step.as_bytes()))
                    .and_then(|(old, step)| old.checked_add(step));
                new.map_or_else(error, |new| {
                    self.set(key, &new.to_string(), &["KEEPTTL"]);
                    number(new)
                })
            }
            ["DEL" | "UNLINK", ref keys @ ..] => {
                number(keys.iter().filter_map(|key| self.take(key)).count())
            }
            ["GETDEL", key] => self.take(key).map_or(Null, |it| text(&it.value)),
            ["DELIFEQ", key, value] => {
                flag(self.value(key) == Text(value.to_owned()) && self.take(key).is_some())
            }
            ["EXPIRE", key, "0"] => flag(self.take(key).is_some()),
            ["EXPIRE", key, _] => flag(self.set_deadline(key, true).is_some()),
            ["EXPIRE", key, _, "NX"] => flag(self.set_deadline(key, true) == Some(false)),
            ["PERSIST", key] => flag(self.set_deadline(key, false) == Some(true)),
            ["GETEX", key, option, ..] => {
                self.set_deadline(key, option == "EX");
                self.value(key)
            }
            ["RENAME" | "RENAMENX", from, _] if self.get(from).is_none() => error(),
            ["RENAMENX" | "COPY", _, to] if self.get(to).is_some() => flag(false),
            [name @ ("RENAME" | "RENAMENX"), from, to] => {
                let moved = self.take(from);
                self.put(self.database, to, moved);
                if name == "RENAME" { ok() } else { flag(true) }
            }
            ["COPY", from, to, ..] => flag(self.put(self.database, to, self.get(from).cloned())),
            ["MOVE", key, to] => {
                let to = index(to) as u8;
                let is_free = !self.keys.contains_key(&(to, key.to_owned()));
                let moved = is_free.then(|| self.take(key)).flatten();
                flag(self.put(to, key, moved))
            }
            _ => unreachable!("no such command is drawn: {words:?}"),
        }
    }

    fn set(&mut self, key: &str, value: &str, options: &[&str]) -> RedisReply {
        let has = |option| options.contains(&option);
        let (old, shown) = (self.get(key), self.value(key));
        let is_done = !has(if old.is_some() { "NX" } else { "XX" });
        let new = StoredString {
            value: value.into(),
            has_deadline: has("EX") || has("KEEPTTL") && old.is_some_and(|it| it.has_deadline),
        };
        self.put(self.database, key, is_done.then_some(new));
        match is_done {
            _ if has("GET") => shown,
            true => ok(),
            false => Null,
        }
    }

    /// Writes bytes into a value, which is created or padded as needed. Returns its length.
    fn overwrite(&mut self, key: &str, from: usize, bytes: &[u8]) -> RedisReply {
        let value = &mut (self
            .keys
            .entry((self.database, key.to_owned()))
            .or_default())
        .value;
        let end = from + bytes.len();
        value.resize(value.len().max(end), 0);
        value[from..end].copy_from_slice(bytes);
        number(value.len())
    }

    /// Gives a key a deadline, or takes it away. Returns whether it had one; `None` if it does not exist.
    fn set_deadline(&mut self, key: &str, has_deadline: bool) -> Option<bool> {
        let found = self.keys.get_mut(&(self.database, key.to_owned()))?;
        Some(std::mem::replace(&mut found.has_deadline, has_deadline))
    }

    /// Stores a value, if there is one. Returns true then.
    fn put(&mut self, database: u8, key: &str, stored: Option<StoredString>) -> bool {
        stored
            .map(|it| self.keys.insert((database, key.to_owned()), it))
            .is_some()
    }

    fn take(&mut self, key: &str) -> Option<StoredString> {
        self.keys.remove(&(self.database, key.to_owned()))
    }

    fn get(&self, key: &str) -> Option<&StoredString> {
        self.keys.get(&(self.database, key.to_owned()))
    }

    fn bytes(&self, key: &str) -> &[u8] {
        self.get(key).map_or(&[], |it| &it.value)
    }

    fn value(&self, key: &str) -> RedisReply {
        self.get(key).map_or(Null, |it| text(&it.value))
    }
}
