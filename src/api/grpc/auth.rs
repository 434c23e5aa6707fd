//! etcd's Auth service: users, roles and permissions.
//!
//! Changes are authorised when they are applied, like all writes. Administrators may read everything, users what concerns
//! them.

use bytes::Bytes;
use tonic::{Request, Response, Status};

use super::{Frontend, errors};
use crate::{
    api::auth::Passwords,
    gateway::RequestContext,
    machine::{self, Access, AuthChange, AuthError, AuthStore, Caller},
    proto::{
        authpb::{Permission, permission::Type},
        etcdserverpb::{
            AuthDisableRequest, AuthDisableResponse, AuthEnableRequest, AuthEnableResponse,
            AuthRoleAddRequest, AuthRoleAddResponse, AuthRoleDeleteRequest, AuthRoleDeleteResponse,
            AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleGrantPermissionRequest,
            AuthRoleGrantPermissionResponse, AuthRoleListRequest, AuthRoleListResponse,
            AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse, AuthStatusRequest,
            AuthStatusResponse, AuthUserAddRequest, AuthUserAddResponse,
            AuthUserChangePasswordRequest, AuthUserChangePasswordResponse, AuthUserDeleteRequest,
            AuthUserDeleteResponse, AuthUserGetRequest, AuthUserGetResponse,
            AuthUserGrantRoleRequest, AuthUserGrantRoleResponse, AuthUserListRequest,
            AuthUserListResponse, AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse,
            AuthenticateRequest, AuthenticateResponse, ResponseHeader, auth_server::Auth,
        },
    },
};

/// Implementation of etcd's Auth service.
#[derive(Clone)]
pub struct AuthService {
    frontend: Frontend,
}

impl AuthService {
    /// Creates the service.
    pub fn new(frontend: Frontend) -> Self {
        AuthService { frontend }
    }

    /// Changes users or roles, on behalf of the caller of a request.
    async fn change<T: Sync>(
        &self,
        method: &'static str,
        request: &Request<T>,
        change: AuthChange,
    ) -> Result<Option<ResponseHeader>, Status> {
        let context = self.frontend.admit(method, request).await?;
        self.change_in(&context, change).await
    }

    async fn change_in(
        &self,
        context: &RequestContext,
        change: AuthChange,
    ) -> Result<Option<ResponseHeader>, Status> {
        let text = change.to_string();
        let changed = self.frontend.gateway.change_auth(change, context).await;
        let changed = changed.map_err(errors::of_request)?;
        tracing::info!(target: "audit", user = context.caller.name(), "{text}");
        Ok(self.frontend.header_of(&changed))
    }

    /// Returns what `read` finds among the latest users and roles, if the caller is an administrator, or if `is_own` tells
    /// that it concerns the caller.
    async fn read<T: Sync, R>(
        &self,
        method: &'static str,
        request: &Request<T>,
        is_own: impl Fn(&AuthStore, &str) -> bool + Send,
        read: impl Fn(&AuthStore) -> Result<R, AuthError> + Send,
    ) -> Result<R, Status> {
        let context = self.frontend.admit(method, request).await?;
        let latest = self.frontend.gateway.latest_settings(&context).await;
        let auth = &latest.map_err(errors::of_request)?.auth;
        let permitted = match &context.caller {
            Caller::User(user) if is_own(auth, &user.name) => auth.check_user(&context.caller),
            caller => auth.check_root(caller),
        };
        permitted.and_then(|()| read(auth)).map_err(errors::of_auth)
    }

    /// Returns the hash of a password that is given as such, or as a hash in base64.
    async fn hash(
        &self,
        password: String,
        hashed: &str,
        context: &RequestContext,
    ) -> Result<Bytes, Status> {
        if hashed.is_empty() {
            let hash = self.frontend.auth.hash(password, context).await;
            return hash.map_err(errors::of_request);
        }
        if !password.is_empty() {
            return Err(errors::invalid(
                "password and hashedPassword are both provided: send one",
            ));
        }
        Passwords::parse_hash(hashed).map_err(|reason| errors::invalid(&reason))
    }

