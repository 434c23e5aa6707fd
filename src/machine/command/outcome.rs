//! Encoding and decoding of outcomes. `mod.rs` shows the layout.

use bytes::Bytes;

use super::{
    FLAG, KeyValue, OUTCOME_FORMAT, OpResult, Outcome, Page, Refusal, Reply, TXN_DEPTH_MAX,
    decode::{flags, list},
};
use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    machine::AuthError,
    types::RequestId,
};

/// The outcome as a session keeps it.
pub fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
    // Enough for a put.
    let mut out = Vec::with_capacity(32);
    out.push(OUTCOME_FORMAT);
    match outcome {
        Ok(reply) => {
            out.push(0);
            put_reply(&mut out, reply);
        }
        Err(refusal) => put_refusal(&mut out, refusal),
    }
    out
}

/// Reads an outcome back. Fails on anything that [`encode_outcome`] does not write.
pub fn decode_outcome(bytes: Bytes) -> Result<Outcome, DecodeError> {
    let mut input = Decoder::new(bytes);
    if input.u8("the format of an outcome")? != OUTCOME_FORMAT {
        return Err(input.error("an outcome of an unknown format"));
    }
    let outcome = match input.u8("the kind of an outcome")? {
        0 => Ok(reply(&mut input)?),
        kind => Err(refusal(&mut input, kind)?),
    };
    input.finish()?;
    Ok(outcome)
}

fn put_reply(out: &mut Vec<u8>, reply: &Reply) {
    out.push(u8::from(reply.succeeded) * FLAG);
    put_varint(out, reply.revision);
    put_varint(out, reply.results.len() as u64);
    reply
        .results
        .iter()
        .for_each(|result| put_result(out, result));
}

fn put_result(out: &mut Vec<u8>, result: &OpResult) {
    match result {
        OpResult::Put(previous) => {
            out.extend_from_slice(&[1, u8::from(previous.is_some()) * FLAG]);
            previous.iter().for_each(|kv| put_kv(out, kv));
        }
        OpResult::Delete { deleted, previous } => {
            out.push(2);
            put_varint(out, *deleted);
            put_kvs(out, previous);
        }
        OpResult::Range(page) => {
            out.extend_from_slice(&[3, u8::from(page.more) * FLAG]);
            put_varint(out, page.count);
            put_kvs(out, &page.kvs);
        }
        OpResult::Txn { succeeded, results } => {
            out.extend_from_slice(&[4, u8::from(*succeeded) * FLAG]);
            put_varint(out, results.len() as u64);
            results.iter().for_each(|result| put_result(out, result));
        }
    }
}

fn put_kvs(out: &mut Vec<u8>, kvs: &[KeyValue]) {
    put_varint(out, kvs.len() as u64);
    kvs.iter().for_each(|kv| put_kv(out, kv));
}

/// Appends a key with its value and revisions to `out`.
pub(crate) fn put_kv(out: &mut Vec<u8>, kv: &KeyValue) {
    put_bytes(out, &kv.key);
    put_varint(out, kv.create_revision);
    put_varint(out, kv.mod_revision);
    put_varint(out, kv.version);
    out.extend_from_slice(&kv.lease.to_le_bytes());
    put_bytes(out, &kv.value);
}

fn put_refusal(out: &mut Vec<u8>, refusal: &Refusal) {
    match refusal {
        Refusal::StaleRequest(request) => put_request(out, 1, request),
        Refusal::SessionExpired(request) => put_request(out, 2, request),
        Refusal::ReplyNotKept { request, revision } => {
            put_request(out, 3, request);
            put_varint(out, *revision);
        }
        Refusal::BadRevision {
            asked,
            compacted,
            latest,
        } => {
            out.push(4);
            for revision in [asked, compacted, latest] {
                put_varint(out, *revision);
            }
        }
        Refusal::DuplicateKey(key) => {
            out.push(5);
            put_bytes(out, key);
        }
        Refusal::ReplyTooLarge { bytes_max } => {
            out.push(6);
            put_varint(out, *bytes_max);
        }
        Refusal::TooManyChanges { keys_max } => {
            out.push(7);
            put_varint(out, *keys_max);
        }
        Refusal::TooManyReads { keys_max } => {
            out.push(9);
            put_varint(out, *keys_max);
        }
        Refusal::LeaseNotFound(id) => put_lease(out, 10, *id),
        Refusal::LeaseExists(id) => put_lease(out, 11, *id),
        Refusal::KeyNotFound(key) => {
            out.push(12);
            put_bytes(out, key);
        }
        Refusal::TooManyLeases { leases_max } => {
            out.push(13);
            put_varint(out, *leases_max);
        }
        Refusal::Auth(error) => out.extend_from_slice(&[14, error.number()]),
        Refusal::NoSpace => out.push(15),
        Refusal::VersionTooLow { needed, version } => {
            out.push(8);
            put_varint(out, (*needed).into());
            put_varint(out, (*version).into());
        }
    }
}

