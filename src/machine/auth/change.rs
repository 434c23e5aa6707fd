//! Changes of users and roles.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;

use super::{AuthError, AuthStore, ROOT, User};
use crate::env::rare;

/// The most bytes of all users and roles together. They are stored with every flush.
pub(super) const BYTES_MAX: usize = 4 << 20;

/// A change of users and roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthChange {
    /// Requires clients to authenticate.
    Enable {
        /// The key for tokens, drawn at random.
        secret: Bytes,
    },
    /// Serves all clients again.
    Disable,
    /// Creates a user.
    AddUser {
        /// The name.
        name: String,
        /// The bcrypt hash of the password; `None` for a user who authenticates by a certificate.
        password: Option<Bytes>,
    },
    /// Removes a user.
    DeleteUser(String),
    /// Replaces the password of a user.
    SetPassword {
        /// The user.
        name: String,
        /// The bcrypt hash of the password.
        password: Bytes,
    },
    /// Gives a role to a user.
    GrantRole {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// Takes a role from a user.
    RevokeRole {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// Creates a role.
    AddRole(String),
    /// Removes a role, also from all users.
    DeleteRole(String),
    /// Adds a permission to a role, or replaces the one for the same range.
    GrantPermission {
        /// The role.
        role: String,
        /// The permission.
        permission: Permission,
    },
    /// Removes the permission for a range from a role.
    RevokePermission {
        /// The role.
        role: String,
        /// The first key of the range.
        key: Bytes,
        /// Its end, as in [`Permission`].
        range_end: Bytes,
    },
}

/// The permission to access a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// The first key.
    pub key: Bytes,
    /// The excluded end of the range. Empty for a single key, a zero byte for no end.
    pub range_end: Bytes,
    /// The kind of access.
    pub access: Access,
}

/// A kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reading and watching.
    Read,
    /// Writing and deleting.
    Write,
    /// Both.
    ReadWrite,
}

impl Access {
    /// Returns true if this kind permits `wanted`.
    pub(super) fn includes(self, wanted: Access) -> bool {
        self == wanted || self == Access::ReadWrite
    }
}

/// For auditors: without passwords and secrets.
impl fmt::Display for AuthChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = |key: &Bytes, end: &Bytes| {
            let [key, end] = [key, end].map(|bytes| bytes.escape_ascii().to_string());
            format!("{key:?} to {end:?}")
        };
        match self {
            AuthChange::Enable { .. } => f.write_str("enabled authentication"),
            AuthChange::Disable => f.write_str("disabled authentication"),
            AuthChange::AddUser { name, .. } => write!(f, "added user {name:?}"),
            AuthChange::DeleteUser(name) => write!(f, "deleted user {name:?}"),
            AuthChange::SetPassword { name, .. } => write!(f, "changed the password of {name:?}"),
            AuthChange::GrantRole { user, role } => write!(f, "granted role {role:?} to {user:?}"),
            AuthChange::RevokeRole { user, role } => {
                write!(f, "revoked role {role:?} from {user:?}")
            }
            AuthChange::AddRole(name) => write!(f, "added role {name:?}"),
            AuthChange::DeleteRole(name) => write!(f, "deleted role {name:?}"),
            AuthChange::GrantPermission { role, permission } => {
                let range = range(&permission.key, &permission.range_end);
                let access = permission.access;
                write!(f, "granted {access:?} of {range} to role {role:?}")
            }
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => {
                let range = range(key, range_end);
                write!(f, "revoked the permission for {range} from role {role:?}")
            }
        }
    }
}

impl AuthStore {
    /// Returns the largest size of the users and roles, in bytes.
    #[doc(hidden)]
    pub fn bytes_max() -> usize {
        rare::bound("the size of the users", BYTES_MAX, 400)
    }

