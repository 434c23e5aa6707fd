//! The write-ahead log of an etcd, as far as a restore writes it.
//!
//! ```text
//! file     frame* | zeros
//! frame    length u56 | 0x80 + the length of the padding, or 0, u8 | walpb.Record | padding       little-endian
//! ```
//!
//! The checksum of a record is the CRC-32C of the data of all records up to it. A restore writes the ids of the member and the
//! cluster, one entry of term 1 for each member, and at last a record that a snapshot covers these entries. An etcd that has
//! campaigned, voted or received an entry has written more.

use bytes::{Buf, Bytes};
use prost::Message;
use serde::Deserialize;

use super::RestoredError;

/// The kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const SNAPSHOT: i64 = 5;

/// The kind of an entry that changes the membership.
const CONF_CHANGE: i32 = 1;

/// The members that a restore has recorded.
#[derive(Debug, Default)]
pub(super) struct RestoredLog {
    /// etcd's id of the cluster, which follows from the token and the URLs of the members.
    pub cluster: u64,
    /// etcd's id of the member that the directory belongs to.
    pub own: u64,
    /// All members.
    pub members: Vec<LoggedMember>,
}

/// A member as etcd records it, in JSON.
#[derive(Debug, Deserialize)]
pub(super) struct LoggedMember {
    pub id: u64,
    #[serde(default)]
    pub name: String,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
}

#[derive(Message)]
struct WalRecord {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Message)]
struct WalMetadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

#[derive(Message)]
struct WalEntry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Message)]
struct WalConfChange {
    #[prost(bytes = "bytes", tag = "4")]
    member: Bytes,
}

#[derive(Message)]
struct WalHardState {
    #[prost(uint64, tag = "1")]
    term: u64,
}

#[derive(Message)]
struct WalSnapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
}

impl RestoredLog {
    /// Decodes the beginning of the first file of a log. Errors: it is not exactly what a restore writes.
    pub fn decode(mut bytes: Bytes) -> Result<RestoredLog, RestoredError> {
        let (mut log, mut checksum, mut covered) = (RestoredLog::default(), 0, 0);
        while let Some(record) = next_record(&mut bytes)? {
            checksum = crc32c::crc32c_append(checksum, &record.data);
            if checksum != record.checksum {
                return Err(damaged("checksum mismatch"));
            }
            match record.kind {
                METADATA => {
                    let ids: WalMetadata = message(record.data)?;
                    (log.own, log.cluster) = (ids.member, ids.cluster);
                }
                ENTRY if covered > 0 => return Err(RestoredError::HasRun),
                ENTRY => log.members.push(added_member(message(record.data)?)?),
                HARD_STATE if message::<WalHardState>(record.data.clone())?.term > 1 => {
                    return Err(RestoredError::HasRun);
                }
                SNAPSHOT => covered = message::<WalSnapshot>(record.data)?.index,
                _ => {}
            }
        }
        let has_own = log.members.iter().any(|member| member.id == log.own);
        match has_own && covered == log.members.len() as u64 {
            true => Ok(log),
            false => Err(damaged("it ends too early")),
        }
    }
}

/// Takes the next record; `None` at the end of the log.
fn next_record(bytes: &mut Bytes) -> Result<Option<WalRecord>, RestoredError> {
    let frame = bytes.try_get_u64_le().unwrap_or(0);
    if frame == 0 {
        return Ok(None);
    }
    let (length, padding) = (frame & (u64::MAX >> 8), frame >> 56 & 7);
    if length + padding > bytes.len() as u64 {
        return Err(damaged("a record is cut off"));
    }
    let record = message(bytes.split_to(length as usize))?;
    bytes.advance(padding as usize);
    Ok(Some(record))
}

fn added_member(entry: WalEntry) -> Result<LoggedMember, RestoredError> {
    if entry.kind != CONF_CHANGE || entry.term != 1 {
        return Err(RestoredError::HasRun);
    }
    let change: WalConfChange = message(entry.data)?;
    serde_json::from_slice(&change.member).map_err(|_| damaged("a member is invalid"))
}

fn message<M: Message + Default>(bytes: Bytes) -> Result<M, RestoredError> {
    M::decode(bytes).map_err(|_| damaged("a record is invalid"))
}

fn damaged(what: &str) -> RestoredError {
    RestoredError::Incomplete(format!("member/wal: {what}"))
}
