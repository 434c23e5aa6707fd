//! Authentication of clients: on whose behalf a request is executed.
//!
//! A client authenticates with a name and a password, and receives a token that it sends with every request. Any node
//! accepts it. Instead, a client certificate can name the user. The state machine decides what the user may do.
//!
//! * `tokens`: tokens, which either this cluster signs or others issue.
//! * `passwords`: their hashes. They take much processor time, so few are computed at a time.
//! * `common_name`: the user in a certificate.
//!
//! The simulation replaces bcrypt and the source of secrets (`hashing`), and the key files of JSON web tokens.
//!
//! Left out: a token cannot be revoked by itself. It ends with its time, with a new password, or with the user.

#[cfg(not(feature = "simulated"))]
mod common_name;
#[cfg(not(feature = "simulated"))]
mod hashing;
#[cfg(feature = "simulated")]
#[path = "hashing_simulated.rs"]
mod hashing;
mod passwords;
mod tokens;

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    env::task::timeout,
    gateway::{Gateway, GatewayError, RequestContext, admission::AdmittedRequest},
    machine::{AuthChange, AuthError, AuthStore, AuthenticatedUser, Caller},
    node::RequestError,
};

#[cfg(not(feature = "simulated"))]
pub use self::common_name::common_name;
pub use self::{passwords::Passwords, tokens::Tokens};

/// The user that a verified client certificate names.
#[derive(Clone, Debug)]
pub struct CommonName(pub Arc<str>);

/// The proof of a client's identity in a request.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The token. It has precedence.
    pub token: Option<Bytes>,
    /// The user in the certificate.
    pub common_name: Option<CommonName>,
}

/// Identifies the callers of requests. Clones share what they know.
#[derive(Clone)]
pub struct Authenticator {
    gateway: Gateway,
    tokens: Tokens,
    passwords: Passwords,
}

/// Records the user of the present request in the account of its connection.
fn record_user(name: &str) {
    if let Some(request) = AdmittedRequest::current() {
        request.account().set_user(name);
    }
}

impl Authenticator {
    /// Creates the authenticator of a node.
    pub fn new(gateway: Gateway, tokens: Tokens, passwords: Passwords) -> Self {
        Authenticator {
            gateway,
            tokens,
            passwords,
        }
    }

    /// Returns the caller of a request. Errors: the token is invalid.
    pub async fn caller(
        &self,
        credentials: &Credentials,
        context: &RequestContext,
    ) -> Result<Caller, AuthError> {
        let caller = self.identify(&self.gateway.settings().auth, credentials);
        if credentials.token.is_none() || matches!(caller, Ok(Caller::User(_))) {
            return caller;
        }
        // The token may belong to users that this node does not know yet.
        match Box::pin(self.gateway.latest_settings(context)).await {
            Ok(settings) => self.identify(&settings.auth, credentials),
            Err(_) => caller,
        }
    }

    /// Does the same on a node that may be starting or under repair. Further errors: its state cannot judge the token.
    #[doc(hidden)]
    pub async fn current_caller(
        &self,
        credentials: &Credentials,
        context: &RequestContext,
    ) -> Result<Caller, RequestError> {
        let mut caller = self.caller(credentials, context).await;
        let is_unproven = credentials.token.is_some() && !matches!(caller, Ok(Caller::User(_)));
        if is_unproven && !self.gateway.has_caught_up() {
            self.gateway.await_local_state(context).await?;
            caller = self.caller(credentials, context).await;
        }
        caller.map_err(|error| RequestError::Refused(error.into()))
    }

    fn identify(&self, auth: &AuthStore, credentials: &Credentials) -> Result<Caller, AuthError> {
        // The state machine may know users by the time that it executes the request.
        let may_need_name = credentials.token.is_none()
            && credentials.common_name.is_some()
            && !self.gateway.has_caught_up();
        if !auth.is_enabled() && !may_need_name {
            return Ok(Caller::Anonymous);
        }
        let user = match (&credentials.token, &credentials.common_name) {
            (Some(token), _) => {
                let user = self.tokens.verify(auth, token);
                user.ok_or(AuthError::InvalidToken)?
            }
            (None, Some(CommonName(name))) => Arc::new(AuthenticatedUser {
                name: name.to_string(),
                as_of: AuthenticatedUser::BY_CERTIFICATE,
            }),
            (None, None) => return Ok(self.tokens.none()),
        };
        record_user(&user.name);
        Ok(Caller::User(user))
    }

    /// Checks a password. Errors: it is wrong, or clients need not authenticate.
    pub async fn login(
        &self,
        name: &str,
        password: String,
        context: &RequestContext,
    ) -> Result<AuthenticatedUser, RequestError> {
        let auth = &self.gateway.latest_settings(context).await?.auth;
        let checked = self.check_password(auth, name, password, context).await;
        match &checked {
            Ok(_) => {
                record_user(name);
                tracing::info!(target: "audit", user = name, "logged in");
            }
            Err(error) => self.gateway.log_failed_login(name, error),
        }
        checked
    }

    async fn check_password(
        &self,
        auth: &AuthStore,
        name: &str,
        password: String,
        context: &RequestContext,
    ) -> Result<AuthenticatedUser, RequestError> {
        let refused = |error: AuthError| Err(RequestError::Refused(error.into()));
        if !auth.is_enabled() {
            return refused(AuthError::NotEnabled);
        }
        let Ok(user) = auth.user(name) else {
            return refused(AuthError::WrongPassword);
        };
        let Some(hash) = &user.password else {
            return refused(AuthError::HasNoPassword);
        };
        let matches = self.passwords.matches(password, hash.clone());
        match timeout(self.gateway.remaining(context), matches).await {
            Ok(true) => Ok(AuthenticatedUser {
                name: name.to_owned(),
                as_of: auth.revision(),
            }),
            Ok(false) => refused(AuthError::WrongPassword),
            Err(_) => Err(busy()),
        }
    }

    /// Returns a token for an authenticated user.
    pub async fn token(
        &self,
        user: &AuthenticatedUser,
        context: &RequestContext,
    ) -> Result<String, RequestError> {
        let mut settings = self.gateway.recent_settings(context).await?;
        if settings.auth.secret().is_empty() {
            // The users were imported or restored.
            let context = context.clone().for_caller(Caller::Cluster);
            let renewed = self.gateway.change_auth(self.enable(), &context).await;
            renewed.map_err(GatewayError::released)?;
            settings = self.gateway.latest_settings(&context).await?;
        }
        let token = self.tokens.issue(&settings.auth, user);
        token.map_err(RequestError::Invalid)
    }

    /// Returns the change that requires clients to authenticate, with a new secret.
    pub fn enable(&self) -> AuthChange {
        let secret = self.tokens.new_secret();
        AuthChange::Enable { secret }
    }

    /// Returns the hash of a new password.
    pub async fn hash(
        &self,
        password: String,
        context: &RequestContext,
    ) -> Result<Bytes, RequestError> {
        let hash = self.passwords.hash(password);
        match timeout(self.gateway.remaining(context), hash).await {
            Ok(hash) => hash.map_err(RequestError::Invalid),
            Err(_) => Err(busy()),
        }
    }
}

fn busy() -> RequestError {
    RequestError::Unavailable("too many clients are logging in: try again".to_owned())
}
