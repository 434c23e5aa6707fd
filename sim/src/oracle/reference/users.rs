//! The users of the reference store, by the rules of etcd.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    env::rare,
    machine::{
        Access, AuthChange, AuthError, AuthenticatedUser, Caller, KeyRange, Permission, ROOT,
        RangeEnd,
    },
    types::key_after,
};

/// The users and roles at one point of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReferenceUsers {
    /// True if clients must authenticate.
    pub is_enabled: bool,
    changes: u64,
    /// The key of tokens.
    pub secret: Bytes,
    /// The users by name.
    pub users: BTreeMap<String, ReferenceUser>,
    /// The permissions of each role, by the key and the end of their ranges.
    pub roles: BTreeMap<String, BTreeMap<(Bytes, Bytes), Access>>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReferenceUser {
    /// The hash of the password.
    pub password: Option<Bytes>,
    /// The names of the roles.
    pub roles: BTreeSet<String>,
    /// The revision of the users from which on logins are valid.
    pub(super) since: u64,
}

fn require(holds: bool, error: AuthError) -> Result<(), AuthError> {
    holds.then_some(()).ok_or(error)
}

impl ReferenceUsers {
    /// Returns the revision of the users.
    pub fn revision(&self) -> u64 {
        self.changes + 1
    }

    /// Applies a change. After an error the users must be discarded.
    pub(super) fn apply(&mut self, change: &AuthChange) -> Result<(), AuthError> {
        let is_new_revision = self.change(change)?;
        self.changes += u64::from(is_new_revision);
        require(
            self.bytes() <= rare::bound("the size of the users", 4 << 20, 400),
            AuthError::TooMany,
        )
    }

    fn change(&mut self, change: &AuthChange) -> Result<bool, AuthError> {
        use AuthError::*;
        let (since, is_enabled) = (self.revision() + 1, self.is_enabled);
        let keeps_root = |is_root: bool| require(!(is_enabled && is_root), InvalidManagement);
        match change {
            AuthChange::Enable { secret } => {
                let root = self.users.get(ROOT).ok_or(RootUserNotFound)?;
                require(root.roles.contains(ROOT), RootRoleNotGranted)?;
                if !is_enabled || self.secret.is_empty() {
                    (self.is_enabled, self.secret) = (true, secret.clone());
                }
                return Ok(false);
            }
            AuthChange::Disable => return Ok(std::mem::take(&mut self.is_enabled)),
            AuthChange::AddUser { name, password } => {
                require(!name.is_empty(), UserEmpty)?;
                let user = ReferenceUser {
                    password: password.clone(),
                    roles: BTreeSet::new(),
                    since,
                };
                require(self.users.insert(name.clone(), user).is_none(), UserExists)?;
            }
            AuthChange::DeleteUser(name) => {
                keeps_root(name == ROOT)?;
                self.users.remove(name).ok_or(UserNotFound)?;
            }
            AuthChange::SetPassword { name, password } => {
                let user = self.users.get_mut(name).ok_or(UserNotFound)?;
                (user.since, user.password) =
                    (since, user.password.as_ref().map(|_| password.clone()));
            }
            AuthChange::GrantRole { user, role } => {
                let user = self.users.get_mut(user).ok_or(UserNotFound)?;
                require(role == ROOT || self.roles.contains_key(role), RoleNotFound)?;
                return Ok(user.roles.insert(role.clone()));
            }
            AuthChange::RevokeRole { user, role } => {
                keeps_root(user == ROOT && role == ROOT)?;
                require(
                    self.users
                        .get_mut(user)
                        .ok_or(UserNotFound)?
                        .roles
                        .remove(role),
                    RoleNotGranted,
                )?;
            }
            AuthChange::AddRole(name) => {
                require(!name.is_empty(), RoleEmpty)?;
                require(
                    self.roles.insert(name.clone(), BTreeMap::new()).is_none(),
                    RoleExists,
                )?;
            }
            AuthChange::DeleteRole(name) => {
                keeps_root(name == ROOT)?;
                self.roles.remove(name).ok_or(RoleNotFound)?;
                for user in self.users.values_mut() {
                    user.roles.remove(name);
                }
            }
            AuthChange::GrantPermission { role, permission } => {
                let Permission {
                    key,
                    range_end,
                    access,
                } = permission.clone();
                let is_range = matches!(range_end[..], [] | [0]) || key < range_end;
                require(is_range && !key.is_empty(), InvalidManagement)?;
                self.roles
                    .get_mut(role)
                    .ok_or(RoleNotFound)?
                    .insert((key, range_end), access);
            }
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => {
                let role = self.roles.get_mut(role).ok_or(RoleNotFound)?;
                role.remove(&(key.clone(), range_end.clone()))
                    .ok_or(PermissionNotGranted)?;
            }
        }
        Ok(true)
    }

