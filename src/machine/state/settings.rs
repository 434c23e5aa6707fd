//! What operators have set for the whole cluster: users, roles and alarms.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    AuthChange, AuthStore, Machine, Members, Outcome, Reader, Refusal, Reply, Request,
    codec::{DecodeError, Decoder, put_varint},
    since,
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

impl Machine {
    /// Changes users and roles.
    pub(crate) fn change_users(&mut self, change: &AuthChange) -> Outcome {
        let changed = self.change_settings(|settings| settings.auth.apply(change));
        changed.map_err(Refusal::Auth)?;
        Ok(self.nothing_done())
    }

    /// Ends the alarms of members that have been removed.
    pub(crate) fn forget_alarms(&mut self, members: &Members) {
        let keeps_unnamed = self.state.version >= since::LASTING_ALARMS;
        let is_gone = |id: &NodeId| members.was_removed(*id) || id.0 == 0 && !keeps_unnamed;
        let gone: Vec<NodeId> = (self.state.settings.alarms.iter().copied())
            .filter(is_gone)
            .collect();
        for member in gone {
            self.change_settings(|settings| settings.alarms.remove(&member));
            let is_active = false;
            self.direct(Request::Alarm { member, is_active });
        }
        self.change_corruption_alarms(|corrupt| corrupt.retain(|id| !is_gone(id)));
    }

    /// Raises or ends the alarm that the state of a member was wrong. The reply tells whether the alarm has changed.
    pub(crate) fn set_corruption_alarm(&mut self, member: NodeId, is_active: bool) -> Reply {
        let succeeded = self.change_corruption_alarms(|corrupt| match is_active {
            true => corrupt.insert(member),
            false => corrupt.remove(&member),
        });
        Reply {
            succeeded,
            ..self.nothing_done()
        }
    }

    fn change_corruption_alarms<T>(
        &mut self,
        change: impl FnOnce(&mut BTreeSet<NodeId>) -> T,
    ) -> T {
        let corrupt = &mut self.state.corrupt;
        let changed = change(corrupt);
        self.view.send_modify(|view| view.corrupt = corrupt.clone());
        changed
    }

    /// Raises or ends the alarm of a member. The reply tells whether the alarm has changed.
    pub(crate) fn set_alarm(&mut self, member: NodeId, is_active: bool) -> Outcome {
        let changed = self.change_settings(|settings| match is_active {
            true => settings.alarms.insert(member),
            false => settings.alarms.remove(&member),
        });
        Ok(Reply {
            succeeded: changed,
            ..self.nothing_done()
        })
    }

    /// Changes the settings, and shows them to readers.
    fn change_settings<T>(&mut self, change: impl FnOnce(&mut ClusterSettings) -> T) -> T {
        let settings = Arc::make_mut(&mut self.state.settings);
        let changed = change(settings);
        let settings = self.state.settings.clone();
        self.view.send_modify(|view| view.settings = settings);
        self.recent.dispatcher.wake_all();
        changed
    }
}
