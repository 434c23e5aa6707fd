//! Users, roles and permissions, as in etcd.
//!
//! They are part of the replicated state. So every entry of the log is checked with the permissions as of its own
//! position, and a permission that was revoked cannot be outrun by a request that is on its way. Reads are checked with the
//! permissions that belong to the state that they read.
//!
//! * [`change`]: the changes that administrators make.
//! * [`check`]: the keys that a request touches, and whether its [`Caller`] may.
//! * `key_set`: the keys that a user may read or write, as disjoint ranges.
//! * `codec`: the format in the log and in the metadata.
//! * `imported`: the users of another store.
//!
//! A user that is deleted and created again is another one, and so is one with a new password: an [`AuthenticatedUser`] is
//! valid only if neither has happened since the client authenticated.
//!
//! Passwords are hashed with bcrypt before they are proposed. The state machine never sees one.

mod change;
mod check;
mod codec;
mod error;
mod imported;
mod key_set;
#[cfg(test)]
pub(super) mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;

pub use change::{Access, AuthChange, Permission};
pub(super) use check::{Authoriser, check_lease, check_txn};
pub(super) use codec::{auth_change, put_auth_change, text};
pub use error::AuthError;
pub use imported::ImportedUsers;

use self::key_set::KeySet;
use super::{CALLERS_VERSION, KeyRange};

/// The user that administers users, and the role that permits everything.
pub const ROOT: &str = "root";

/// On whose behalf a request is executed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// A client that has not authenticated.
    #[default]
    Anonymous,
    /// A client that has authenticated as a user.
    User(Arc<AuthenticatedUser>),
    /// The cluster itself, which may do everything.
    Cluster,
}

/// The user of an authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticatedUser {
    /// The name.
    pub name: String,
    /// The revision of the [`AuthStore`] at which the client authenticated, or [`BY_CERTIFICATE`](Self::BY_CERTIFICATE).
    pub as_of: u64,
}

impl AuthenticatedUser {
    /// Stands for the revision if a certificate names the user. It stays valid when the user changes.
    pub const BY_CERTIFICATE: u64 = u64::MAX;
}

impl Caller {
    /// Returns the caller as commands of a cluster version can name it. The earlier ones know no users.
    pub fn at_version(self, version: u32) -> Caller {
        match version >= CALLERS_VERSION {
            true => self,
            false => Caller::Anonymous,
        }
    }

    /// Returns the name of the user, for messages.
    pub fn name(&self) -> &str {
        match self {
            Caller::Anonymous => "(anonymous)",
            Caller::User(user) => &user.name,
            Caller::Cluster => "(cluster)",
        }
    }
}

/// The users and roles of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthStore {
    /// True if clients must authenticate.
    is_enabled: bool,
    /// The number of changes.
    changes: u64,
    /// The key with which nodes sign the tokens of clients. Another one is drawn each time that authentication is enabled.
    secret: Bytes,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, RolePermissions>,
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// The bcrypt hash of the password; `None` for a user who authenticates by a certificate.
    pub password: Option<Bytes>,
    /// The names of the roles.
    pub roles: BTreeSet<String>,
    /// The revision at which the user was created, or got the present password.
    since: u64,
    /// The keys that the roles permit to read and to write.
    permitted: [KeySet; 2],
}

/// The permissions of a role, by key and end of the range.
type RolePermissions = BTreeMap<(Bytes, Bytes), Access>;

impl AuthStore {
    /// Returns true if clients must authenticate.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the revision, which counts changes from 1 like etcd's.
    pub fn revision(&self) -> u64 {
        self.changes + 1
    }

    /// Returns true if there has ever been a user or a role.
    pub(super) fn was_used(&self) -> bool {
        self.changes > 0
    }

    /// Returns the key with which nodes sign tokens. Empty if there is none yet.
    pub fn secret(&self) -> &Bytes {
        &self.secret
    }

    /// Makes all tokens invalid. The next login draws another secret.
    pub(super) fn forget_secret(&mut self) {
        self.secret = Bytes::new();
    }

    /// Returns true if another store has the same users, passwords and roles, and requires them alike.
    pub(super) fn has_same_users(&self, other: &AuthStore) -> bool {
        fn lasting<'a>((name, user): (&'a String, &'a User)) -> impl PartialEq + 'a {
            (name, &user.password, &user.roles)
        }
        self.is_enabled == other.is_enabled
            && self.roles == other.roles
            && (self.users.iter().map(lasting)).eq(other.users.iter().map(lasting))
    }

