//! `sicli user` and `sicli auth`: users, and whether clients need one.

use clap::{Args as ClapArgs, Subcommand};
use serde_json::json;

use super::{
    CommandError, CommandResult, input,
    output::{Output, format_bytes},
};
use crate::{
    client::Client,
    proto::{
        authpb::UserAddOptions,
        etcdserverpb::{
            AuthDisableRequest, AuthEnableRequest, AuthStatusRequest, AuthUserAddRequest,
            AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
            AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
        },
    },
};

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Add a user
    Add(AddUserArgs),
    /// Delete a user
    Delete(UserArgs),
    /// Change a password
    Password(PasswordArgs),
    /// Give a role to a user
    Grant(UserRoleArgs),
    /// Take a role from a user
    Revoke(UserRoleArgs),
    /// Print the roles of a user
    Show(UserArgs),
    /// List all users
    List,
}

#[derive(Debug, Subcommand)]
pub(super) enum AuthCommand {
    /// Require clients to authenticate; the user root with the role root must exist
    Enable,
    /// Serve all clients again
    Disable,
    /// Print whether clients must authenticate
    Status,
}

#[derive(Debug, ClapArgs)]
pub(super) struct UserArgs {
    /// Name of the user
    pub name: String,
}

#[derive(Debug, ClapArgs)]
pub(super) struct AddUserArgs {
    /// Name of the user
    pub name: String,
    /// The password; asked for, or read from a pipe, if omitted
    pub password: Option<String>,
    /// The user has no password, and authenticates by a certificate
    #[arg(long, conflicts_with = "password")]
    pub no_password: bool,
}

#[derive(Debug, ClapArgs)]
pub(super) struct PasswordArgs {
    /// Name of the user
    pub name: String,
    /// The new password; asked for, or read from a pipe, if omitted
    pub password: Option<String>,
}

#[derive(Debug, ClapArgs)]
pub(super) struct UserRoleArgs {
    /// Name of the user
    pub name: String,
    /// Name of the role
    pub role: String,
}

/// Calls a method of the Auth service.
macro_rules! call {
    ($client:ident, $method:ident, $message:expr) => {
        $client.auth(|mut service, metadata| {
            let request = metadata.request($message.clone());
            async move { service.$method(request).await }
        })
    };
}
pub(super) use call;

pub(super) async fn run(
    mut client: Client,
    command: UserCommand,
    output: &Output,
) -> CommandResult {
    let done = match command {
        UserCommand::Add(args) => {
            let message = AuthUserAddRequest {
                hashed_password: String::new(),
                password: match args.no_password {
                    true => String::new(),
                    false => password(args.password)?,
                },
                options: Some(UserAddOptions {
                    no_password: args.no_password,
                }),
                name: args.name,
            };
            call!(client, user_add, message).await?;
            format!("added user {}", message.name)
        }
        UserCommand::Delete(UserArgs { name }) => {
            let message = AuthUserDeleteRequest { name };
            call!(client, user_delete, message).await?;
            format!("deleted user {}", message.name)
        }
        UserCommand::Password(args) => {
            let message = AuthUserChangePasswordRequest {
                hashed_password: String::new(),
                password: password(args.password)?,
                name: args.name,
            };
            call!(client, user_change_password, message).await?;
            format!("changed the password of {}", message.name)
        }
        UserCommand::Grant(UserRoleArgs { name: user, role }) => {
            let message = AuthUserGrantRoleRequest { user, role };
            call!(client, user_grant_role, message).await?;
            format!("granted role {} to {}", message.role, message.user)
        }
        UserCommand::Revoke(UserRoleArgs { name, role }) => {
            let message = AuthUserRevokeRoleRequest { name, role };
            call!(client, user_revoke_role, message).await?;
            format!("revoked role {} from {}", message.role, message.name)
        }
        UserCommand::Show(UserArgs { name }) => {
            let message = AuthUserGetRequest { name };
            let roles = call!(client, user_get, message).await?.roles;
            let json = json!({ "name": message.name, "roles": roles });
            return output.success(&format!("roles: {}", roles.join(" ")), &json);
        }
        UserCommand::List => {
            for name in call!(client, user_list, AuthUserListRequest {})
                .await?
                .users
            {
                output.answer(&format_bytes(name.as_bytes()), &json!({ "name": name }))?;
            }
            return Ok(0);
        }
    };
    report(&done, output)
}

pub(super) async fn auth(
    mut client: Client,
    command: AuthCommand,
    output: &Output,
) -> CommandResult {
    match command {
        AuthCommand::Enable => {
            call!(client, auth_enable, AuthEnableRequest {}).await?;
            report("clients must authenticate", output)
        }
        AuthCommand::Disable => {
            call!(client, auth_disable, AuthDisableRequest {}).await?;
            report("all clients are served", output)
        }
        AuthCommand::Status => {
            let enabled = call!(client, auth_status, AuthStatusRequest {})
                .await?
                .enabled;
            let text = match enabled {
                true => "clients must authenticate",
                false => "all clients are served",
            };
            output.success(text, &json!({ "enabled": enabled }))
        }
    }
}

/// Prints what was changed.
pub(super) fn report(done: &str, output: &Output) -> CommandResult {
    output.success(done, &json!({ "done": done }))
}

/// Returns the password of the arguments, or else asks for it.
fn password(argument: Option<String>) -> Result<String, CommandError> {
    argument.map_or_else(input::new_password, Ok)
}
