//! The console: a page for operators at `/ui` on the client port.
//!
//! It is a single page without external resources, assembled from the files in this folder. Its script uses the HTTP API
//! and etcd's JSON API of the node that served it, so it can do nothing that a client cannot do, with the
//! permissions of the user who logs in. The token stays in the storage of the browser's tab, so it outlasts a reload.
//!
//! | file | purpose |
//! |---|---|
//! | `page.html`, `style.css` | structure and design |
//! | `dom.js`, `format.js` | creation of elements and dialogs; numbers and bytes as text |
//! | `api.js` | requests, the login, and streams of watches |
//! | `metrics.js`, `chart.js` | rates and latencies, from two reports of a node; their charts |
//! | `state.js` | the reports of all members, and the problems that they show |
//! | `timeline.js` | the charts and the events that the nodes remember |
//! | `cluster.js`, `members.js` | nodes and storage; changes of members |
//! | `keys.js`, `folders.js`, `value.js`, `editor.js`, `history.js`, `diff.js` | the list of keys; a key with its value, its history and its changes |
//! | `leases.js`, `users.js` | the leases with their keys; the users, and the roles with their permissions |
//! | `prefixes.js` | the largest and the busiest prefixes |
//! | `clients.js` | the load of the members, and the busiest users and addresses |
//! | `main.js` | navigation |
//!
//! Invariants:
//! * The policy in the headers permits only the page's own script and style, by their hashes, and connections to this
//!   node alone. Keys and values are inserted as text, never as markup.
//! * A change is a transaction that compares the revision that the page showed, so it never overwrites an unseen one.
//!
//! Left out: changes of leases, users and roles, for which `sicli` is the tool.

use std::sync::LazyLock;

use axum::{Router, http::header, response::IntoResponse, routing::get};
use base64::{Engine, prelude::BASE64_STANDARD};
use ring::digest::{SHA256, digest};

/// The files of the script, in the order in which they define what the next ones use.
const SCRIPT: [&str; 20] = [
    include_str!("dom.js"),
    include_str!("format.js"),
    include_str!("api.js"),
    include_str!("metrics.js"),
    include_str!("chart.js"),
    include_str!("state.js"),
    include_str!("timeline.js"),
    include_str!("members.js"),
    include_str!("cluster.js"),
    include_str!("history.js"),
    include_str!("editor.js"),
    include_str!("diff.js"),
    include_str!("value.js"),
    include_str!("folders.js"),
    include_str!("keys.js"),
    include_str!("leases.js"),
    include_str!("users.js"),
    include_str!("prefixes.js"),
    include_str!("clients.js"),
    include_str!("main.js"),
];

const STYLE: &str = include_str!("style.css");

/// The page as it is sent.
static PAGE: LazyLock<ConsolePage> = LazyLock::new(ConsolePage::assemble);

struct ConsolePage {
    html: String,
    /// The value of the header `Content-Security-Policy`.
    policy: String,
}

impl ConsolePage {
    fn assemble() -> ConsolePage {
        let script = SCRIPT.concat();
        let html = include_str!("page.html")
            .replace("{style}", STYLE)
            .replace("{script}", &script);
        let policy = format!(
            "default-src 'none'; script-src '{}'; style-src '{}'; connect-src 'self'; img-src data:; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
            hash(&script),
            hash(STYLE)
        );
        ConsolePage { html, policy }
    }
}

/// Returns the source expression that permits exactly this text.
fn hash(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    format!("sha256-{}", BASE64_STANDARD.encode(hash))
}

/// Returns the route of the page.
pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/ui", get(page))
        .route("/ui/", get(page))
}

async fn page() -> impl IntoResponse {
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, &PAGE.policy),
        (header::CACHE_CONTROL, "no-cache"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    (headers, PAGE.html.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_permits_exactly_the_script_and_the_style_of_the_page() {
        let ConsolePage { html, policy } = &*PAGE;
        for (begin, end) in [
            ("<script type=\"module\">", "</script>"),
            ("<style>", "</style>"),
        ] {
            let parts: Vec<&str> = html.split(begin).collect();
            let [_, rest] = &parts[..] else {
                panic!("{begin} occurs {} times", parts.len() - 1);
            };
            let (text, _) = rest.split_once(end).expect("the end of the element");
            assert!(policy.contains(&hash(text)), "{begin}: {policy}");
        }
    }

    #[test]
    fn the_page_has_no_external_resources() {
        let html = PAGE.html.replace("http://www.w3.org/2000/svg", "");
        for external in [
            "src=",
            "@import",
            "url(http",
            "href=\"http",
            "rel=\"stylesheet\"",
            "innerHTML",
            "{script}",
        ] {
            assert!(!html.contains(external), "{external}");
        }
    }
}
