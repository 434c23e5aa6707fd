//! The contents of log entries.
//!
//! ```text
//! command   nothing                                                                   a no-op
//!           1 u8 | has id u8 | [client u64 | sequence varint] | wall time varint | txn
//!           2 u8 | members
//! members   format u8 = 1 | highest assigned id varint | count varint | member …
//! member    id varint | name bytes | peer bytes | gRPC bytes | HTTP bytes | started u8 | directory id u64
//! ```
//!
//! The encoding of a transaction has only been extended since. The wall time had no effect.

use bytes::Bytes;

use super::source::{flag, list, rest};
use crate::{
    cluster::{Member, Members},
    codec::{DecodeError, Decoder},
    machine::{Command, Request, carry_over},
    raft::Payload,
    types::{NodeId, RequestId},
};

const TXN: u8 = 1;
const MEMBERS: u8 = 2;

/// Converts the data of an entry that does not change the membership.
pub(super) fn convert(data: Bytes) -> Result<Payload, DecodeError> {
    let command = match data.is_empty() {
        true => None,
        false => Some(command(Decoder::new(data))?),
    };
    Ok(Payload::of_command(0, carry_over(command.as_ref())))
}

/// Converts the data that accompanies a membership: a list of members, or nothing.
pub(super) fn convert_context(context: Bytes) -> Result<Bytes, DecodeError> {
    match context.is_empty() {
        true => Ok(context),
        false => Ok(members(context)?.encode()),
    }
}

fn command(mut input: Decoder) -> Result<Command, DecodeError> {
    match input.u8("the kind of a command")? {
        TXN => {
            let id = match flag(&mut input)? {
                true => Some(RequestId {
                    client: input.u64("a client")?,
                    sequence: input.varint("a sequence")?,
                }),
                false => None,
            };
            input.varint("a wall time")?;
            let anonymous = [&[TXN, 0][..], &rest(&mut input)?].concat();
            let command = Command::decode(anonymous.into())?;
            Ok(Command { id, ..command })
        }
        MEMBERS => {
            let members = members(rest(&mut input)?)?;
            Ok(Command::anonymous(Request::Members(members)))
        }
        _ => Err(input.error("a command of an unknown kind")),
    }
}

/// Decodes a list of members.
pub(super) fn members(bytes: Bytes) -> Result<Members, DecodeError> {
    let mut input = Decoder::new(bytes);
    if input.u8("the format of a list of members")? != 1 {
        return Err(input.error("a list of members of an unknown format"));
    }
    let assigned = NodeId(input.varint("the highest assigned id")?);
    let listed = list(&mut input, member)?;
    input.finish()?;
    // The highest id stays assigned even if its member was removed.
    let ids: Vec<NodeId> = listed.iter().map(|member| member.id).collect();
    let mut members = Members::founding([Member::new(assigned)].into_iter().chain(listed));
    members.retain(|id| ids.contains(&id));
    // Applies the limits of a list, so that the node can read it.
    Members::decode(members.encode())
}

fn member(input: &mut Decoder) -> Result<Member, DecodeError> {
    let id = NodeId(input.varint("a member id")?);
    let mut text = || Ok(String::from_utf8_lossy(&input.bytes("a text")?).into_owned());
    // One address serves all clients now. The member announces it when it starts.
    let (name, peer, grpc, _http) = (text()?, text()?, text()?, text()?);
    let started = flag(input)?;
    Ok(Member {
        id,
        name,
        peer: peer.parse().ok(),
        client: grpc.parse().ok(),
        started,
        data_dir_id: input.u64("a directory id")?,
        // The first cluster version. It rises when all members have announced a later one.
        supported_version: started.into(),
    })
}
