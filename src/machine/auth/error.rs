//! The reasons why a request about users, or of a user, is refused.

use thiserror::Error;

/// A refused request. The texts are etcd's, because its clients compare them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AuthError {
    /// Authentication needs the user `root` first.
    #[error("root user does not exist")]
    RootUserNotFound,
    /// Authentication needs an administrator first.
    #[error("root user does not have root role")]
    RootRoleNotGranted,
    /// A user has this name already.
    #[error("user name already exists")]
    UserExists,
    /// The request names no user, and the client has not authenticated.
    #[error("user name is empty")]
    UserEmpty,
    /// There is no such user.
    #[error("user name not found")]
    UserNotFound,
    /// A role has this name already.
    #[error("role name already exists")]
    RoleExists,
    /// There is no such role.
    #[error("role name not found")]
    RoleNotFound,
    /// The request names no role.
    #[error("role name is empty")]
    RoleEmpty,
    /// User or password are wrong.
    #[error("authentication failed, invalid user ID or password")]
    WrongPassword,
    /// The user authenticates by a certificate alone.
    #[error("authentication failed, password was given for no password user")]
    HasNoPassword,
    /// The request contains no permission.
    #[error("permission not given")]
    PermissionNotGiven,
    /// The user may not do this.
    #[error("permission denied")]
    PermissionDenied,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// Clients need not authenticate.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The token has expired, or belongs to a user that has changed.
    #[error("invalid auth token")]
    InvalidToken,
    /// The change would leave the cluster without an administrator, or names an empty range.
    #[error("invalid auth management")]
    InvalidManagement,
    /// The users and roles would take more memory than there is for them.
    #[error("too many users, roles and permissions")]
    TooMany,
}

/// All errors, by their number in the log.
const ALL: [AuthError; 18] = [
    AuthError::RootUserNotFound,
    AuthError::RootRoleNotGranted,
    AuthError::UserExists,
    AuthError::UserEmpty,
    AuthError::UserNotFound,
    AuthError::RoleExists,
    AuthError::RoleNotFound,
    AuthError::RoleEmpty,
    AuthError::WrongPassword,
    AuthError::HasNoPassword,
    AuthError::PermissionNotGiven,
    AuthError::PermissionDenied,
    AuthError::RoleNotGranted,
    AuthError::PermissionNotGranted,
    AuthError::NotEnabled,
    AuthError::InvalidToken,
    AuthError::InvalidManagement,
    AuthError::TooMany,
];

impl AuthError {
    /// Returns the number under which outcomes contain the error.
    pub(crate) fn number(self) -> u8 {
        ALL.iter().position(|error| *error == self).unwrap_or(0) as u8
    }

    /// Returns the error with this number, or `None`.
    pub(crate) fn of_number(number: u8) -> Option<AuthError> {
        ALL.get(usize::from(number)).copied()
    }
}