fn put_lease(out: &mut Vec<u8>, kind: u8, id: i64) {
    out.push(kind);
    out.extend_from_slice(&id.to_le_bytes());
}

fn put_request(out: &mut Vec<u8>, kind: u8, request: &RequestId) {
    out.push(kind);
    out.extend_from_slice(&request.client.to_le_bytes());
    put_varint(out, request.sequence);
}

fn reply(input: &mut Decoder) -> Result<Reply, DecodeError> {
    Ok(Reply {
        succeeded: flags(input, FLAG)? == FLAG,
        revision: input.varint("a revision")?,
        results: list(input, |input| result(input, TXN_DEPTH_MAX))?,
    })
}

fn result(input: &mut Decoder, depth: usize) -> Result<OpResult, DecodeError> {
    match input.u8("a result")? {
        1 => Ok(OpResult::Put(match flags(input, FLAG)? {
            0 => None,
            _ => Some(kv(input)?),
        })),
        2 => Ok(OpResult::Delete {
            deleted: input.varint("a number of deleted keys")?,
            previous: list(input, kv)?,
        }),
        3 => Ok(OpResult::Range(Page {
            more: flags(input, FLAG)? == FLAG,
            count: input.varint("a number of keys")?,
            kvs: list(input, kv)?,
        })),
        4 if depth > 0 => Ok(OpResult::Txn {
            succeeded: flags(input, FLAG)? == FLAG,
            results: list(input, |input| result(input, depth - 1))?,
        }),
        _ => Err(input.error("an unknown result")),
    }
}

/// Decodes a key with its value and revisions.
pub(crate) fn kv(input: &mut Decoder) -> Result<KeyValue, DecodeError> {
    Ok(KeyValue {
        key: input.bytes("a key")?,
        create_revision: input.varint("a create revision")?,
        mod_revision: input.varint("a mod revision")?,
        version: input.varint("a version")?,
        lease: input.u64("a lease")? as i64,
        value: input.bytes("a value")?,
    })
}

fn refusal(input: &mut Decoder, kind: u8) -> Result<Refusal, DecodeError> {
    Ok(match kind {
        1 => Refusal::StaleRequest(request(input)?),
        2 => Refusal::SessionExpired(request(input)?),
        3 => Refusal::ReplyNotKept {
            request: request(input)?,
            revision: input.varint("a revision")?,
        },
        4 => Refusal::BadRevision {
            asked: input.varint("a revision")?,
            compacted: input.varint("a revision")?,
            latest: input.varint("a revision")?,
        },
        5 => Refusal::DuplicateKey(input.bytes("a key")?),
        6 => Refusal::ReplyTooLarge {
            bytes_max: input.varint("a bound")?,
        },
        7 => Refusal::TooManyChanges {
            keys_max: input.varint("a bound")?,
        },
        8 => Refusal::VersionTooLow {
            needed: version(input)?,
            version: version(input)?,
        },
        9 => Refusal::TooManyReads {
            keys_max: input.varint("a bound")?,
        },
        10 => Refusal::LeaseNotFound(input.u64("a lease")? as i64),
        11 => Refusal::LeaseExists(input.u64("a lease")? as i64),
        12 => Refusal::KeyNotFound(input.bytes("a key")?),
        13 => Refusal::TooManyLeases {
            leases_max: input.varint("a bound")?,
        },
        14 => {
            let error = AuthError::of_number(input.u8("a number of an error")?);
            Refusal::Auth(error.ok_or_else(|| input.error("an unknown error about users"))?)
        }
        15 => Refusal::NoSpace,
        _ => return Err(input.error("an unknown refusal")),
    })
}

fn version(input: &mut Decoder) -> Result<u32, DecodeError> {
    let version = input.varint("a cluster version")?.try_into();
    version.map_err(|_| input.error("a cluster version beyond 32 bits"))
}

fn request(input: &mut Decoder) -> Result<RequestId, DecodeError> {
    Ok(RequestId {
        client: input.u64("the client of a request")?,
        sequence: input.varint("the sequence of a request")?,
    })
}