    /// Returns the size of the users and roles as they are stored, in bytes.
    fn bytes(&self) -> usize {
        let number = |number: u64| (number.max(1).ilog2() / 7 + 1) as usize;
        let text = |text: &[u8]| number(text.len() as u64) + text.len();
        let users = self.users.iter().map(|(name, user)| {
            let roles: usize = user.roles.iter().map(|role| text(role.as_bytes())).sum();
            text(name.as_bytes())
                + 1
                + user.password.as_deref().map_or(0, text)
                + number(user.since)
                + 1
                + roles
        });
        let roles = self.roles.iter().map(|(name, role)| {
            let ranges: usize = role
                .keys()
                .map(|(key, end)| text(key) + text(end) + 1)
                .sum();
            text(name.as_bytes()) + number(role.len() as u64) + ranges
        });
        1 + number(self.changes) + text(&self.secret) + 2 + users.chain(roles).sum::<usize>()
    }

    /// Returns the user of a caller; `None` if the caller may do everything. Errors: the caller may do nothing.
    fn restricted(&self, caller: &Caller) -> Result<Option<&ReferenceUser>, AuthError> {
        let client = match caller {
            _ if !self.is_enabled => return Ok(None),
            Caller::Cluster => return Ok(None),
            Caller::Anonymous => return Err(AuthError::UserEmpty),
            Caller::User(client) => client,
        };
        let user = self
            .users
            .get(&client.name)
            .filter(|user| user.since <= client.as_of);
        let user = user.ok_or(match client.as_of {
            AuthenticatedUser::BY_CERTIFICATE => AuthError::PermissionDenied,
            _ => AuthError::InvalidToken,
        })?;
        Ok(Some(user).filter(|user| !user.roles.contains(ROOT)))
    }

    /// Errors: the caller has not authenticated.
    pub fn check_login(&self, caller: &Caller) -> Result<(), AuthError> {
        self.restricted(caller).map(drop)
    }

    /// Errors: the caller is no administrator.
    pub fn check_root(&self, caller: &Caller) -> Result<(), AuthError> {
        require(
            self.restricted(caller)?.is_none(),
            AuthError::PermissionDenied,
        )
    }

    /// Errors: the caller does not have this access to all of these keys.
    pub fn check(&self, caller: &Caller, access: Access, keys: &KeyRange) -> Result<(), AuthError> {
        let Some(user) = self.restricted(caller)? else {
            return Ok(());
        };
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        let granted = roles
            .flatten()
            .filter(|(_, own)| [access, Access::ReadWrite].contains(own));
        let ranges: Vec<&(Bytes, Bytes)> = granted.map(|(range, _)| range).collect();
        // Walks through the range from permission to permission. The first key counts even in an empty range.
        let mut point = keys.start.clone();
        loop {
            let here = ranges.iter().filter(|(key, _)| *key <= point);
            if here.clone().any(|(_, end)| end[..] == [0]) {
                return Ok(());
            }
            let ends = here.map(|(key, end)| {
                if end.is_empty() {
                    key_after(key).into()
                } else {
                    end.clone()
                }
            });
            point = ends
                .max()
                .filter(|end| *end > point)
                .ok_or(AuthError::PermissionDenied)?;
            match &keys.end {
                RangeEnd::Single => return Ok(()),
                RangeEnd::Before(end) if *end <= point => return Ok(()),
                _ => {}
            }
        }
    }
}
