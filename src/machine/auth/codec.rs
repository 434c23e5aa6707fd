//! The format of users and roles in the metadata, and of their changes in the log.
//!
//! ```text
//! users       flags u8 (1: enabled) | changes varint | secret bytes | user* | role*      each ascending by name
//! user        name bytes | flags u8 (1: password) | [password bytes] | since varint | role name bytes*
//! role        name bytes | permission*
//! permission  key bytes | range end bytes | access u8 (1 read, 2 write, 3 both)
//!
//! change      1: enable, secret bytes    2: disable              3: add user, name | flags u8 | [password]
//!             4: delete user, name       5: set password, name | password
//!             6: grant role, user | role     7: revoke role, user | role     8: add role, name     9: delete role, name
//!             10: grant permission, role | permission     11: revoke permission, role | key | range end
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Access, AuthChange, AuthStore, Permission, RolePermissions, User};
use crate::codec::{DecodeError, Decoder, put_bytes, put_varint};

/// The only flag of a byte of flags.
const FLAG: u8 = 1;

impl AuthStore {
    /// Appends the users and roles to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.is_enabled) * FLAG);
        put_varint(out, self.changes);
        put_bytes(out, &self.secret);
        put_varint(out, self.users.len() as u64);
        for (name, user) in &self.users {
            put_bytes(out, name.as_bytes());
            put_password(out, user.password.as_ref());
            put_varint(out, user.since);
            put_varint(out, user.roles.len() as u64);
            user.roles
                .iter()
                .for_each(|role| put_bytes(out, role.as_bytes()));
        }
        put_varint(out, self.roles.len() as u64);
        for (name, role) in &self.roles {
            put_bytes(out, name.as_bytes());
            put_varint(out, role.len() as u64);
            for ((key, range_end), access) in role {
                put_range(out, key, range_end);
                out.push(access_out(*access));
            }
        }
    }

    /// Decodes users and roles. Errors: they are not as [`encode`](Self::encode) writes them.
    pub(crate) fn decode(input: &mut Decoder) -> Result<AuthStore, DecodeError> {
        let mut store = AuthStore {
            is_enabled: flag(input)?,
            changes: input.varint("a number of changes")?,
            secret: input.bytes("a secret")?,
            ..AuthStore::default()
        };
        store.users = ascending(input, |input| {
            Ok(User {
                password: password(input)?,
                since: input.varint("a revision of users")?,
                roles: names(input)?,
                ..User::default()
            })
        })?;
        store.roles = ascending(input, role)?;
        store.update_permitted();
        Ok(store)
    }

    /// Returns the size of the users and roles in bytes.
    #[doc(hidden)]
    pub fn bytes(&self) -> usize {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.len()
    }
}

