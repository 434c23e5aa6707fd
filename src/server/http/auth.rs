//! Admission of HTTP requests, by a name and a password or by a token.

use axum::{
    extract::{MatchedPath, Request, State},
    http::{HeaderValue, header},
    middleware::Next,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;

use super::{
    App,
    error::{HttpError, HttpResult},
};
use crate::{
    api::{
        access::Need,
        auth::{CommonName, Credentials},
    },
    gateway::RequestContext,
    machine::Caller,
};

/// Middleware that refuses callers who may not use a route, and adds the [`Caller`] to the extensions of the others.
pub(super) async fn admit(
    State(app): State<App>,
    route: MatchedPath,
    mut request: Request,
    next: Next,
) -> HttpResult {
    let need = Need::of(route.as_str())?;
    if need != Need::Nothing {
        let authorization = request.headers().get(header::AUTHORIZATION).cloned();
        let name = request.extensions().get().cloned();
        let context = app.gateway.context(app.timeout_of(request.headers())?);
        let caller = app.caller(need, authorization, name, context).await?;
        request.extensions_mut().insert(caller);
    }
    Ok(next.run(request).await)
}

impl App {
    async fn caller(
        &self,
        need: Need,
        authorization: Option<HeaderValue>,
        common_name: Option<CommonName>,
        context: RequestContext,
    ) -> HttpResult<Caller> {
        let authorization = authorization.as_ref().map(HeaderValue::as_bytes);
        let basic = authorization.and_then(|value| value.strip_prefix(b"Basic "));
        // A cluster without users serves clients that send a password.
        if let Some(basic) = basic
            && self
                .gateway
                .recent_settings(&context)
                .await?
                .auth
                .is_enabled()
        {
            let (name, password) = name_and_password(basic)
                .ok_or_else(|| HttpError::bad_request("invalid user name and password"))?;
            let user = self.auth.login(&name, password, &context).await?;
            let context = context.for_caller(Caller::User(user.into()));
            need.check(&self.gateway, &context).await?;
            return Ok(context.caller);
        }
        let token = authorization.filter(|_| basic.is_none());
        let token = token.map(|token| token.strip_prefix(b"Bearer ").unwrap_or(token));
        let credentials = Credentials {
            token: token.map(Bytes::copy_from_slice),
            common_name,
        };
        let admitted = need.admit((&self.gateway, &self.auth), &credentials, context);
        Ok(admitted.await?.caller)
    }
}

/// Parses the credentials of RFC 7617.
fn name_and_password(basic: &[u8]) -> Option<(String, String)> {
    let text = String::from_utf8(BASE64_STANDARD.decode(basic.trim_ascii()).ok()?).ok()?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_contain_colons() {
        let encoded = BASE64_STANDARD.encode("root:a:b");
        let expected = ("root".to_owned(), "a:b".to_owned());
        assert_eq!(name_and_password(encoded.as_bytes()), Some(expected));
        assert_eq!(name_and_password(b"%"), None);
    }
}
