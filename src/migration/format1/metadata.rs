//! The state of the state machine that is not in keys, as of its last flush.
//!
//! ```text
//! metadata   format u8 = 1 | term varint | index varint | revision varint | compacted varint | hash u64
//!            | membership | members bytes | count varint | session …
//! session    client u64 | sequence varint | last use varint | outcome bytes
//! outcome    format u8 = 1 | 0 u8 | succeeded u8 | revision varint | count varint | result …
//!            format u8 = 1 | kind u8 from 1 | a refusal, whose encoding has not changed
//! result     1 u8 | has previous u8 | [kv]                     put
//!            2 u8 | deleted varint | count varint | kv …       delete
//!            3 u8 | more u8 | keys varint | count varint | kv …   range
//! kv         key bytes | create revision varint | mod revision varint | version varint | value bytes
//! ```

use bytes::Bytes;

use super::{
    command::members,
    source::{flag, list},
};
use crate::{
    codec::{DecodeError, Decoder},
    machine::{
        CarriedSession, CarriedState, KeyValue, OpResult, Outcome, Page, Reply, decode_outcome,
    },
    raft::Membership,
    types::{LogPosition, RequestId},
};

/// The first bytes of an outcome that is not a refusal.
const REPLY: [u8; 2] = [1, 0];

/// Decodes metadata. `None` if it is empty, because nothing was flushed.
pub(super) fn decode(metadata: Bytes) -> Result<Option<CarriedState>, DecodeError> {
    if metadata.is_empty() {
        return Ok(None);
    }
    let mut input = Decoder::new(metadata);
    if input.u8("the format of the metadata")? != 1 {
        return Err(input.error("metadata of an unknown format"));
    }
    let applied = LogPosition {
        term: input.varint("a term")?,
        index: input.varint("an index")?,
    };
    let (revision, compacted) = (input.varint("a revision")?, input.varint("a revision")?);
    // The chain of 0.1 covers encodings that no longer exist, so it cannot be continued.
    input.u64("a hash")?;
    let state = CarriedState {
        applied,
        revision,
        compacted,
        membership: Membership::decode(&mut input)?,
        members: members(input.bytes("a list of members")?)?,
        sessions: list(&mut input, session)?,
    };
    input.finish()?;
    state.check()?;
    Ok(Some(state))
}

fn session(input: &mut Decoder) -> Result<CarriedSession, DecodeError> {
    Ok(CarriedSession {
        request: RequestId {
            client: input.u64("a client")?,
            sequence: input.varint("a sequence")?,
        },
        used: input.varint("an index")?,
        outcome: outcome(input.bytes("an outcome")?)?,
    })
}

fn outcome(bytes: Bytes) -> Result<Outcome, DecodeError> {
    if !bytes.starts_with(&REPLY) {
        return decode_outcome(bytes);
    }
    let mut input = Decoder::new(bytes.slice(REPLY.len()..));
    let reply = Reply {
        succeeded: flag(&mut input)?,
        revision: input.varint("a revision")?,
        results: list(&mut input, result)?,
    };
    input.finish()?;
    Ok(Ok(reply))
}

fn result(input: &mut Decoder) -> Result<OpResult, DecodeError> {
    Ok(match input.u8("a result")? {
        1 => OpResult::Put(flag(input)?.then(|| key_value(input)).transpose()?),
        2 => OpResult::Delete {
            deleted: input.varint("a number of deleted keys")?,
            previous: list(input, key_value)?,
        },
        3 => OpResult::Range(Page {
            more: flag(input)?,
            count: input.varint("a number of keys")?,
            kvs: list(input, key_value)?,
        }),
        _ => return Err(input.error("an unknown result")),
    })
}

fn key_value(input: &mut Decoder) -> Result<KeyValue, DecodeError> {
    Ok(KeyValue {
        key: input.bytes("a key")?,
        create_revision: input.varint("a create revision")?,
        mod_revision: input.varint("a mod revision")?,
        version: input.varint("a version")?,
        lease: 0,
        value: input.bytes("a value")?,
    })
}
