//! Commands on keys of any type, and those without keys that scripts and transactions can use.

use bytes::Bytes;

use super::{integer, keyword, name_of, wrong_arity};
use crate::{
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
    let (from, to, mut overwrites, mut options) = (&words[1], &words[2], false, words[3..].iter());
    while let Some(option) = options.next() {
        match keyword(option).as_str() {
            "replace" => overwrites = true,
            "db" => check_database(options.next().ok_or_else(syntax_error)?)?,
            _ => return Err(syntax_error()),
        }
    }
    if from == to {
        return Err(same_key());
    }
    match keys.get(from)? {
        Some(value) if overwrites || keys.get(to)?.is_none() => keys.put(to, value)?,
        _ => return Ok(false.into()),
    }
    Ok(true.into())
}

/// MOVE, which has no other database to move to.
pub(crate) fn move_key(_: &mut Workspace, words: &[Bytes]) -> Fallible {
    check_database(&words[2])?;
    Err(same_key())
}

fn same_key() -> RespFrame {
    error("source and destination objects are the same")
}

fn check_database(number: &[u8]) -> Fallible<()> {
    match integer(number)? {
        0 => Ok(()),
        _ => Err(error("DB index is out of range")),
    }
}

pub(crate) fn select(words: &[Bytes]) -> Fallible {
    check_database(&words[1]).map(|()| OK)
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
