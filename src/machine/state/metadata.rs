//! Encoding of the state that is not in keys: the storage engine's metadata, and the head of a snapshot.
//!
//! ```text
//! metadata  format u8 = 2, or 3 with leases, or 4 with settings too, or 5 with an origin, or 6 with a role,
//!           or 7 with deadlines, or 8 as a mirror or with a fence; the last two with a role if there is one
//!           | term varint | index varint | revision varint | compacted varint | hash u64
//!           | version varint | log time varint | revision times | membership | members bytes
//!           | evicted varint | sessions varint | session* | [leases] | [settings] | [origin | corrupt member varint*]
//!           | [flags u8 (1: deadlines) | mirror] | [role]
//! session   client u64 | sequence varint | used varint | outcome bytes     ascending by client
//! ```
//!
//! `raft/membership` draws the membership, `members` the list of members, `leases` the leases, `settings` the settings,
//! `mirror/state` the mirror, `sharding/role` the role.
//! Whoever stores or sends it has a checksum over it. An engine without metadata belongs to a machine that has applied nothing.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    FIRST_REVISION, State, origin::Origin, revision_times::RevisionTimes, session::Session,
    settings,
};
use crate::{
    ClusterSettings, MachineError, Members,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::flags,
    decode_outcome,
    lease::leases::Leases,
    mirror::MirrorState,
    raft::Membership,
    sharding::ShardRole,
    types::{LogPosition, Revision},
};

/// The format without leases. Software that supports no later cluster version than 1 reads only this.
const FORMAT: u8 = 2;
/// The format once there has been a lease.
const FORMAT_LEASES: u8 = 3;
/// The format while there are settings of the cluster.
const FORMAT_SETTINGS: u8 = 4;
/// The format of an imported or restored cluster, and while there is an alarm for corruption. Cluster version 4 has both.
const FORMAT_ORIGIN: u8 = 5;
/// The format from the beginning of a split on.
const FORMAT_SHARDS: u8 = 6;
/// The format once keys can have deadlines.
const FORMAT_DEADLINES: u8 = 7;
/// The format of a mirror, also after its promotion, and of a fenced cluster.
const FORMAT_MIRROR: u8 = 8;

/// The flag of that format for keys with deadlines.
const HAS_DEADLINES: u8 = 1;

impl State {
    /// Returns the earliest format that can hold the state.
    fn format(&self) -> u8 {
        match self {
            _ if self.mirror != MirrorState::default() => FORMAT_MIRROR,
            _ if self.leases.has_deadlines() => FORMAT_DEADLINES,
            _ if self.role.group().is_some() => FORMAT_SHARDS,
            _ if self.origin != Origin::default() || !self.corrupt.is_empty() => FORMAT_ORIGIN,
            _ if self.settings.are_used() => FORMAT_SETTINGS,
            _ if self.leases.were_used() => FORMAT_LEASES,
            _ => FORMAT,
        }
    }

    /// Encodes the state.
    pub fn encode(&self) -> Bytes {
        let sessions = self.sessions.iter();
        let mut out = Vec::with_capacity(64 + 48 * sessions.len());
        let format = self.format();
        out.push(format);
        put_varint(&mut out, self.applied.term);
        put_varint(&mut out, self.applied.index);
        put_varint(&mut out, self.revision);
        put_varint(&mut out, self.compacted);
        out.extend_from_slice(&self.hash.to_le_bytes());
        put_varint(&mut out, self.version.into());
        put_varint(&mut out, self.log_time_ms);
        self.revision_times.encode(&mut out);
        self.membership.encode(&mut out);
        put_bytes(&mut out, &self.members.encode());
        put_varint(&mut out, self.sessions.evicted);
        put_varint(&mut out, sessions.len() as u64);
        for (client, session) in sessions {
            out.extend_from_slice(&client.to_le_bytes());
            put_varint(&mut out, session.sequence);
            put_varint(&mut out, session.used);
            put_bytes(&mut out, &session.outcome);
        }
        if format >= FORMAT_LEASES {
            self.leases.encode(&mut out);
        }
        if format >= FORMAT_SETTINGS {
            self.settings.encode(&mut out);
        }
        if format >= FORMAT_ORIGIN {
            self.origin.encode(&mut out);
            settings::put_members(&mut out, &self.corrupt);
        }
        if format >= FORMAT_MIRROR {
            out.push(u8::from(self.leases.has_deadlines()) * HAS_DEADLINES);
            self.mirror.encode(&mut out);
        }
        self.role.encode(&mut out);
        out.into()
    }

