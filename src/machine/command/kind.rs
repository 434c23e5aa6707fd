//! The kinds of requests by their first byte, for callers that do not need the whole command.

use bytes::Bytes;

use super::{Command, CommandTag, FLAG_CLUSTER, FLAG_TAG, FLAG_USER, Request, Txn, decode::tag};
use crate::{
    cluster::Members,
    codec::{DecodeError, Decoder},
    machine::{CALLERS_VERSION, TEST_VERSION, since},
    mirror::{MIRROR_COMMAND, MirrorCommand},
    sharding::{SHARD_COMMAND, inner_command},
};

pub(super) const TXN: u8 = 1;
pub(super) const MEMBERS: u8 = 2;
pub(super) const COMPACT: u8 = 3;
pub(super) const CLUSTER_VERSION: u8 = 4;
/// A transaction with elements that cluster version 1 does not know.
pub(super) const EXTENDED_TXN: u8 = 5;
pub(super) const LEASE_GRANT: u8 = 6;
pub(super) const LEASE_REVOKE: u8 = 7;
pub(super) const LEASE_CHECKPOINT: u8 = 8;
pub(super) const AUTH: u8 = 9;
pub(super) const ALARM: u8 = 10;
/// An entry of release 0.1: a whole command follows, or nothing for a no-op. It is never proposed.
const CARRIED_OVER: u8 = 11;
pub(super) const UNSEAL: u8 = 12;
pub(super) const CORRUPTION_ALARM: u8 = 13;
/// A transaction that sorts or filters a range.
pub(super) const SELECTING_TXN: u8 = 14;
pub(super) const SEQUENCE: u8 = 16;
pub(super) const ENABLE_DEADLINES: u8 = 17;
/// A sequence with a put that keeps its value.
pub(super) const KEEPING_SEQUENCE: u8 = 18;
pub(super) const TEST: u8 = 255;

/// Returns the cluster version that introduced the kind and the header of an encoded command, or `None` if this software
/// does not know the kind.
pub fn version_of_command(data: &[u8]) -> Option<u32> {
    let of_kind = match *data.first()? {
        TXN | MEMBERS | COMPACT | CLUSTER_VERSION => 1,
        EXTENDED_TXN | LEASE_GRANT | LEASE_REVOKE | LEASE_CHECKPOINT => 2,
        AUTH | ALARM => CALLERS_VERSION,
        UNSEAL => since::ORIGINS,
        CORRUPTION_ALARM => since::CORRUPTION_ALARMS,
        SELECTING_TXN => since::WHOLE_RANGES,
        SHARD_COMMAND => return Some(since::SHARDS),
        SEQUENCE => since::SEQUENCES,
        ENABLE_DEADLINES => since::DEADLINES,
        KEEPING_SEQUENCE => since::REPEATED_VALUES,
        MIRROR_COMMAND => since::MIRRORS,
        TEST => TEST_VERSION,
        _ => return None,
    };
    let flags = data.get(1).unwrap_or(&0);
    Some(match flags & (FLAG_USER | FLAG_CLUSTER) {
        _ if flags & FLAG_TAG != 0 => of_kind.max(since::TAGS),
        0 => of_kind,
        _ => of_kind.max(CALLERS_VERSION),
    })
}

/// Returns the kind of a command with this transaction.
pub(super) fn kind_of_txn(txn: &Txn) -> u8 {
    match txn {
        _ if txn.selects() => SELECTING_TXN,
        _ if txn.is_extended() => EXTENDED_TXN,
        _ => TXN,
    }
}

/// Returns the kind of a command with this sequence.
pub(super) fn kind_of_sequence(txn: &Txn) -> u8 {
    match txn.keeps_values() {
        true => KEEPING_SEQUENCE,
        false => SEQUENCE,
    }
}

/// Returns the tag of an encoded command, or `None` if it has none.
pub fn tag_of_command(data: &Bytes) -> Option<CommandTag> {
    if data.first() == Some(&SHARD_COMMAND) {
        return own_tag(&inner_command(data)?);
    }
    own_tag(data)
}

fn own_tag(data: &Bytes) -> Option<CommandTag> {
    let has_tag = !is_carried_over(data) && data.get(1)? & FLAG_TAG != 0;
    has_tag.then(|| tag(&mut Decoder::new(data.slice(2..))).ok())?
}

