//! `sicli role`: roles and their permissions.

use std::ffi::OsString;

use bytes::Bytes;
use clap::{Args as ClapArgs, Subcommand, ValueEnum};
use serde_json::json;

use super::{
    CommandResult,
    args::bytes,
    kv::prefix_range,
    output::{Output, format_bytes, json_bytes},
    users::{call, report},
};
use crate::{
    client::Client,
    proto::{
        authpb::{Permission, permission::Type},
        etcdserverpb::{
            AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
            AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest,
        },
    },
};

#[derive(Debug, Subcommand)]
pub(super) enum RoleCommand {
    /// Add a role
    Add(RoleArgs),
    /// Delete a role, also from all users
    Delete(RoleArgs),
    /// Permit a role to access keys
    Grant(PermissionArgs),
    /// Revoke a permission, given by its keys
    Revoke(RevokeArgs),
    /// Print the permissions of a role
    Show(RoleArgs),
    /// List all roles
    List,
}

#[derive(Debug, ClapArgs)]
pub(super) struct RoleArgs {
    /// Name of the role
    pub name: String,
}

/// The kinds of access.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum AccessKind {
    /// Reading and watching
    Read,
    /// Writing and deleting
    Write,
    /// Both
    Readwrite,
}

#[derive(Debug, ClapArgs)]
pub(super) struct PermissionArgs {
    /// Name of the role
    pub name: String,
    /// Kind of access
    pub access: AccessKind,
    #[command(flatten)]
    pub keys: KeyArgs,
}

#[derive(Debug, ClapArgs)]
pub(super) struct RevokeArgs {
    /// Name of the role
    pub name: String,
    #[command(flatten)]
    pub keys: KeyArgs,
}

#[derive(Debug, ClapArgs)]
pub(super) struct KeyArgs {
    /// The key, or the first one of a range
    pub key: OsString,
    /// End of the range (exclusive)
    pub to: Option<OsString>,
    /// All keys that begin with the key
    #[arg(long, conflicts_with = "to")]
    pub prefix: bool,
}

impl KeyArgs {
    /// Returns the range as etcd encodes it.
    fn range(self) -> (Bytes, Bytes) {
        let key = bytes(self.key);
        match (self.to, self.prefix) {
            (Some(to), _) => (key, bytes(to)),
            (None, false) => (key, Bytes::new()),
            (None, true) => prefix_range(key),
        }
    }
}

pub(super) async fn run(
    mut client: Client,
    command: RoleCommand,
    output: &Output,
) -> CommandResult {
    let done = match command {
        RoleCommand::Add(RoleArgs { name }) => {
            let message = AuthRoleAddRequest { name };
            call!(client, role_add, message).await?;
            format!("added role {}", message.name)
        }
        RoleCommand::Delete(RoleArgs { name: role }) => {
            let message = AuthRoleDeleteRequest { role };
            call!(client, role_delete, message).await?;
            format!("deleted role {}", message.role)
        }
        RoleCommand::Grant(PermissionArgs { name, access, keys }) => {
            let (key, range_end) = keys.range();
            let kind = match access {
                AccessKind::Read => Type::Read,
                AccessKind::Write => Type::Write,
                AccessKind::Readwrite => Type::Readwrite,
            };
            let permission = Permission {
                perm_type: kind.into(),
                key,
                range_end,
            };
            let text = describe(&permission);
            let message = AuthRoleGrantPermissionRequest {
                name,
                perm: Some(permission),
            };
            call!(client, role_grant_permission, message).await?;
            format!("granted to role {}: {text}", message.name)
        }
        RoleCommand::Revoke(RevokeArgs { name: role, keys }) => {
            let (key, range_end) = keys.range();
            let message = AuthRoleRevokePermissionRequest {
                role,
                key,
                range_end,
            };
            call!(client, role_revoke_permission, message).await?;
            format!("revoked a permission of role {}", message.role)
        }
        RoleCommand::Show(RoleArgs { name: role }) => {
            let message = AuthRoleGetRequest { role };
            for permission in call!(client, role_get, message).await?.perm {
                let json = json!({
                    "access": permission.perm_type().as_str_name(),
                    "key": json_bytes(&permission.key),
                    "range_end": json_bytes(&permission.range_end),
                });
                output.answer(&describe(&permission), &json)?;
            }
            return Ok(0);
        }
        RoleCommand::List => {
            for name in call!(client, role_list, AuthRoleListRequest {})
                .await?
                .roles
            {
                output.answer(&format_bytes(name.as_bytes()), &json!({ "name": name }))?;
            }
            return Ok(0);
        }
    };
    report(&done, output)
}

fn describe(permission: &Permission) -> String {
    let access = match permission.perm_type() {
        Type::Read => "read",
        Type::Write => "write",
        Type::Readwrite => "read and write",
    };
    let key = format_bytes(&permission.key);
    match &permission.range_end[..] {
        [] => format!("{access} {key}"),
        [0] => format!("{access} {key} and all keys behind it"),
        end => format!("{access} {key} to {}", format_bytes(end)),
    }
}
