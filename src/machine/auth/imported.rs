//! Users and roles that another store has recorded.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{AuthError, AuthStore, Permission, User, change::BYTES_MAX};

/// The users and roles of another store. Passwords are hashed with bcrypt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportedUsers {
    /// True if clients must authenticate.
    pub is_enabled: bool,
    /// The revision of the users and roles, from 1.
    pub revision: u64,
    /// The password and the roles of each user. `None`: the user authenticates by a certificate.
    pub users: BTreeMap<String, (Option<Bytes>, BTreeSet<String>)>,
    /// The permissions of each role.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

impl AuthStore {
    /// Creates the same users and roles. There is no secret for tokens yet: the cluster draws one for the first of them.
    #[doc(hidden)]
    pub fn imported(from: ImportedUsers) -> Result<AuthStore, AuthError> {
        let users = from.users.into_iter();
        let users = users.map(|(name, (password, roles))| {
            let user = User {
                password,
                roles,
                ..User::default()
            };
            (name, user)
        });
        let roles = from.roles.into_iter().map(|(name, permissions)| {
            let permissions = permissions.into_iter();
            let role = permissions.map(|one| ((one.key, one.range_end), one.access));
            (name, role.collect())
        });
        let mut store = AuthStore {
            is_enabled: from.is_enabled,
            changes: from.revision.saturating_sub(1),
            users: users.collect(),
            roles: roles.collect(),
            ..AuthStore::default()
        };
        store.update_permitted();
        match store.bytes() > BYTES_MAX {
            true => Err(AuthError::TooMany),
            false => Ok(store),
        }
    }
}