    fn header(&self) -> Option<ResponseHeader> {
        self.frontend.local_header().encode()
    }
}

#[tonic::async_trait]
impl Auth for AuthService {
    async fn auth_enable(
        &self,
        request: Request<AuthEnableRequest>,
    ) -> Result<Response<AuthEnableResponse>, Status> {
        let change = self.frontend.auth.enable();
        let header = self.change("Auth/AuthEnable", &request, change).await?;
        Ok(Response::new(AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let change = AuthChange::Disable;
        let header = self.change("Auth/AuthDisable", &request, change).await?;
        Ok(Response::new(AuthDisableResponse { header }))
    }

    async fn auth_status(
        &self,
        request: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        let read = |auth: &AuthStore| Ok((auth.is_enabled(), auth.revision()));
        let (enabled, auth_revision) = self
            .read("Auth/AuthStatus", &request, |_, _| false, read)
            .await?;
        Ok(Response::new(AuthStatusResponse {
            header: self.header(),
            enabled,
            auth_revision,
        }))
    }

    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let context = self.frontend.admit("Auth/Authenticate", &request).await?;
        let AuthenticateRequest { name, password } = request.into_inner();
        let auth = &self.frontend.auth;
        let user = auth.login(&name, password, &context).await;
        let user = user.map_err(errors::of_request)?;
        let token = auth.token(&user, &context).await;
        Ok(Response::new(AuthenticateResponse {
            header: self.header(),
            token: token.map_err(errors::of_request)?,
        }))
    }

    async fn user_add(
        &self,
        request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let context = self.frontend.admit("Auth/UserAdd", &request).await?;
        let AuthUserAddRequest {
            name,
            password,
            options,
            hashed_password,
        } = request.into_inner();
        let password = match options.is_some_and(|options| options.no_password) {
            true if hashed_password.is_empty() => None,
            true => {
                return Err(errors::invalid(
                    "hashedPassword is provided with no_password",
                ));
            }
            false => Some(self.hash(password, &hashed_password, &context).await?),
        };
        let change = AuthChange::AddUser { name, password };
        let header = self.change_in(&context, change).await?;
        Ok(Response::new(AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<AuthUserGetRequest>,
    ) -> Result<Response<AuthUserGetResponse>, Status> {
        let name = &request.get_ref().name;
        let user = self.read(
            "Auth/UserGet",
            &request,
            |_, own| own == name,
            |auth| Ok(auth.user(name)?.clone()),
        );
        let roles = user.await?.roles.into_iter().collect();
        let header = self.header();
        Ok(Response::new(AuthUserGetResponse { header, roles }))
    }

    async fn user_list(
        &self,
        request: Request<AuthUserListRequest>,
    ) -> Result<Response<AuthUserListResponse>, Status> {
        let users = self.read(
            "Auth/UserList",
            &request,
            |_, _| false,
            |auth| Ok(auth.users().cloned().collect()),
        );
        let users = users.await?;
        let header = self.header();
        Ok(Response::new(AuthUserListResponse { header, users }))
    }

    async fn user_delete(
        &self,
        request: Request<AuthUserDeleteRequest>,
    ) -> Result<Response<AuthUserDeleteResponse>, Status> {
        let AuthUserDeleteRequest { name } = request.get_ref().clone();
        let change = AuthChange::DeleteUser(name);
        let header = self.change("Auth/UserDelete", &request, change).await?;
        Ok(Response::new(AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let context = self
            .frontend
            .admit("Auth/UserChangePassword", &request)
            .await?;
        let AuthUserChangePasswordRequest {
            name,
            password,
            hashed_password,
        } = request.into_inner();
        let password = match password.is_empty() && hashed_password.is_empty() {
            // No password has this hash. As in etcd, a misspelt field locks the user out instead of letting everybody in.
            true => Bytes::new(),
            false => self.hash(password, &hashed_password, &context).await?,
        };
        let change = AuthChange::SetPassword { name, password };
        let header = self.change_in(&context, change).await?;
        Ok(Response::new(AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let AuthUserGrantRoleRequest { user, role } = request.get_ref().clone();
        let change = AuthChange::GrantRole { user, role };
        let header = self.change("Auth/UserGrantRole", &request, change).await?;
        Ok(Response::new(AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Result<Response<AuthUserRevokeRoleResponse>, Status> {
        let AuthUserRevokeRoleRequest { name: user, role } = request.get_ref().clone();
        let change = AuthChange::RevokeRole { user, role };
        let header = self.change("Auth/UserRevokeRole", &request, change).await?;
        Ok(Response::new(AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<AuthRoleAddRequest>,
    ) -> Result<Response<AuthRoleAddResponse>, Status> {
        let AuthRoleAddRequest { name } = request.get_ref().clone();
        let change = AuthChange::AddRole(name);
        let header = self.change("Auth/RoleAdd", &request, change).await?;
        Ok(Response::new(AuthRoleAddResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<AuthRoleGetRequest>,
    ) -> Result<Response<AuthRoleGetResponse>, Status> {
        let role = &request.get_ref().role;
        let has_role = |auth: &AuthStore, own: &str| {
            let user = auth.user(own);
            user.is_ok_and(|user| user.roles.contains(role))
        };
        let permissions = self.read("Auth/RoleGet", &request, has_role, |auth| {
            auth.permissions(role)
        });
        let permissions = permissions.await?.into_iter();
        Ok(Response::new(AuthRoleGetResponse {
            header: self.header(),
            perm: permissions.map(encode_permission).collect(),
        }))
    }

    async fn role_list(
        &self,
        request: Request<AuthRoleListRequest>,
    ) -> Result<Response<AuthRoleListResponse>, Status> {
        let roles = self.read(
            "Auth/RoleList",
            &request,
            |_, _| false,
            |auth| Ok(auth.roles().cloned().collect()),
        );
        let roles = roles.await?;
        let header = self.header();
        Ok(Response::new(AuthRoleListResponse { header, roles }))
    }

    async fn role_delete(
        &self,
        request: Request<AuthRoleDeleteRequest>,
    ) -> Result<Response<AuthRoleDeleteResponse>, Status> {
        let AuthRoleDeleteRequest { role } = request.get_ref().clone();
        let change = AuthChange::DeleteRole(role);
        let header = self.change("Auth/RoleDelete", &request, change).await?;
        Ok(Response::new(AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
        let AuthRoleGrantPermissionRequest { name, perm } = request.get_ref().clone();
        let permission = perm.ok_or_else(|| errors::of_auth(AuthError::PermissionNotGiven))?;
        let change = AuthChange::GrantPermission {
            role: name,
            permission: permission_of(permission)?,
        };
        let header = self
            .change("Auth/RoleGrantPermission", &request, change)
            .await?;
        Ok(Response::new(AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<AuthRoleRevokePermissionResponse>, Status> {
        let AuthRoleRevokePermissionRequest {
            role,
            key,
            range_end,
        } = request.get_ref().clone();
        let change = AuthChange::RevokePermission {
            role,
            key,
            range_end,
        };
        let header = self
            .change("Auth/RoleRevokePermission", &request, change)
            .await?;
        Ok(Response::new(AuthRoleRevokePermissionResponse { header }))
    }
}

fn permission_of(permission: Permission) -> Result<machine::Permission, Status> {
    Ok(machine::Permission {
        access: match Type::try_from(permission.perm_type) {
            Ok(Type::Read) => Access::Read,
            Ok(Type::Write) => Access::Write,
            Ok(Type::Readwrite) => Access::ReadWrite,
            Err(_) => {
                return Err(errors::invalid(
                    "invalid permType: use READ, WRITE or READWRITE",
                ));
            }
        },
        key: permission.key,
        range_end: permission.range_end,
    })
}

fn encode_permission(permission: machine::Permission) -> Permission {
    let kind = match permission.access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    };
    Permission {
        perm_type: kind.into(),
        key: permission.key,
        range_end: permission.range_end,
    }
}