/// Returns true if an encoded command is a transaction or a sequence.
pub fn is_txn(data: &[u8]) -> bool {
    matches!(
        data.first(),
        Some(&TXN | &EXTENDED_TXN | &SELECTING_TXN | &SEQUENCE | &KEEPING_SEQUENCE)
    )
}

/// Returns the number of revisions that an encoded command needs in a data shard.
pub fn revisions_of_command(data: &Bytes) -> u16 {
    let sequence =
        Some(data).filter(|data| matches!(data.first(), Some(&SEQUENCE | &KEEPING_SEQUENCE)));
    match sequence.map(|data| Command::decode(data.clone())) {
        Some(Ok(Command {
            request: Request::Sequence(txn),
            ..
        })) => txn.success.len() as u16,
        _ => 1,
    }
}

/// Returns true if an encoded command compacts the history.
pub fn is_compaction(data: &[u8]) -> bool {
    data.first() == Some(&COMPACT)
}

/// Returns true if an encoded command may change keys, leases or the history.
pub(crate) fn changes_data(data: &[u8]) -> bool {
    let kinds = [COMPACT, LEASE_GRANT, LEASE_REVOKE, ENABLE_DEADLINES];
    is_txn(data) || data.first().is_some_and(|kind| kinds.contains(kind))
}

/// Returns true if an encoded command changes users or roles on behalf of a client.
pub(crate) fn is_client_change_of_users(data: &[u8]) -> bool {
    matches!(data, [AUTH, flags, ..] if flags & FLAG_CLUSTER == 0)
}

/// Returns true if an encoded command raises or ends the alarm `CORRUPT`.
pub fn is_corruption_alarm(data: &[u8]) -> bool {
    data.first() == Some(&CORRUPTION_ALARM)
}

/// Returns true if an encoded command would add a directive for data shards, and can wait. The end of a lease cannot.
pub fn adds_directive(data: &[u8]) -> bool {
    matches!(
        data.first(),
        Some(&LEASE_GRANT | &AUTH | &COMPACT | &ALARM | &ENABLE_DEADLINES)
    )
}

/// Returns true if an encoded command adds a directive that a later one makes needless.
pub fn is_cancellable(data: &[u8]) -> bool {
    matches!(data.first(), Some(&LEASE_GRANT | &COMPACT))
}

/// Returns true if an encoded command may store a value, whichever of its branches is executed.
pub fn stores_values(data: &Bytes) -> bool {
    let command = Some(data).filter(|data| is_txn(data));
    match command.map(|data| Command::decode(data.clone())) {
        Some(Ok(Command {
            request: Request::Txn(txn) | Request::Sequence(txn),
            ..
        })) => txn.may_put(),
        _ => MirrorCommand::follows(data),
    }
}

/// Returns the list of members in an encoded command, or `None` if it is of another kind.
pub fn members_of_command(data: &Bytes) -> Option<Result<Members, DecodeError>> {
    let begin = usize::from(is_carried_over(data));
    if data.get(begin) != Some(&MEMBERS) {
        return None;
    }
    match Command::decode(data.slice(begin..)) {
        Ok(Command {
            request: Request::Members(members),
            ..
        }) => Some(Ok(members)),
        Ok(_) => None,
        Err(error) => Some(Err(error)),
    }
}

/// Encodes a command of release 0.1, or its no-op, as the data of an entry.
pub fn carry_over(command: Option<&Command>) -> Bytes {
    let encoded = command.map(Command::encode).unwrap_or_default();
    [&[CARRIED_OVER][..], &encoded].concat().into()
}

/// Returns true if the data of an entry is the result of [`carry_over`].
pub fn is_carried_over(data: &[u8]) -> bool {
    data.first() == Some(&CARRIED_OVER)
}

/// Decodes the result of [`carry_over`].
pub fn carried_command(data: &Bytes) -> Result<Option<Command>, DecodeError> {
    let mut input = Decoder::new(data.clone());
    if input.u8("the kind of a command")? != CARRIED_OVER {
        return Err(input.error("a command that was not carried over"));
    }
    let has_command = input.remaining() > 0;
    let command = has_command.then(|| Command::decode(data.slice(1..)));
    command.transpose()
}
