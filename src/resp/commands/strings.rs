//! Commands that read and write whole strings, or ranges of their bytes.

use std::ops::Range;

use bytes::Bytes;

use super::{
    expiry::{Lifetime, TimeUnit},
    integer, keyword, name_of, wrong_arity,
};
use crate::{
    frame::{Fallible, OK, RespFrame, error, syntax_error},
    workspace::{StringValue, Workspace},
};

/// The options of SET and GETEX.
#[derive(Default)]
struct SetOptions<'a> {
    /// `nx`, `xx` or `ifeq`, and the value of the last.
    condition: Option<(String, Option<&'a Bytes>)>,
    /// An option that concerns the expiry, and its time.
    expiry: Option<(String, Option<&'a Bytes>)>,
    returns_previous: bool,
}

impl<'a> SetOptions<'a> {
    fn parse(words: &'a [Bytes], is_set: bool) -> Fallible<SetOptions<'a>> {
        let (mut options, mut words) = (SetOptions::default(), words.iter());
        while let Some(word) = words.next() {
            let name = keyword(word);
            let (place, has_argument) = match (name.as_str(), is_set) {
                ("get", true) => {
                    options.returns_previous = true;
                    continue;
                }
                ("nx" | "xx", true) => (&mut options.condition, false),
                ("ifeq", true) => (&mut options.condition, true),
                ("keepttl", true) | ("persist", false) => (&mut options.expiry, false),
                ("ex" | "px" | "exat" | "pxat", _) => (&mut options.expiry, true),
                _ => return Err(syntax_error()),
            };
            let argument = has_argument.then(|| words.next().ok_or_else(syntax_error));
            if place.as_ref().is_some_and(|(other, _)| *other != name) {
                return Err(syntax_error());
            }
            *place = Some((name, argument.transpose()?));
        }
        Ok(options)
    }

    /// Returns the new lifetime; `None` if the options name no time.
    fn lifetime(&self, keys: &Workspace, command: &str) -> Fallible<Option<Lifetime>> {
        let Some((name, Some(time))) = &self.expiry else {
            return Ok(None);
        };
        let unit = TimeUnit::of(name.starts_with('p'), name.ends_with("at"));
        Lifetime::positive(keys, time, unit, command).map(Some)
    }
}

pub(crate) fn get(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    Ok(keys.value(&words[1])?.into())
}

pub(crate) fn mget(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let values = words[1..].iter().map(|key| Ok(keys.value(key)?.into()));
    values.collect::<Fallible<_>>().map(RespFrame::Array)
}

pub(crate) fn set(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (key, options) = (&words[1], SetOptions::parse(&words[3..], true)?);
    let lifetime = options.lifetime(keys, "set")?;
    let keeps_lease = options.expiry.is_some() && lifetime.is_none();
    let previous = match keeps_lease || options.returns_previous || options.condition.is_some() {
        true => keys.get(key)?,
        false => None,
    };
    let is_set = match &options.condition {
        None => true,
        Some((name, None)) => previous.is_some() == (name == "xx"),
        Some((_, expected)) => previous.as_ref().map(|it| &it.bytes) == *expected,
    };
    let bytes = words[2].clone();
    match lifetime {
        _ if !is_set => {}
        Some(lifetime) => lifetime.store(keys, key, bytes)?,
        None => {
            let kept = previous.as_ref().filter(|_| keeps_lease);
            let lease = kept.map_or(0, |it| it.lease);
            keys.put(key, StringValue { bytes, lease })?;
        }
    }
    Ok(match is_set {
        _ if options.returns_previous => previous.map(|it| it.bytes).into(),
        true => OK,
        false => RespFrame::Null,
    })
}

/// SETEX and PSETEX.
pub(crate) fn setex(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let name = name_of(words);
    let lifetime = Lifetime::positive(keys, &words[2], TimeUnit::of_command(&name), &name)?;
    lifetime.store(keys, &words[1], words[3].clone())?;
    Ok(OK)
}

pub(crate) fn getset(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let previous = keys.value(&words[1])?;
    keys.put(&words[1], StringValue::lasting(words[2].clone()))?;
    Ok(previous.into())
}

pub(crate) fn getdel(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let previous = keys.value(&words[1])?;
    keys.delete(&words[1])?;
    Ok(previous.into())
}

pub(crate) fn delifeq(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let is_equal = keys.value(&words[1])?.as_ref() == Some(&words[2]);
    Ok((is_equal && keys.delete(&words[1])?).into())
}

pub(crate) fn getex(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (key, options) = (&words[1], SetOptions::parse(&words[2..], false)?);
    let lifetime = options.lifetime(keys, "getex")?;
    let Some(value) = keys.get(key)? else {
        return Ok(RespFrame::Null);
    };
    match lifetime {
        Some(lifetime) => lifetime.store(keys, key, value.bytes.clone())?,
        None if options.expiry.is_some() && keys.remaining_ms(&value).is_some() => {
            keys.put(key, StringValue::lasting(value.bytes.clone()))?;
        }
        None => {}
    }
    Ok(RespFrame::Bulk(value.bytes))
}

pub(crate) fn mset(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    for [key, value] in pairs(words)? {
        keys.put(key, StringValue::lasting(value.clone()))?;
    }
    Ok(OK)
}

/// MSETNX and SETNX.
pub(crate) fn msetnx(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let mut are_absent = true;
    for [key, _] in pairs(words)? {
        are_absent &= keys.peek(key)?.is_none();
    }
    if are_absent {
        mset(keys, words)?;
    }
    Ok(are_absent.into())
}

fn pairs(words: &[Bytes]) -> Fallible<&[[Bytes; 2]]> {
    match words[1..].as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(wrong_arity(&name_of(words))),
    }
}

pub(crate) fn strlen(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let value = keys.value(&words[1])?;
    Ok(RespFrame::count(value.map_or(0, |value| value.len())))
}

pub(crate) fn append(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let mut value = keys.get(&words[1])?.unwrap_or_default();
    let length = value.bytes.len() + words[2].len();
    let mut bytes = keys.copy_for_change(&value.bytes, length as u64)?;
    bytes[value.bytes.len()..].copy_from_slice(&words[2]);
    value.bytes = bytes.into();
    keys.put(&words[1], value)?;
    Ok(RespFrame::count(length))
}

/// GETRANGE and SUBSTR.
pub(crate) fn getrange(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (first, last) = (integer(&words[2])?, integer(&words[3])?);
    let value = keys.value(&words[1])?.unwrap_or_default();
    // A slice would keep the whole value in memory.
    let part = &value[places(first, last, value.len())];
    keys.meter.charge_bytes(part.len())?;
    Ok(RespFrame::Bulk(Bytes::copy_from_slice(part)))
}

/// Returns the places from `first` to `last` among so many. Negative ones count from the end.
pub(super) fn places(first: i64, last: i64, count: usize) -> Range<usize> {
    let place = |index: i64| match index < 0 {
        true => count.saturating_sub(index.unsigned_abs() as usize),
        false => index as usize,
    };
    let range = place(first)..count.min(place(last).saturating_add(1));
    match range.is_empty() || last < first && first < 0 {
        true => 0..0,
        false => range,
    }
}

pub(crate) fn setrange(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let offset = u64::try_from(integer(&words[2])?).map_err(|_| error("offset is out of range"))?;
    let (mut value, part) = (keys.get(&words[1])?.unwrap_or_default(), &words[3]);
    if part.is_empty() {
        return Ok(RespFrame::count(value.bytes.len()));
    }
    let mut bytes = keys.copy_for_change(&value.bytes, offset + part.len() as u64)?;
    bytes[offset as usize..][..part.len()].copy_from_slice(part);
    let length = bytes.len();
    value.bytes = bytes.into();
    keys.put(&words[1], value)?;
    Ok(RespFrame::count(length))
}
