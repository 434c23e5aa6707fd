//! The users of the reference store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    machine::{
        Access, AuthChange, AuthenticatedUser, Caller, KeyRange, Op, Permission, ROOT, RangeEnd,
        Txn,
    },
    types::key_after,
};

/// The users and roles at one point of the log.
#[derive(Clone, Debug, Default)]
pub struct ReferenceUsers {
    is_enabled: bool,
    changes: u64,
    /// The users, with the number of changes when each was created.
    users: BTreeMap<String, (u64, BTreeSet<String>)>,
    roles: BTreeMap<String, Vec<Permission>>,
}

impl ReferenceUsers {
    /// Applies a change, or nothing if it is refused.
    pub fn apply(&mut self, change: &AuthChange) {
        let has_role = |roles: &BTreeMap<String, Vec<Permission>>, role: &str| {
            role == ROOT || roles.contains_key(role)
        };
        let is_change = match change {
            AuthChange::Enable { .. } => {
                self.is_enabled |=
                    (self.users.get(ROOT)).is_some_and(|(_, own)| own.contains(ROOT));
                false
            }
            AuthChange::AddUser { name, .. } => {
                let is_new = !self.users.contains_key(name);
                let user = (self.changes + 1, BTreeSet::new());
                self.users.entry(name.clone()).or_insert(user);
                is_new
            }
            AuthChange::DeleteUser(name) => self.users.remove(name).is_some(),
            AuthChange::GrantRole { user, role } => match self.users.get_mut(user) {
                Some((_, own)) if has_role(&self.roles, role) => own.insert(role.clone()),
                _ => false,
            },
            AuthChange::RevokeRole { user, role } => {
                let user = self.users.get_mut(user);
                user.is_some_and(|(_, own)| own.remove(role))
            }
            AuthChange::AddRole(name) => {
                let is_new = !self.roles.contains_key(name);
                self.roles.entry(name.clone()).or_default();
                is_new
            }
            AuthChange::DeleteRole(name) => {
                let existed = self.roles.remove(name).is_some();
                if existed {
                    for (_, own) in self.users.values_mut() {
                        own.remove(name);
                    }
                }
                existed
            }
            AuthChange::GrantPermission { role, permission } => {
                let Some(permissions) = self.roles.get_mut(role) else {
                    return;
                };
                permissions
                    .retain(|old| !is_same_range(old, &permission.key, &permission.range_end));
                permissions.push(permission.clone());
                true
            }
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => {
                let Some(permissions) = self.roles.get_mut(role) else {
                    return;
                };
                let before = permissions.len();
                permissions.retain(|old| !is_same_range(old, key, range_end));
                permissions.len() < before
            }
            // No workload sends them.
            AuthChange::Disable | AuthChange::SetPassword { .. } => false,
        };
        self.changes += u64::from(is_change);
    }

    /// Returns true if the caller may change users and roles. A node that does not know yet that there are any sends
    /// changes without their caller.
    pub fn may_administer(&self, caller: &Caller) -> bool {
        !self.is_enabled || *caller == Caller::Cluster
    }

    /// Returns true if a user may read these keys.
    pub fn may_read(&self, user: &AuthenticatedUser, keys: &KeyRange) -> bool {
        !self.is_enabled || self.may(user, keys, Access::Read)
    }

    /// Returns true if the caller may execute a transaction.
    pub fn may_execute(&self, caller: &Caller, txn: &Txn) -> bool {
        let user = match caller {
            _ if !self.is_enabled => return true,
            Caller::Cluster => return true,
            Caller::Anonymous => return false,
            Caller::User(user) => user,
        };
        let may_write = |keys: &KeyRange, want_previous: bool| {
            self.may(user, keys, Access::Write)
                && (!want_previous || self.may(user, keys, Access::Read))
        };
        let mut ops = txn.success.iter().chain(&txn.failure);
        ops.all(|op| match op {
            Op::Put {
                key, want_previous, ..
            } => may_write(&KeyRange::single(key.clone()), *want_previous),
            Op::Delete {
                keys,
                want_previous,
            } => may_write(keys, *want_previous),
            Op::Range(query) | Op::Select(query, _) => self.may(user, &query.keys, Access::Read),
            Op::PutLeased { .. } | Op::Txn(_) => false,
        })
    }

    /// Walks through the range from permission to permission.
    fn may(&self, user: &AuthenticatedUser, keys: &KeyRange, access: Access) -> bool {
        let Some((since, roles)) = self.users.get(&user.name) else {
            return false;
        };
        // The first change leads to revision 2.
        if since + 1 > user.as_of {
            return false;
        }
        let permissions = roles.iter().filter_map(|role| self.roles.get(role));
        let permissions = permissions.flatten();
        let permissions: Vec<&Permission> = permissions
            .filter(|permission| [access, Access::ReadWrite].contains(&permission.access))
            .collect();
        let end = match &keys.end {
            RangeEnd::Single => key_after(&keys.start).into(),
            RangeEnd::Before(end) => end.clone(),
            RangeEnd::Unbounded => return false,
        };
        let mut point = keys.start.clone();
        while point < end {
            let here = permissions.iter().filter(|own| own.key <= point);
            let ends = here.map(|own| match &own.range_end[..] {
                [] => key_after(&own.key).into(),
                [0] => end.clone(),
                _ => own.range_end.clone(),
            });
            match ends.max() {
                Some(next) if next > point => point = next,
                _ => return false,
            }
        }
        true
    }
}

fn is_same_range(permission: &Permission, key: &Bytes, range_end: &Bytes) -> bool {
    (&permission.key, &permission.range_end) == (key, range_end)
}
