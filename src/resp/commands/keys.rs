//! Commands on keys of any type, and those without keys that scripts and transactions can use.

use bytes::Bytes;

use super::{keyword, name_of, wrong_arity};
use crate::{
    RedisDatabase,
    frame::{Fallible, OK, RespFrame, error, syntax_error},
    workspace::Workspace,
};

/// DEL and UNLINK.
pub(crate) fn del(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    count(words, |key| keys.delete(key))
}

/// EXISTS and TOUCH.
pub(crate) fn exists(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    count(words, |key| Ok(keys.peek(key)?.is_some()))
}

fn count(words: &[Bytes], mut counts: impl FnMut(&Bytes) -> Fallible<bool>) -> Fallible {
    let count =
        (words[1..].iter()).try_fold(0, |sum, key| counts(key).map(|it| sum + usize::from(it)));
    count.map(RespFrame::count)
}

pub(crate) fn key_type(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    Ok(RespFrame::status(match keys.peek(&words[1])? {
        Some(_) => "string",
        None => "none",
    }))
}

/// RENAME and RENAMENX.
pub(crate) fn rename(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (from, to, overwrites) = (&words[1], &words[2], name_of(words) == "rename");
    let value = keys.get(from)?.ok_or_else(|| error("no such key"))?;
    let moves = from != to && (overwrites || keys.get(to)?.is_none());
    if moves {
        keys.delete(from)?;
        keys.put(to, value)?;
    }
    Ok(if overwrites { OK } else { moves.into() })
}

pub(crate) fn copy(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let from = &words[1];
    let to = &words[2];
    let mut options = words[3..].iter();
    let mut overwrites = false;
    let mut target = keys.database.clone();
    while let Some(option) = options.next() {
        match keyword(option).as_str() {
            "replace" => overwrites = true,
            "db" => {
                let number = options.next().ok_or_else(syntax_error)?;
                target = keys.loaded.default_database.select(number)?;
            }
            _ => return Err(syntax_error()),
        }
    }
    copy_key(keys, from, (&target, to), overwrites).map(RespFrame::from)
}

pub(crate) fn move_key(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let name = &words[1];
    let target = keys.loaded.default_database.select(&words[2])?;
    Ok((copy_key(keys, name, (&target, name), false)? && keys.delete(name)?).into())
}

/// Copies a key with its deadline to a key of a database. Returns false if it is absent, or the other one exists and must stay.
fn copy_key(
    keys: &mut Workspace,
    from: &Bytes,
    (target, to): (&RedisDatabase, &Bytes),
    overwrites: bool,
) -> Fallible<bool> {
    if keys.database.stored(from) == target.stored(to) {
        return Err(error("source and destination objects are the same"));
    }
    let Some(value) = keys.get(from)? else {
        return Ok(false);
    };
    keys.within(target, |keys| {
        let is_free = overwrites || keys.peek(to)?.is_none();
        if is_free {
            keys.put(to, value)?;
        }
        Ok(is_free)
    })
}

/// READONLY and READWRITE. Every node serves reads and writes.
pub(crate) fn accept(_: &[Bytes]) -> Fallible {
    Ok(OK)
}

pub(crate) fn ping(words: &[Bytes]) -> Fallible {
    match words {
        [_] => Ok(RespFrame::status("PONG")),
        [_, _] => echo(words),
        _ => Err(wrong_arity("ping")),
    }
}

pub(crate) fn echo(words: &[Bytes]) -> Fallible {
    Ok(RespFrame::Bulk(words[1].clone()))
}

pub(crate) fn time(keys: &mut Workspace, _: &[Bytes]) -> Fallible {
    let now_ms = keys.loaded.wall_ms;
    let parts = [now_ms / 1_000, now_ms % 1_000 * 1_000];
    Ok(RespFrame::Array(
        parts.map(|it| RespFrame::text(it.to_string())).into(),
    ))
}
