//! Authentication with a name and a password.

use std::{str::FromStr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use sisyphus_env::task::boxed;
use tonic::{Code, Request, Status, metadata::AsciiMetadataValue, transport::Channel};

use super::{Client, Connections};
use crate::rpc::proto::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient};

/// The metadata with the token, as in etcd.
pub(super) const TOKEN: &str = "token";

/// The name and the password of a user.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The name.
    pub name: String,
    /// The password.
    pub password: String,
}

impl FromStr for Login {
    type Err = &'static str;

    /// Parses `NAME:PASSWORD`.
    fn from_str(text: &str) -> Result<Login, &'static str> {
        let (name, password) = text
            .split_once(':')
            .ok_or("expected the name and the password with a colon between them")?;
        Ok(Login {
            name: name.to_owned(),
            password: password.to_owned(),
        })
    }
}

/// The token of a user. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedToken(Arc<Mutex<TokenState>>);

#[derive(Clone, Debug, Default)]
enum TokenState {
    /// The client has not logged in, or the token has expired.
    #[default]
    Missing,
    /// The cluster has no users.
    Unneeded,
    Valid(AsciiMetadataValue),
}

/// The password is not shown.
impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Login({:?})", self.name)
    }
}

impl Connections {
    /// Adds the user's token to a request. Logs in over `channel` if there is none. Errors: the login has failed.
    pub async fn authorise<T>(
        &self,
        mut request: Request<T>,
        channel: &Channel,
        within: Duration,
    ) -> Result<Request<T>, Status> {
        if let Some(token) = self.token(channel, within).await? {
            request.metadata_mut().insert(TOKEN, token);
        }
        Ok(request)
    }

    /// Returns the user's token; `None` if there is no user.
    pub(super) fn token<'a>(
        &'a self,
        channel: &'a Channel,
        within: Duration,
    ) -> impl Future<Output = Result<Option<AsciiMetadataValue>, Status>> + Send {
        boxed(async move {
            let Some(login) = self.login() else {
                return Ok(None);
            };
            let state = self.shared_token().0.lock().clone();
            match state {
                TokenState::Valid(token) => return Ok(Some(token)),
                TokenState::Unneeded => return Ok(None),
                TokenState::Missing => {}
            }
            let Login { name, password } = login.clone();
            let mut request = Request::new(AuthenticateRequest { name, password });
            request.set_timeout(within);
            let answer = AuthClient::new(channel.clone()).authenticate(request).await;
            let state = match answer {
                Ok(response) => {
                    let token = response.into_inner().token.parse();
                    let token = token.map_err(|_| Status::internal("the token is not text"))?;
                    TokenState::Valid(token)
                }
                // The cluster has no users, or does not require them.
                Err(status) if status.code() == Code::FailedPrecondition => TokenState::Unneeded,
                Err(status) => return Err(status),
            };
            *self.shared_token().0.lock() = state.clone();
            match state {
                TokenState::Valid(token) => Ok(Some(token)),
                _ => Ok(None),
            }
        })
    }

    /// Discards the token if the error shows that another one is needed. Returns true in that case.
    pub(super) fn has_expired(&self, status: &Status) -> bool {
        let has_expired = status.code() == Code::Unauthenticated || lacks_user(status);
        if has_expired {
            self.forget_token();
        }
        has_expired && self.login().is_some()
    }

    /// Has the next request log in again.
    #[doc(hidden)]
    pub fn forget_token(&self) {
        *self.shared_token().0.lock() = TokenState::Missing;
    }
}

impl Client {
    /// Returns true if the last call has ended with a refusal for the lack of a user, or of a permission.
    #[doc(hidden)]
    pub fn was_denied(&self) -> bool {
        self.was_denied
    }
}

/// Returns true if a request needs a user, or another one.
pub(super) fn is_denial(status: &Status) -> bool {
    status.code() == Code::PermissionDenied || lacks_user(status)
}

/// Returns true if a request needs a user. etcd's protocol has a fixed message for that, and no code.
fn lacks_user(status: &Status) -> bool {
    status.message().ends_with("user name is empty")
}