    /// Decodes a state. Empty metadata is the state before the first entry.
    pub fn decode(metadata: Bytes) -> Result<State, DecodeError> {
        if metadata.is_empty() {
            return Ok(State::default());
        }
        let format = metadata.first().copied().unwrap_or(FORMAT);
        let mut input = Decoder::new(metadata);
        let mut state = State {
            applied: applied(&mut input)?,
            revision: input.varint("a revision")?,
            compacted: input.varint("a compacted revision")?,
            hash: input.u64("a hash")?,
            version: version(&mut input)?,
            log_time_ms: input.varint("a log time")?,
            revision_times: RevisionTimes::decode(&mut input)?,
            membership: Membership::decode(&mut input)?,
            members: members(&mut input)?,
            ..State::default()
        };
        if !(FIRST_REVISION..=state.revision).contains(&state.compacted) {
            return Err(input.error("a compacted revision that the store does not have"));
        }
        state.sessions.evicted = input.varint("the last use of an evicted session")?;
        for _ in 0..input.varint("a number of sessions")? {
            session(&mut input, &mut state)?;
        }
        if format >= FORMAT_LEASES {
            state.leases = Leases::decode(&mut input)?;
        }
        if format >= FORMAT_SETTINGS {
            state.settings = Arc::new(ClusterSettings::decode(&mut input)?);
        }
        if format >= FORMAT_ORIGIN {
            state.origin = Origin::decode(&mut input)?;
            state.corrupt = settings::members(&mut input)?;
        }
        state.leases.has_deadlines = format == FORMAT_DEADLINES;
        if format >= FORMAT_MIRROR {
            state.leases.has_deadlines = flags(&mut input, HAS_DEADLINES)? == HAS_DEADLINES;
            state.mirror = MirrorState::decode(&mut input)?;
        }
        if format == FORMAT_SHARDS || format >= FORMAT_DEADLINES && input.remaining() > 0 {
            state.role = ShardRole::decode(&mut input)?;
        }
        // A data shard counts by the log of the system group.
        let mut sessions = state.sessions.iter();
        if !state.role.phase().is_ordered()
            && sessions.any(|(_, session)| session.used > state.applied.index)
        {
            return Err(input.error("a session that no entry used"));
        }
        drop(sessions);
        if format != state.format() {
            return Err(input.error("a later format than necessary"));
        }
        input.finish()?;
        Ok(state)
    }
}

fn version(input: &mut Decoder) -> Result<u32, DecodeError> {
    match input.varint("a cluster version")?.try_into() {
        Ok(version) if version > 0 => Ok(version),
        _ => Err(input.error("a cluster version out of range")),
    }
}

/// Returns the last entry in the data with which this metadata is stored.
pub(crate) fn position(metadata: &Bytes) -> Result<LogPosition, MachineError> {
    if metadata.is_empty() {
        return Ok(LogPosition::default());
    }
    applied(&mut Decoder::new(metadata.clone())).map_err(bad_metadata)
}

/// Returns the compacted revision in metadata.
pub(crate) fn compacted(metadata: &Bytes) -> Result<Revision, MachineError> {
    if metadata.is_empty() {
        return Ok(FIRST_REVISION);
    }
    let mut input = Decoder::new(metadata.clone());
    let mut read = || {
        applied(&mut input)?;
        input.varint("a revision")?;
        input.varint("a compacted revision")
    };
    read().map_err(bad_metadata)
}

/// Returns the error of metadata that cannot be decoded.
pub(crate) fn bad_metadata(error: DecodeError) -> MachineError {
    MachineError::Record {
        what: "metadata".to_owned(),
        error,
    }
}

fn applied(input: &mut Decoder) -> Result<LogPosition, DecodeError> {
    if !matches!(
        input.u8("the format of a metadata")?,
        FORMAT..=FORMAT_MIRROR
    ) {
        return Err(input.error("a metadata of an unknown format"));
    }
    Ok(LogPosition {
        term: input.varint("a term")?,
        index: input.varint("an index")?,
    })
}

