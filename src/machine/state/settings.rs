//! What operators have set for the whole cluster: users, roles and alarms.

use std::collections::BTreeSet;

use crate::{
    AuthStore, Reader,
    codec::{DecodeError, Decoder, put_varint},
    types::NodeId,
};

/// The settings of a cluster. Part of the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSettings {
    /// The users and roles.
    pub auth: AuthStore,
    /// The members for which an operator has raised the alarm that there is no space. Puts are refused while there are any.
    /// The id 0 stands for all members.
    pub alarms: BTreeSet<NodeId>,
}

impl ClusterSettings {
    /// Returns true if there is a setting, or has ever been a user.
    pub(super) fn are_used(&self) -> bool {
        self.auth.was_used() || !self.alarms.is_empty()
    }

    /// Appends the settings to `out`: alarm member id varint* | users.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_members(out, &self.alarms);
        self.auth.encode(out);
    }

    /// Decodes settings.
    pub(crate) fn decode(input: &mut Decoder) -> Result<ClusterSettings, DecodeError> {
        let alarms = members(input)?;
        let auth = AuthStore::decode(input)?;
        Ok(ClusterSettings { auth, alarms })
    }
}

/// Appends the members that have an alarm to `out`.
pub(crate) fn put_members(out: &mut Vec<u8>, members: &BTreeSet<NodeId>) {
    put_varint(out, members.len() as u64);
    members.iter().for_each(|member| put_varint(out, member.0));
}

/// Decodes the members that have an alarm.
pub(crate) fn members(input: &mut Decoder) -> Result<BTreeSet<NodeId>, DecodeError> {
    let mut members = BTreeSet::new();
    for _ in 0..input.varint("a number of alarms")? {
        let member = NodeId(input.varint("a member")?);
        if members.last().is_some_and(|last| *last >= member) {
            return Err(input.error("alarms out of order"));
        }
        members.insert(member);
    }
    Ok(members)
}

impl Reader {
    /// Returns the members with an alarm for corruption.
    pub fn corruption_alarms(&self) -> BTreeSet<NodeId> {
        self.view.borrow().corrupt.clone()
    }
}
