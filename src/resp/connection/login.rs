//! AUTH, HELLO and RESET. The users are those of the other front ends.

use std::sync::Arc;

use bytes::Bytes;

use super::{RespConnection, describe::REDIS_VERSION, transaction::TransactionState};
use crate::{
    commands::{keyword, parse_integer},
    frame::{Fallible, OK, RespFrame, coded, error, shown, syntax_error},
    gateway::RequestContext,
    machine::{AuthError, Caller, Refusal},
    node::RequestError,
};

/// The user of a password without a name.
const DEFAULT_USER: &[u8] = b"default";

/// The longest label in bytes.
const LABEL_BYTES_MAX: usize = 1 << 10;

/// The texts by which a client describes itself.
#[derive(Clone, Default)]
pub(super) struct ClientLabels {
    pub name: String,
    pub library: String,
    pub library_version: String,
}

/// Returns a label. Errors: it is too long, or not one word.
pub(super) fn label(text: &[u8], what: &str) -> Fallible<String> {
    match text.len() <= LABEL_BYTES_MAX && text.iter().all(u8::is_ascii_graphic) {
        true => Ok(String::from_utf8_lossy(text).into_owned()),
        false => Err(error(format_args!(
            "{what} cannot contain spaces, newlines or special characters."
        ))),
    }
}

impl RespConnection {
    /// Errors: the client has to authenticate, or this node does not know its users yet.
    pub(super) async fn check_login(&self, context: &RequestContext) -> Fallible<()> {
        let gateway = &self.server.gateway;
        gateway.await_local_state(context).await?;
        if gateway.check_user(context).is_err() {
            // The login may be newer than the state of this node.
            (gateway.latest_settings(context).await?.auth).check_user(&context.caller)?;
        }
        Ok(())
    }

    /// Logs in with a password, or with a name and a password. After a failure the caller stays as it was.
    pub(super) async fn auth(&mut self, words: &[Bytes], context: &RequestContext) -> Fallible {
        let (name, password) = match words {
            [password] => (DEFAULT_USER, password),
            [name, password] => (&name[..], password),
            _ => return Err(syntax_error()),
        };
        let wrong = || coded("WRONGPASS invalid username-password pair or user is disabled.");
        let (Ok(user), Ok(password)) = (str::from_utf8(name), str::from_utf8(password)) else {
            return Err(wrong());
        };
        let host = &self.server.host;
        match host.login(user, password.to_owned(), context).await {
            Ok(user) => self.caller = Caller::User(Arc::new(user)),
            Err(RequestError::Refused(Refusal::Auth(AuthError::NotEnabled)))
                if words.len() == 1 =>
            {
                return Err(error(
                    "AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
                ));
            }
            Err(RequestError::Refused(Refusal::Auth(AuthError::NotEnabled)))
                if name == DEFAULT_USER => {}
            Err(RequestError::Refused(_)) => return Err(wrong()),
            Err(error) => return Err(error.into()),
        }
        Ok(OK)
    }

    pub(super) async fn hello(&mut self, words: &[Bytes], context: &RequestContext) -> Fallible {
        let is_resp3 = match words.get(1).map(|version| parse_integer(version)) {
            None => self.is_resp3,
            Some(Some(version @ (2 | 3))) => version == 3,
            Some(Some(_)) => return Err(coded("NOPROTO unsupported protocol version")),
            Some(None) => return Err(error("Protocol version is not an integer or out of range")),
        };
        let (mut options, mut login, mut name) = (words.get(2..).unwrap_or_default(), None, None);
        while let [option, rest @ ..] = options {
            options = match (keyword(option).as_str(), rest) {
                ("auth", [_, _, later @ ..]) => {
                    login = Some(&rest[..2]);
                    later
                }
                ("setname", [text, later @ ..]) => {
                    name = Some(label(text, "Client names")?);
                    later
                }
                _ => {
                    let option = shown(option);
                    return Err(error(format_args!(
                        "Syntax error in HELLO option '{option}'"
                    )));
                }
            };
        }
        match login {
            Some(login) => self.auth(login, context).await.map(drop)?,
            None => self.check_login(context).await?,
        }
        self.is_resp3 = is_resp3;
        if let Some(name) = name {
            self.labels.name = name;
        }
        Ok(RespFrame::map([
            ("server", RespFrame::text("redis")),
            ("version", RespFrame::text(REDIS_VERSION)),
            ("proto", RespFrame::Integer(2 + i64::from(is_resp3))),
            ("id", RespFrame::Integer(self.id as i64)),
            ("mode", RespFrame::text("standalone")),
            ("role", RespFrame::text("master")),
            ("modules", RespFrame::Array(Vec::new())),
        ]))
    }

    pub(super) fn reset(&mut self) -> RespFrame {
        (self.caller, self.is_resp3) = (self.certified.clone(), false);
        self.transaction = TransactionState::default();
        self.labels.name.clear();
        self.database = self.server.settings.database.clone();
        RespFrame::status("RESET")
    }
}