/// Decodes a map whose keys are names.
fn ascending<T>(
    input: &mut Decoder,
    item: impl Fn(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<BTreeMap<String, T>, DecodeError> {
    let mut items = BTreeMap::new();
    for _ in 0..input.varint("a number of names")? {
        let name = text(input)?;
        if items
            .last_key_value()
            .is_some_and(|(last, _)| *last >= name)
        {
            return Err(input.error("names out of order"));
        }
        let item = item(input)?;
        items.insert(name, item);
    }
    Ok(items)
}

fn names(input: &mut Decoder) -> Result<BTreeSet<String>, DecodeError> {
    let names = ascending(input, |_| Ok(()))?;
    Ok(names.into_keys().collect())
}

fn role(input: &mut Decoder) -> Result<RolePermissions, DecodeError> {
    let mut role = RolePermissions::new();
    for _ in 0..input.varint("a number of permissions")? {
        let Permission {
            key,
            range_end,
            access,
        } = permission(input)?;
        let place = (key, range_end);
        if role
            .last_key_value()
            .is_some_and(|(last, _)| *last >= place)
        {
            return Err(input.error("permissions out of order"));
        }
        role.insert(place, access);
    }
    Ok(role)
}

/// Appends a change to `out`.
pub(crate) fn put_auth_change(out: &mut Vec<u8>, change: &AuthChange) {
    match change {
        AuthChange::Enable { secret } => put_texts(out, 1, &[secret]),
        AuthChange::Disable => put_texts(out, 2, &[]),
        AuthChange::AddUser { name, password } => {
            put_texts(out, 3, &[name.as_bytes()]);
            put_password(out, password.as_ref());
        }
        AuthChange::DeleteUser(name) => put_texts(out, 4, &[name.as_bytes()]),
        AuthChange::SetPassword { name, password } => {
            put_texts(out, 5, &[name.as_bytes(), password]);
        }
        AuthChange::GrantRole { user, role } => {
            put_texts(out, 6, &[user.as_bytes(), role.as_bytes()]);
        }
        AuthChange::RevokeRole { user, role } => {
            put_texts(out, 7, &[user.as_bytes(), role.as_bytes()]);
        }
        AuthChange::AddRole(name) => put_texts(out, 8, &[name.as_bytes()]),
        AuthChange::DeleteRole(name) => put_texts(out, 9, &[name.as_bytes()]),
        AuthChange::GrantPermission { role, permission } => {
            put_texts(out, 10, &[role.as_bytes()]);
            put_range(out, &permission.key, &permission.range_end);
            out.push(access_out(permission.access));
        }
        AuthChange::RevokePermission {
            role,
            key,
            range_end,
        } => {
            put_texts(out, 11, &[role.as_bytes()]);
            put_range(out, key, range_end);
        }
    }
}

/// Decodes a change.
pub(crate) fn auth_change(input: &mut Decoder) -> Result<AuthChange, DecodeError> {
    Ok(match input.u8("the kind of a change of users")? {
        1 => AuthChange::Enable {
            secret: input.bytes("a secret")?,
        },
        2 => AuthChange::Disable,
        3 => AuthChange::AddUser {
            name: text(input)?,
            password: password(input)?,
        },
        4 => AuthChange::DeleteUser(text(input)?),
        5 => AuthChange::SetPassword {
            name: text(input)?,
            password: input.bytes("a password")?,
        },
        6 => AuthChange::GrantRole {
            user: text(input)?,
            role: text(input)?,
        },
        7 => AuthChange::RevokeRole {
            user: text(input)?,
            role: text(input)?,
        },
        8 => AuthChange::AddRole(text(input)?),
        9 => AuthChange::DeleteRole(text(input)?),
        10 => AuthChange::GrantPermission {
            role: text(input)?,
            permission: permission(input)?,
        },
        11 => AuthChange::RevokePermission {
            role: text(input)?,
            key: input.bytes("a key")?,
            range_end: input.bytes("the end of a range")?,
        },
        _ => return Err(input.error("an unknown change of users")),
    })
}

fn put_texts(out: &mut Vec<u8>, kind: u8, texts: &[&[u8]]) {
    out.push(kind);
    texts.iter().for_each(|text| put_bytes(out, text));
}

fn put_password(out: &mut Vec<u8>, password: Option<&Bytes>) {
    out.push(u8::from(password.is_some()) * FLAG);
    password.iter().for_each(|hash| put_bytes(out, hash));
}

fn put_range(out: &mut Vec<u8>, key: &Bytes, range_end: &Bytes) {
    put_bytes(out, key);
    put_bytes(out, range_end);
}

fn access_out(access: Access) -> u8 {
    match access {
        Access::Read => 1,
        Access::Write => 2,
        Access::ReadWrite => 3,
    }
}

fn permission(input: &mut Decoder) -> Result<Permission, DecodeError> {
    Ok(Permission {
        key: input.bytes("a key")?,
        range_end: input.bytes("the end of a range")?,
        access: match input.u8("a kind of access")? {
            1 => Access::Read,
            2 => Access::Write,
            3 => Access::ReadWrite,
            _ => return Err(input.error("an unknown kind of access")),
        },
    })
}

fn password(input: &mut Decoder) -> Result<Option<Bytes>, DecodeError> {
    match flag(input)? {
        true => Ok(Some(input.bytes("a password")?)),
        false => Ok(None),
    }
}

fn flag(input: &mut Decoder) -> Result<bool, DecodeError> {
    match input.u8("flags")? {
        0 => Ok(false),
        FLAG => Ok(true),
        _ => Err(input.error("unknown flags")),
    }
}

/// Decodes a name.
pub(crate) fn text(input: &mut Decoder) -> Result<String, DecodeError> {
    let bytes = input.bytes("a name")?;
    let text = String::from_utf8(bytes.into());
    text.map_err(|_| input.error("a name that is not UTF-8"))
}
