//! Protection against web pages that use a visitor's browser to reach a node.
//!
//! A browser sends requests to any address that a page names, also to private ones, and to GET with parameters even
//! without asking the server. So a request that comes from a browser must belong to a page of this node:
//!
//! * `Host` is an IP address, `localhost`, the name that the node advertises, or one of `api.console_hosts`. Any other
//!   name may be one that the page's owner has pointed at this node.
//! * `Origin` and `Referer`, if present, name the same host, and `Sec-Fetch-Site` does not name another site. A proxy may
//!   have changed `Host`, so they may also name one of `api.console_hosts`.
//! * A request that can write has proof of that: one of these headers.
//!
//! Requests of programs have none of these headers and are not restricted. Over plain HTTP a browser may send none of them
//! either, so its `User-Agent` counts as well.

use std::{net::IpAddr, sync::Arc};

use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderName, Method, StatusCode, Uri, header},
    middleware::Next,
    response::{IntoResponse, Response},
};

use super::error::HttpError;

/// The relation between the page and the requested address, as the browser states it.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Parts of a `User-Agent` that mark a program, although it begins like that of a browser.
const PROGRAMS: [&str; 2] = ["PowerShell/", "(compatible;"];

/// Parts of a `User-Agent` that name the engine of a browser. They take precedence over [`PROGRAMS`].
const ENGINES: [&str; 4] = ["AppleWebKit/", "Gecko", "Trident/", "MSIE "];

/// The host names under which this node serves pages.
#[derive(Clone)]
pub(super) struct OwnNames {
    /// The name that the node advertises to clients.
    pub advertised: String,
    /// The names of proxies in front of the node.
    pub proxies: Vec<String>,
}

/// Middleware that rejects requests from pages of other servers.
pub(super) async fn reject_foreign_pages(
    State(names): State<Arc<OwnNames>>,
    request: Request,
    next: Next,
) -> Response {
    match problem(request.method(), request.uri(), request.headers(), &names) {
        None => next.run(request).await,
        Some(problem) => {
            let error = format!("this request comes from a web browser, and {problem}");
            HttpError::new(StatusCode::FORBIDDEN, error).into_response()
        }
    }
}

/// Returns the reason why a request must be rejected, if there is one.
fn problem(method: &Method, uri: &Uri, headers: &HeaderMap, names: &OwnNames) -> Option<String> {
    let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let site = text(&FETCH_SITE);
    let pages = [text(&header::ORIGIN), text(&header::REFERER)];
    let is_named = site.is_some() || pages.iter().any(Option::is_some);
    let agent = text(&header::USER_AGENT).unwrap_or_default();
    if !is_named && !is_browser(agent) {
        return None;
    }
    let host = text(&header::HOST).or_else(|| uri.authority().map(|host| host.as_str()));
    let host = host.unwrap_or_default();
    if !names.is_own(host) {
        return Some(format!(
            "{host:?} is not a name of this node: use its address, or allow the name with --console-host"
        ));
    }
    let is_foreign = |page: &str| {
        let origin = page
            .split("://")
            .nth(1)
            .and_then(|rest| rest.split('/').next());
        origin.is_none_or(|origin| {
            // Another port of a proxy's host may belong to another server.
            let is_this_port = site == Some("same-origin") || !origin.contains(':');
            origin != host && !(names.is_proxy(origin) && is_this_port)
        })
    };
    if let Some(page) = pages.into_iter().flatten().find(|page| is_foreign(page)) {
        return Some(format!("the page {page:?} belongs to another server"));
    }
    match site {
        Some("cross-site" | "same-site") => Some("its page belongs to another server".to_owned()),
        None if !is_named && can_write(method, uri) => {
            Some("nothing shows which page sent it: use `curl` or `sicli` to write".to_owned())
        }
        _ => None,
    }
}

fn is_browser(agent: &str) -> bool {
    let has_any = |parts: &[&str]| parts.iter().any(|part| agent.contains(part));
    agent.starts_with("Mozilla/") && (has_any(&ENGINES) || !has_any(&PROGRAMS))
}

impl OwnNames {
    /// Returns true if a `Host` header names this node in a way that no one else controls.
    fn is_own(&self, host: &str) -> bool {
        let address = name_of(host).trim_matches(['[', ']']);
        is_same(host, "localhost")
            || is_same(host, &self.advertised)
            || address.parse::<IpAddr>().is_ok()
            || self.is_proxy(host)
    }

    fn is_proxy(&self, host: &str) -> bool {
        self.proxies.iter().any(|proxy| is_same(host, proxy))
    }
}

/// Returns true if two hosts have the same DNS name, whatever their ports.
fn is_same(host: &str, other: &str) -> bool {
    name_of(host).eq_ignore_ascii_case(name_of(other))
}

/// Returns a host without its port and without a final dot.
fn name_of(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.strip_suffix('.').unwrap_or(name)
}

fn can_write(method: &Method, uri: &Uri) -> bool {
    !matches!(*method, Method::GET | Method::HEAD) || matches!(uri.path(), "/put" | "/delete")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BROWSER: (&str, &str) = ("user-agent", "Mozilla/5.0 (X11)");

    fn is_allowed(request: &str, headers: &[(&'static str, &str)]) -> bool {
        let (method, path) = request.split_once(' ').unwrap();
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        let headers: HeaderMap = headers.collect();
        let method = method.parse().unwrap();
        let names = OwnNames {
            advertised: "db1.internal".to_owned(),
            proxies: Vec::new(),
        };
        problem(&method, &path.parse().unwrap(), &headers, &names).is_none()
    }

    #[test]
    fn programs_are_not_restricted() {
        let host = ("host", "sisyphus.default.svc:2379");
        assert!(is_allowed("GET /put?key=a&val=b", &[host]));
        assert!(is_allowed(
            "PUT /v1/kv/a",
            &[host, ("user-agent", "curl/8.5")]
        ));
    }

    #[test]
    fn a_page_of_another_server_cannot_write() {
        let host = ("host", "127.0.0.1:2379");
        for proof in [
            ("origin", "http://evil.example"),
            ("origin", "null"),
            ("referer", "http://evil.example/page"),
            ("sec-fetch-site", "cross-site"),
            BROWSER,
        ] {
            assert!(
                !is_allowed("GET /put?key=a&val=b", &[host, proof]),
                "{proof:?}"
            );
            assert!(
                !is_allowed("POST /put?key=a&val=b", &[host, proof]),
                "{proof:?}"
            );
        }
        let rebound = ("host", "evil.example:2379");
        let same = ("origin", "http://evil.example:2379");
        assert!(!is_allowed("GET /get?key=a", &[rebound, same, BROWSER]));
    }

    #[test]
    fn a_person_can_use_the_address_bar_and_pages_of_the_node() {
        let host = ("host", "db1.internal:2379");
        assert!(is_allowed("GET /get?key=a", &[host, BROWSER]));
        assert!(is_allowed(
            "GET /put?key=a&val=b",
            &[host, ("sec-fetch-site", "none")]
        ));
        let page = ("origin", "http://db1.internal:2379");
        assert!(is_allowed("PUT /v1/kv/a", &[host, page, BROWSER]));
        assert!(is_allowed(
            "GET /metrics",
            &[("host", "[::1]:2379"), BROWSER]
        ));
    }
}
