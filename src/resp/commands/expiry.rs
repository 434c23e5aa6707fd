//! Commands that set and read the times at which keys expire.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{integer, keyword, name_of};
use crate::{
    frame::{Fallible, RespFrame, error, shown},
    machine::Expiry,
    workspace::{StringValue, Workspace},
};

/// The meaning of a number that stands for a time.
#[derive(Clone, Copy)]
pub(super) struct TimeUnit {
    /// The milliseconds of 1.
    ms: i64,
    /// True if it counts from 1970, and not from now.
    is_absolute: bool,
}

/// The time for which a key is to live, in milliseconds. Unless it is positive, the key is deleted.
#[derive(Clone, Copy)]
pub(super) struct Lifetime(i64);

impl TimeUnit {
    pub fn of(is_in_ms: bool, is_absolute: bool) -> TimeUnit {
        let ms = if is_in_ms { 1 } else { 1_000 };
        TimeUnit { ms, is_absolute }
    }

    /// Returns the unit that the name of a command implies.
    pub fn of_command(name: &str) -> TimeUnit {
        let is_absolute = name.ends_with("at") || name.ends_with("time");
        TimeUnit::of(name.starts_with('p'), is_absolute)
    }
}

impl Lifetime {
    /// Parses a time of a command. Errors: it is no number, or its end is none in milliseconds since 1970.
    fn parse(keys: &Workspace, time: &[u8], unit: TimeUnit, command: &str) -> Fallible<Lifetime> {
        let (ms, now_ms) = (
            integer(time)?.checked_mul(unit.ms),
            keys.loaded.wall_ms as i64,
        );
        let end_ms = match unit.is_absolute {
            true => ms,
            false => ms.and_then(|ms| ms.checked_add(now_ms)),
        };
        let lifetime = end_ms.map(|end_ms| Lifetime(end_ms.saturating_sub(now_ms)));
        lifetime.ok_or_else(|| invalid_time(command))
    }

    /// Does the same for a time that must be positive.
    pub fn positive(
        keys: &Workspace,
        time: &[u8],
        unit: TimeUnit,
        command: &str,
    ) -> Fallible<Lifetime> {
        match integer(time)? {
            1.. => Lifetime::parse(keys, time, unit, command),
            _ => Err(invalid_time(command)),
        }
    }

    /// Writes a key with this lifetime.
    pub fn store(self, keys: &mut Workspace, key: &Bytes, bytes: Bytes) -> Fallible<()> {
        match self.0 {
            ..=0 => keys.delete(key).map(drop),
            ms => {
                let lease = Expiry::After(ms.unsigned_abs()).lease();
                keys.put(key, StringValue { bytes, lease })
            }
        }
    }
}

fn invalid_time(command: &str) -> RespFrame {
    error(format_args!("invalid expire time in '{command}' command"))
}

/// EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT.
pub(crate) fn expire(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let [nx, xx, gt, lt] = conditions(&words[3..])?;
    let name = name_of(words);
    let lifetime = Lifetime::parse(keys, &words[2], TimeUnit::of_command(&name), &name)?;
    let Some(value) = keys.get(&words[1])? else {
        return Ok(false.into());
    };
    let present = keys.remaining_ms(&value);
    // A key without a deadline lives longer than any other.
    let order = present.map_or(Ordering::Less, |ms| lifetime.0.cmp(&(ms as i64)));
    let is_refused = nx && present.is_some()
        || xx && present.is_none()
        || gt && !order.is_gt()
        || lt && !order.is_lt();
    if !is_refused {
        lifetime.store(keys, &words[1], value.bytes)?;
    }
    Ok((!is_refused).into())
}

/// Returns which of NX, XX, GT and LT the options contain.
fn conditions(options: &[Bytes]) -> Fallible<[bool; 4]> {
    let mut found = [false; 4];
    for option in options {
        let name = keyword(option);
        match ["nx", "xx", "gt", "lt"].iter().position(|it| *it == name) {
            Some(place) => found[place] = true,
            None => return Err(error(format_args!("Unsupported option {}", shown(option)))),
        }
    }
    match found {
        [true, xx, gt, lt] if xx || gt || lt => Err(error(
            "NX and XX, GT or LT options at the same time are not compatible",
        )),
        [_, _, true, true] => Err(error(
            "GT and LT options at the same time are not compatible",
        )),
        _ => Ok(found),
    }
}

/// TTL, PTTL, EXPIRETIME and PEXPIRETIME.
pub(crate) fn ttl(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let unit = TimeUnit::of_command(&name_of(words));
    let Some(value) = keys.peek(&words[1])? else {
        return Ok(RespFrame::Integer(-2));
    };
    let since_ms = if unit.is_absolute {
        keys.loaded.wall_ms
    } else {
        0
    };
    let rounded = |ms: u64| ((since_ms + ms) as i64 + unit.ms / 2) / unit.ms;
    Ok(RespFrame::Integer(
        keys.remaining_ms(&value).map_or(-1, rounded),
    ))
}

pub(crate) fn persist(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let value = keys.get(&words[1])?;
    let Some(value) = value.filter(|value| keys.remaining_ms(value).is_some()) else {
        return Ok(false.into());
    };
    keys.put(&words[1], StringValue::lasting(value.bytes))?;
    Ok(true.into())
}