    /// Applies a change. Errors: it is refused, and nothing has changed.
    pub(crate) fn apply(&mut self, change: &AuthChange) -> Result<(), AuthError> {
        let mut changed = self.clone();
        if changed.try_apply(change)? {
            changed.changes += 1;
            changed.update_permitted();
        }
        if changed.bytes() > AuthStore::bytes_max() {
            return Err(AuthError::TooMany);
        }
        *self = changed;
        Ok(())
    }

    /// Applies a change to a copy. Returns true if it counts as a new revision, as in etcd.
    fn try_apply(&mut self, change: &AuthChange) -> Result<bool, AuthError> {
        let next = self.revision() + 1;
        match change {
            AuthChange::Enable { secret } => {
                if !self.is_enabled {
                    let root = self.users.get(ROOT).ok_or(AuthError::RootUserNotFound)?;
                    if !root.roles.contains(ROOT) {
                        return Err(AuthError::RootRoleNotGranted);
                    }
                    self.secret = Bytes::new();
                }
                // A cluster that was imported or restored has none.
                if self.secret.is_empty() {
                    self.secret = secret.clone();
                }
                self.is_enabled = true;
                return Ok(false);
            }
            AuthChange::Disable => return Ok(std::mem::take(&mut self.is_enabled)),
            AuthChange::AddUser { name, password } => {
                if name.is_empty() {
                    return Err(AuthError::UserEmpty);
                }
                if self.users.contains_key(name) {
                    return Err(AuthError::UserExists);
                }
                let user = User {
                    password: password.clone(),
                    since: next,
                    ..User::default()
                };
                self.users.insert(name.clone(), user);
            }
            AuthChange::DeleteUser(name) => {
                self.check_stays(name == ROOT)?;
                self.users.remove(name).ok_or(AuthError::UserNotFound)?;
            }
            AuthChange::SetPassword { name, password } => {
                let user = self.user_mut(name)?;
                user.since = next;
                if let Some(old) = &mut user.password {
                    *old = password.clone();
                }
            }
            AuthChange::GrantRole { user, role } => {
                let is_known = role == ROOT || self.roles.contains_key(role);
                let user = self.user_mut(user)?;
                if !is_known {
                    return Err(AuthError::RoleNotFound);
                }
                return Ok(user.roles.insert(role.clone()));
            }
            AuthChange::RevokeRole { user, role } => {
                self.check_stays(user == ROOT && role == ROOT)?;
                if !self.user_mut(user)?.roles.remove(role) {
                    return Err(AuthError::RoleNotGranted);
                }
            }
            AuthChange::AddRole(name) => {
                if name.is_empty() {
                    return Err(AuthError::RoleEmpty);
                }
                if self.roles.contains_key(name) {
                    return Err(AuthError::RoleExists);
                }
                self.roles.insert(name.clone(), BTreeMap::new());
            }
            AuthChange::DeleteRole(name) => {
                self.check_stays(name == ROOT)?;
                self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
                for user in self.users.values_mut() {
                    user.roles.remove(name);
                }
            }
            AuthChange::GrantPermission { role, permission } => {
                let Permission {
                    key,
                    range_end,
                    access,
                } = permission;
                let is_range = range_end.is_empty() || range_end[..] == [0] || key < range_end;
                if key.is_empty() || !is_range {
                    return Err(AuthError::InvalidManagement);
                }
                let place = (key.clone(), range_end.clone());
                self.role_mut(role)?.insert(place, *access);
            }
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => {
                let place = (key.clone(), range_end.clone());
                let revoked = self.role_mut(role)?.remove(&place);
                revoked.ok_or(AuthError::PermissionNotGranted)?;
            }
        }
        Ok(true)
    }

    /// Errors: the change would remove the administrator, while clients must authenticate.
    fn check_stays(&self, is_administrator: bool) -> Result<(), AuthError> {
        match self.is_enabled && is_administrator {
            true => Err(AuthError::InvalidManagement),
            false => Ok(()),
        }
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }

    fn role_mut(&mut self, name: &str) -> Result<&mut super::RolePermissions, AuthError> {
        self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)
    }
}