    /// Returns the names of all users.
    pub fn users(&self) -> impl Iterator<Item = &String> {
        self.users.keys()
    }

    /// Returns a user.
    pub fn user(&self, name: &str) -> Result<&User, AuthError> {
        self.users.get(name).ok_or(AuthError::UserNotFound)
    }

    /// Returns the names of all roles.
    pub fn roles(&self) -> impl Iterator<Item = &String> {
        self.roles.keys()
    }

    /// Returns the permissions of a role. The role `root` has one for all keys.
    pub fn permissions(&self, role: &str) -> Result<Vec<Permission>, AuthError> {
        let permissions = self.roles.get(role).ok_or(AuthError::RoleNotFound)?;
        if role == ROOT {
            return Ok(vec![Permission {
                key: Bytes::new(),
                range_end: Bytes::from_static(&[0]),
                access: Access::ReadWrite,
            }]);
        }
        let permissions = permissions.iter();
        let permissions = permissions.map(|((key, range_end), access)| Permission {
            key: key.clone(),
            range_end: range_end.clone(),
            access: *access,
        });
        Ok(permissions.collect())
    }

    /// Returns the user of a caller; `None` if the caller may do everything. Errors: the caller may do nothing.
    fn user_of(&self, caller: &Caller) -> Result<Option<&User>, AuthError> {
        let client = match caller {
            _ if !self.is_enabled => return Ok(None),
            Caller::Cluster => return Ok(None),
            Caller::Anonymous => return Err(AuthError::UserEmpty),
            Caller::User(client) => client,
        };
        match self.users.get(&client.name) {
            None if client.as_of == AuthenticatedUser::BY_CERTIFICATE => {
                Err(AuthError::PermissionDenied)
            }
            None => Err(AuthError::InvalidToken),
            Some(user) if user.since > client.as_of => Err(AuthError::InvalidToken),
            Some(user) if user.roles.contains(ROOT) => Ok(None),
            Some(user) => Ok(Some(user)),
        }
    }

    /// Errors: the caller has not authenticated.
    pub fn check_user(&self, caller: &Caller) -> Result<(), AuthError> {
        self.user_of(caller).map(drop)
    }

    /// Errors: the caller is not an administrator.
    pub fn check_root(&self, caller: &Caller) -> Result<(), AuthError> {
        match self.user_of(caller)? {
            None => Ok(()),
            Some(_) => Err(AuthError::PermissionDenied),
        }
    }

    /// Errors: the caller may not read all of these keys.
    pub fn check_read(&self, caller: &Caller, keys: &KeyRange) -> Result<(), AuthError> {
        self.check_access(caller, Access::Read, keys)
    }

    /// Errors: the caller does not have this access to all of these keys.
    #[doc(hidden)]
    pub fn check_access(
        &self,
        caller: &Caller,
        access: Access,
        keys: &KeyRange,
    ) -> Result<(), AuthError> {
        match self.user_of(caller)? {
            Some(user) => user.check(access, keys),
            None => Ok(()),
        }
    }

    /// Recomputes the keys that users may access, after a change of roles.
    fn update_permitted(&mut self) {
        for user in self.users.values_mut() {
            let roles = user.roles.iter().filter_map(|name| self.roles.get(name));
            let permissions: Vec<_> = roles.flatten().collect();
            user.permitted = [Access::Read, Access::Write].map(|wanted| {
                let permissions = permissions.iter().copied();
                let wanted = permissions.filter(|(_, access)| access.includes(wanted));
                KeySet::new(wanted.map(|((key, range_end), _)| (key, range_end)))
            });
        }
    }
}

impl User {
    fn check(&self, access: Access, keys: &KeyRange) -> Result<(), AuthError> {
        let [read, write] = &self.permitted;
        let is_permitted = match access {
            Access::Read => read.contains(keys),
            Access::Write => write.contains(keys),
            Access::ReadWrite => read.contains(keys) && write.contains(keys),
        };
        match is_permitted {
            true => Ok(()),
            false => Err(AuthError::PermissionDenied),
        }
    }
}