fn members(input: &mut Decoder) -> Result<Members, DecodeError> {
    let begin = input.offset();
    let bytes = input.bytes("a list of members")?;
    Members::decode(bytes).map_err(|error| DecodeError {
        offset: begin + error.offset,
        ..error
    })
}

fn session(input: &mut Decoder, state: &mut State) -> Result<(), DecodeError> {
    let client = input.u64("a client")?;
    let (sequence, used) = (input.varint("a sequence")?, input.varint("an index")?);
    let outcome = input.bytes("an outcome")?;
    let session = Session {
        sequence,
        used,
        outcome: outcome[..].into(),
    };
    if decode_outcome(outcome).is_err() {
        return Err(input.error("a session without an outcome"));
    }
    if state
        .sessions
        .iter()
        .next_back()
        .is_some_and(|(last, _)| last >= client)
    {
        return Err(input.error("sessions out of order"));
    }
    if !state.sessions.insert(client, session) {
        return Err(input.error("a session that no entry used"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::{
        machine::{Bounds, Refusal, encode_outcome},
        types::{NodeId, RequestId},
    };

    /// A state after some entries, of which each may carry a client's request.
    fn state(clients: &[Option<u64>]) -> State {
        let mut state = State::default();
        for (index, client) in (1..).zip(clients) {
            state.advance(LogPosition { term: 1, index }, 150 * index, &[], &[]);
            state.revision += 1;
            state
                .revision_times
                .record(state.log_time_ms, state.revision);
            state.membership = Membership::of_voters([NodeId(index)]);
            let peer = format!("p{index}:1").parse().unwrap();
            // A name that is taken is rejected, and nothing changes.
            let _ = state.members.add(&format!("n{}", index % 5), peer);
            if let Some(client) = *client {
                let request = RequestId {
                    client,
                    sequence: index,
                };
                let outcome = encode_outcome(&Err(Refusal::StaleRequest(request)));
                let bounds = Bounds::test_min();
                state
                    .sessions
                    .record(&bounds, request, index, &outcome, state.revision);
            }
        }
        state
    }

    proptest! {
        #[test]
        fn a_note_is_read_back(clients in vec(proptest::option::of(0..6_u64), 0..20)) {
            let state = state(&clients);
            let metadata = state.encode();
            prop_assert_eq!(position(&metadata).unwrap(), state.applied);
            prop_assert_eq!(State::decode(metadata), Ok(state));
        }

        #[test]
        fn a_damaged_note_is_refused_or_is_another(
            clients in vec(proptest::option::of(0..6_u64), 0..20),
            at: prop::sample::Index,
            byte: u8,
        ) {
            let mut metadata = state(&clients).encode().to_vec();
            *at.get_mut(&mut metadata) = byte;
            if let Ok(other) = State::decode(metadata.clone().into()) {
                prop_assert_eq!(other.encode(), metadata);
            }
        }

        #[test]
        fn a_cut_note_is_refused(
            clients in vec(proptest::option::of(0..6_u64), 0..20),
            at: prop::sample::Index,
        ) {
            let metadata = state(&clients).encode();
            // Nothing at all is a metadata: of a machine that has applied nothing.
            let cut = 1 + at.index(metadata.len() - 1);
            prop_assert!(State::decode(metadata.slice(..cut)).is_err());
        }
    }

    #[test]
    fn the_format_is_frozen() {
        let mut state = state(&[None, Some(7)]);
        state.hash = 0x0807_0605_0403_0201;
        // Its own format is frozen where it is drawn.
        state.members = Members::default();
        state.membership = Membership::default();
        let golden = [
            &[2, 1, 2, 3, 1, 1, 2, 3, 4, 5, 6, 7, 8][..],
            &[1, 0xac, 2, 2, 0x96, 1, 2, 0x96, 1, 1],
            &[0, 0, 0],
            &[3, 1, 0, 0, 0],
            &[1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 2],
            &[11, 1, 1, 7, 0, 0, 0, 0, 0, 0, 0, 2],
        ]
        .concat();
        assert_eq!(state.encode(), golden);
    }
}
