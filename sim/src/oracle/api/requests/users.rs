//! The meaning of requests about users and roles.

use bytes::Bytes;
use sisyphus::{
    config::Auth,
    machine::{Access, AuthChange, AuthError, Permission, Request},
    rpc::proto::etcdserverpb as pb,
};
use sisyphus_sim_core::api::{ApiRequest, HASHED_PASSWORDS};

use super::Translation;

/// The length of the longest password, in bytes.
const PASSWORD_BYTES_MAX: usize = 71;

impl Translation<'_> {
    /// Returns the hash of a password that is given as such, or as a hash.
    fn hash(&mut self, password: &str, hashed: &str) -> Bytes {
        if hashed.is_empty() {
            self.require(password.len() <= PASSWORD_BYTES_MAX, "cannot be hashed");
            return format!("{}${password}", Auth::default().bcrypt_cost).into();
        }
        self.require(password.is_empty(), "both provided");
        let known = HASHED_PASSWORDS.iter().find(|(text, _)| *text == hashed);
        let hash = known.and_then(|(_, hash)| *hash);
        self.require(hash.is_some(), "hashedPassword is invalid");
        hash.unwrap_or_default().into()
    }

    /// Translates a change of users or roles.
    pub(super) fn auth_change(
        &mut self,
        request: &ApiRequest,
        logged: Option<&Request>,
    ) -> Option<AuthChange> {
        use ApiRequest::*;
        Some(match request.clone() {
            AuthEnable(_) => match logged {
                Some(Request::Auth(AuthChange::Enable { secret })) if secret.len() >= 16 => {
                    AuthChange::Enable {
                        secret: secret.clone(),
                    }
                }
                _ => return None,
            },
            AuthDisable(_) => AuthChange::Disable,
            UserAdd(user) if user.options.is_some_and(|options| options.no_password) => {
                self.require(user.hashed_password.is_empty(), "provided with no_password");
                AuthChange::AddUser {
                    name: user.name,
                    password: None,
                }
            }
            UserAdd(user) => {
                let password = Some(self.hash(&user.password, &user.hashed_password));
                AuthChange::AddUser {
                    name: user.name,
                    password,
                }
            }
            UserChangePassword(user) => {
                // Without a password nobody can log in.
                let is_given = !user.password.is_empty() || !user.hashed_password.is_empty();
                let password = is_given.then(|| self.hash(&user.password, &user.hashed_password));
                AuthChange::SetPassword {
                    name: user.name,
                    password: password.unwrap_or_default(),
                }
            }
            UserDelete(user) => AuthChange::DeleteUser(user.name),
            UserGrantRole(grant) => AuthChange::GrantRole {
                user: grant.user,
                role: grant.role,
            },
            UserRevokeRole(revoke) => AuthChange::RevokeRole {
                user: revoke.name,
                role: revoke.role,
            },
            RoleAdd(role) => AuthChange::AddRole(role.name),
            RoleDelete(role) => AuthChange::DeleteRole(role.role),
            RoleGrantPermission(grant) => {
                self.require(
                    grant.perm.is_some(),
                    &AuthError::PermissionNotGiven.to_string(),
                );
                let perm = grant.perm?;
                let access = [Access::Read, Access::Write, Access::ReadWrite]
                    .get(perm.perm_type as usize)
                    .copied();
                self.require(access.is_some(), "invalid permType");
                let permission = Permission {
                    key: perm.key,
                    range_end: perm.range_end,
                    access: access?,
                };
                AuthChange::GrantPermission {
                    role: grant.name,
                    permission,
                }
            }
            RoleRevokePermission(pb::AuthRoleRevokePermissionRequest {
                role,
                key,
                range_end,
            }) => AuthChange::RevokePermission {
                role,
                key,
                range_end,
            },
            _ => return None,
        })
    }
}
