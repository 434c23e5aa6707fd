//! The membership of a shard as a value. Log entries, the base of a log and snapshots contain it.
//!
//! ```text
//! count varint · ids            voters     ascending, as varints
//! count varint · ids            outgoing
//! count varint · learners       each: id varint · aim u8 (0 stay, 1 vote, 2 replace · id varint)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use serde::Serialize;

use crate::codec::{DecodeError, Decoder, put_varint};
use crate::types::NodeId;

/// The largest number of members, voters and learners together. More would make every entry expensive for the
/// leader, and a list of this length is still small beside an append.
pub const MEMBERS_MAX: usize = 64;

/// The members of a shard. The default is empty: a node that is still to join a group knows no members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Membership {
    /// The replicas whose votes count.
    pub voters: BTreeSet<NodeId>,
    /// The voters of the previous membership while this one is joint (thesis §4.3): decisions then also need
    /// a majority of these. Empty otherwise.
    pub outgoing: BTreeSet<NodeId>,
    /// The replicas that receive all entries and are not counted, each with its aim. In a joint membership an
    /// outgoing voter may already be a learner.
    pub learners: BTreeMap<NodeId, Aim>,
}

/// The role that a learner gets when it has caught up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum Aim {
    /// It stays a learner.
    #[default]
    Stay,
    /// It becomes a voter.
    Vote,
    /// It becomes a voter in place of this one, which is removed in the same change.
    Replace(NodeId),
}

/// The content of a membership entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMembership {
    /// The membership that is in force from this entry on.
    pub membership: Membership,
    /// Additional data for the state machine (names, addresses), opaque here. Empty in changes that a leader
    /// makes by itself.
    pub context: Bytes,
}

impl Membership {
    /// Creates a membership with these voters and without learners.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> Membership {
        Membership {
            voters: voters.into_iter().collect(),
            ..Membership::default()
        }
    }

    /// Returns whether there are no members.
    pub fn is_empty(&self) -> bool {
        *self == Membership::default()
    }

    /// Returns whether decisions need two majorities.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns whether the vote of `id` counts, in either half.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// Returns whether `id` is a voter or a learner.
    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.learners.contains_key(&id)
    }

    /// Returns all replicas whose votes count, ascending.
    pub fn electors(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters.union(&self.outgoing).copied()
    }

    /// Returns all voters and learners, ascending.
    pub fn members(&self) -> BTreeSet<NodeId> {
        let learners = self.learners.keys().copied();
        self.electors().chain(learners).collect()
    }

    /// Checks the rules that every proposed or stored membership satisfies. Errors: the rule that is
    /// violated.
    pub fn check(&self) -> Result<(), &'static str> {
        let learns = |id: &NodeId| self.learners.contains_key(id);
        let members = self.members();
        match () {
            () if self.is_empty() => Ok(()),
            () if self.voters.is_empty() => Err("a membership without voters"),
            () if members.len() > MEMBERS_MAX => Err("a membership with too many members"),
            () if members.contains(&NodeId(0)) => Err("a membership with node 0"),
            () if self.voters.iter().any(learns) => Err("a voter that is also a learner"),
            () if self.voters == self.outgoing => Err("a joint membership with equal halves"),
            () => Ok(()),
        }
    }

    /// Appends the encoded membership to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_ids(out, &self.voters);
        put_ids(out, &self.outgoing);
        put_varint(out, self.learners.len() as u64);
        for (id, aim) in &self.learners {
            put_varint(out, id.0);
            match aim {
                Aim::Stay => out.push(0),
                Aim::Vote => out.push(1),
                Aim::Replace(voter) => {
                    out.push(2);
                    put_varint(out, voter.0);
                }
            }
        }
    }

    /// Decodes a membership. Errors: it violates a rule, or is not encoded exactly as `encode` does it.
    pub fn decode(input: &mut Decoder) -> Result<Membership, DecodeError> {
        let (voters, outgoing) = (ids(input)?, ids(input)?);
        let mut learners = BTreeMap::new();
        for _ in 0..count(input)? {
            let id = NodeId(input.varint("a learner")?);
            if learners
                .last_key_value()
                .is_some_and(|(last, _)| *last >= id)
            {
                return Err(input.error("learners out of order"));
            }
            learners.insert(id, aim(input)?);
        }
        let membership = Membership {
            voters,
            outgoing,
            learners,
        };
        membership.check().map_err(|what| input.error(what))?;
        Ok(membership)
    }
}

fn put_ids(out: &mut Vec<u8>, ids: &BTreeSet<NodeId>) {
    put_varint(out, ids.len() as u64);
    ids.iter().for_each(|id| put_varint(out, id.0));
}

fn ids(input: &mut Decoder) -> Result<BTreeSet<NodeId>, DecodeError> {
    let mut ids = BTreeSet::new();
    for _ in 0..count(input)? {
        let id = NodeId(input.varint("a member")?);
        if ids.last().is_some_and(|last| *last >= id) {
            return Err(input.error("members out of order"));
        }
        ids.insert(id);
    }
    Ok(ids)
}

fn count(input: &mut Decoder) -> Result<u64, DecodeError> {
    let count = input.varint("a number of members")?;
    if count > MEMBERS_MAX as u64 {
        return Err(input.error("too many members"));
    }
    Ok(count)
}

fn aim(input: &mut Decoder) -> Result<Aim, DecodeError> {
    match input.u8("a learner's aim")? {
        0 => Ok(Aim::Stay),
        1 => Ok(Aim::Vote),
        2 => Ok(Aim::Replace(NodeId(input.varint("a voter to replace")?))),
        _ => Err(input.error("an unknown aim")),
    }
}

impl fmt::Display for Membership {
    /// `n1 n2 n3`, `n1 n2 n4, leaving n1 n2 n3`, `n1 n2, learning n3 n4→vote`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &BTreeSet<NodeId>| {
            let ids: Vec<String> = ids.iter().map(NodeId::to_string).collect();
            ids.join(" ")
        };
        f.write_str(&list(&self.voters))?;
        if self.is_joint() {
            write!(f, ", leaving {}", list(&self.outgoing))?;
        }
        if !self.learners.is_empty() {
            f.write_str(", learning")?;
        }
        self.learners.iter().try_for_each(|(id, aim)| match aim {
            Aim::Stay => write!(f, " {id}"),
            Aim::Vote => write!(f, " {id}→vote"),
            &Aim::STANDBY => write!(f, " {id}→standby"),
            Aim::Replace(voter) => write!(f, " {id}→{voter}"),
        })
    }
}
