//! The users and roles of etcd.
//!
//! ```text
//! bucket       key              value
//! auth         authEnabled      u8: 0 or 1
//!              authRevision     u64, big-endian
//! authUsers    name             authpb.User
//! authRoles    name             authpb.Role
//! ```
//!
//! Passwords are hashed with bcrypt, here and there. So users keep theirs.

use bytes::Bytes;
use prost::Message;

use super::{
    ImportError,
    bbolt::{BboltFile, BboltWriter},
};
use crate::{
    machine::{Access, AuthStore, ImportedUsers, Permission},
    proto::{authpb, authpb::permission::Type},
};

/// Reads all users and roles.
pub(super) async fn users(store: &BboltFile) -> Result<ImportedUsers, ImportError> {
    let mut found = ImportedUsers::default();
    let mut settings = store.entries("auth").await?;
    while let Some(record) = settings.next().await? {
        if record.key == "authEnabled" {
            found.is_enabled = record.value == [1][..];
        } else if record.key == "authRevision" {
            let revision = record.value[..].try_into().map(u64::from_be_bytes);
            let wrong = |_| ImportError::record("auth", &record.key, "it is not a revision");
            found.revision = revision.map_err(wrong)?;
        }
    }
    let mut users = store.entries("authUsers").await?;
    while let Some(record) = users.next().await? {
        let wrong = |what: String| ImportError::record("authUsers", &record.key, what);
        let user = authpb::User::decode(record.value.clone());
        let user = user.map_err(|error| wrong(error.to_string()))?;
        // A user with an empty hash is locked out, but can be given a password.
        let has_none = user.options.is_some_and(|options| options.no_password);
        let password = (!has_none).then_some(user.password);
        let roles = user.roles.into_iter().collect();
        let name = name(&record.key, &user.name).map_err(wrong)?;
        found.users.insert(name, (password, roles));
    }
    let mut roles = store.entries("authRoles").await?;
    while let Some(record) = roles.next().await? {
        let wrong = |what: String| ImportError::record("authRoles", &record.key, what);
        let role = authpb::Role::decode(record.value.clone());
        let role = role.map_err(|error| wrong(error.to_string()))?;
        let name = name(&record.key, &role.name).map_err(wrong)?;
        let permissions = role.key_permission.into_iter().map(permission);
        let permissions = permissions.collect::<Result<_, _>>().map_err(wrong)?;
        found.roles.insert(name, permissions);
    }
    Ok(found)
}

/// Returns the name of a user or role, which is also the key of its record.
fn name(key: &[u8], name: &[u8]) -> Result<String, String> {
    match std::str::from_utf8(name) {
        Ok(text) if name == key => Ok(text.to_owned()),
        _ => Err("its name is invalid".to_owned()),
    }
}

fn permission(record: authpb::Permission) -> Result<Permission, String> {
    let access = match Type::try_from(record.perm_type) {
        Ok(Type::Read) => Access::Read,
        Ok(Type::Write) => Access::Write,
        Ok(Type::Readwrite) => Access::ReadWrite,
        Err(unknown) => return Err(unknown.to_string()),
    };
    Ok(Permission {
        key: record.key,
        range_end: record.range_end,
        access,
    })
}

/// Writes the buckets of users and roles.
pub(super) fn write(auth: &AuthStore, writer: &mut BboltWriter) {
    writer.add("authEnabled".into(), vec![auth.is_enabled().into()].into());
    let revision = auth.revision().to_be_bytes();
    writer.add("authRevision".into(), Bytes::copy_from_slice(&revision));
    writer.end_bucket("auth");
    let users = auth.users();
    for (name, user) in users.filter_map(|name| Some((name, auth.user(name).ok()?))) {
        let no_password = user.password.is_none();
        let record = authpb::User {
            name: name.clone().into(),
            password: user.password.clone().unwrap_or_default(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(authpb::UserAddOptions { no_password }),
        };
        writer.add(record.name.clone(), record.encode_to_vec().into());
    }
    writer.end_bucket("authUsers");
    for name in auth.roles() {
        let permissions = auth.permissions(name).into_iter().flatten();
        let record = authpb::Role {
            name: name.clone().into(),
            key_permission: permissions.map(encode_permission).collect(),
        };
        writer.add(record.name.clone(), record.encode_to_vec().into());
    }
    writer.end_bucket("authRoles");
}

fn encode_permission(permission: Permission) -> authpb::Permission {
    let kind = match permission.access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    };
    authpb::Permission {
        perm_type: kind.into(),
        key: permission.key,
        range_end: permission.range_end,
    }
}
