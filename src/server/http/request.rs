//! Parsing of requests: parameters, conditions, identity, deadline.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, header};
use bytes::Bytes;

use super::{
    App,
    bytes::percent_decode,
    error::{HttpError, HttpResult},
};
use crate::{
    api::{request::granted_timeout, write_identity},
    gateway::{Consistency, RequestContext},
    machine::{Caller, Compare, KeyRange, Op, Query, Relation, Target, Txn},
    types::WriteIdentity,
};

/// Header with the timeout of a request in milliseconds.
const TIMEOUT: HeaderName = HeaderName::from_static("sisyphus-timeout-ms");

/// The options for keys that some request of this API, of etcd or of Consul has. To ignore one would change the meaning of a
/// request.
const OPTIONS: [&str; 22] = [
    "cas",
    "count_only",
    "keys_only",
    "lease",
    "min_revision",
    "prefix",
    "prev_exist",
    "prev_index",
    "prev_kv",
    "prev_value",
    "range_end",
    "recurse",
    "recursive",
    "rev",
    "revision",
    "sort_order",
    "sort_target",
    "ttl",
    "wait",
    "wait_index",
    "watch",
    "from_key",
];

/// The maximum number of parameters. Each unknown one is compared with all known ones.
const PARAMS_MAX: usize = 256;

/// The shortest name in which one wrong letter counts as a misspelling.
const MISSPELT_LETTERS_MIN: usize = 5;

/// The parameters of the query string. Of several with the same name the last one applies.
#[derive(Debug, Default)]
pub(super) struct Params(Vec<(Bytes, Bytes)>);

impl Params {
    pub(super) fn parse(query: Option<&str>) -> HttpResult<Params> {
        let pairs = query.unwrap_or_default().split('&');
        let pairs = pairs.filter(|pair| !pair.is_empty());
        if pairs.clone().count() > PARAMS_MAX {
            let error = format!("more than {PARAMS_MAX} parameters: leave out unknown ones");
            return Err(HttpError::bad_request(error));
        }
        let pairs = pairs.map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((percent_decode(name, true)?, percent_decode(value, true)?))
        });
        let params = pairs.collect::<Option<_>>().map(Params);
        params.ok_or_else(|| HttpError::bad_request("invalid percent-encoding in a parameter"))
    }

    /// Parses the parameters of a request for keys. Errors: one is not `supported`, and is an option or a misspelt name. Others
    /// are ignored, because caches and proxies add some.
    pub(super) fn of_keys(query: Option<&str>, supported: &[&str]) -> HttpResult<Params> {
        let params = Params::parse(query)?;
        let names = params
            .0
            .iter()
            .map(|(name, _)| String::from_utf8_lossy(name));
        for name in names.filter(|name| !supported.contains(&&**name)) {
            let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
            let typed = letters(&name);
            let is_near = |known: &&&str| {
                let (known, is_long) = (letters(known), known.len() >= MISSPELT_LETTERS_MIN);
                // The length bounds the cost of the distance.
                known.len().abs_diff(typed.len()) <= 1
                    && strsim::osa_distance(&typed, &known) <= usize::from(is_long)
            };
            let remedy = match supported.iter().find(is_near) {
                Some(meant) => format!("did you mean {meant}?"),
                None if !OPTIONS.iter().any(|option| letters(option) == typed) => continue,
                None if supported.is_empty() => {
                    "it takes none; etcd's JSON API at /v3/ has more options".to_owned()
                }
                None => format!(
                    "it takes {}; etcd's JSON API at /v3/ has more options",
                    supported.join(", ")
                ),
            };
            return Err(HttpError::bad_request(format!(
                "this request has no parameter {name:?}: {remedy}"
            )));
        }
        Ok(params)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Bytes> {
        let found = self.0.iter().rfind(|(given, _)| given == name);
        found.map(|(_, value)| value)
    }

    /// Returns true if any parameter of this name has this value.
    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        self.0.iter().any(|pair| pair.0 == name && pair.1 == value)
    }

    /// Returns the parameter `key`, which must not be empty.
    pub(super) fn key(&self) -> HttpResult<Bytes> {
        match self.get("key") {
            Some(key) if !key.is_empty() => Ok(key.clone()),
            _ => Err(HttpError::bad_request("missing key: use ?key=…")),
        }
    }

    /// Returns an integer parameter, or 0 if it is absent.
    pub(super) fn number(&self, name: &str) -> HttpResult<u64> {
        let Some(value) = self.get(name) else {
            return Ok(0);
        };
        let number = std::str::from_utf8(value)
            .ok()
            .and_then(|text| text.parse().ok());
        number.ok_or_else(|| HttpError::bad_request(format!("{name} must be an integer")))
    }

    /// Returns the required freshness of a read.
    pub(super) fn consistency(&self) -> HttpResult<Consistency> {
        let least = self.number("min_revision")?;
        match self.get("stale").map(|value| &value[..]) {
            None | Some(b"false") if least == 0 => Ok(Consistency::Linearizable),
            None | Some(b"true" | b"") => Ok(Consistency::Stale(least)),
            Some(b"false") => Err(HttpError::bad_request(
                "stale=false cannot be combined with min_revision, which reads this node's own state",
            )),
            Some(_) => Err(HttpError::bad_request("stale must be true or false")),
        }
    }
}

/// Returns the key in a path that begins with `prefix`.
pub(super) fn key_in_path(path: &str, prefix: &str) -> HttpResult<Bytes> {
    let escaped = path.strip_prefix(prefix).unwrap_or_default();
    let key = percent_decode(escaped, false)
        .ok_or_else(|| HttpError::bad_request("invalid percent-encoding in the key"))?;
    if key.is_empty() {
        return Err(HttpError::bad_request("missing key: use /v1/kv/{key}"));
    }
    Ok(key)
}

/// Returns the timeout that a client asks for; `None` if it names none.
pub(crate) fn asked_timeout(headers: &HeaderMap) -> HttpResult<Option<Duration>> {
    let Some(value) = headers.get(TIMEOUT) else {
        return Ok(None);
    };
    let ms = value.to_str().ok().and_then(|text| text.parse().ok());
    let ms = ms.ok_or_else(|| HttpError::bad_request(format!("{TIMEOUT} must be an integer")))?;
    Ok(Some(Duration::from_millis(ms)))
}

impl App {
    /// Returns the timeout of a request.
    pub(super) fn timeout_of(&self, headers: &HeaderMap) -> HttpResult<Duration> {
        let asked = asked_timeout(headers)?;
        Ok(granted_timeout(&self.gateway, asked, self.timeout))
    }

    /// Creates the context of a caller's request from its headers, without an identity.
    pub(super) fn context(
        &self,
        headers: &HeaderMap,
        caller: Caller,
    ) -> HttpResult<RequestContext> {
        let context = self.gateway.context(self.timeout_of(headers)?);
        Ok(context.for_caller(caller))
    }

    /// Parses the exactly-once identity in the headers.
    pub(super) fn identity(&self, headers: &HeaderMap) -> HttpResult<Option<WriteIdentity>> {
        // Not a number either: the error names the header.
        let text = |name| {
            headers
                .get(name)
                .map(|value| value.to_str().unwrap_or("(bytes)"))
        };
        write_identity(text, self.gateway.commit_index()).map_err(HttpError::bad_request)
    }
}

/// Parses the conditions on `key` in the headers. All of them must hold.
pub(super) fn conditions(headers: &HeaderMap, key: &Bytes) -> HttpResult<Vec<Compare>> {
    let mut compares = Vec::new();
    if let Some(value) = headers.get(header::IF_MATCH) {
        compares.push(match revision(value.as_bytes()) {
            Some(None) => Compare::of(key.clone(), Relation::NotEqual, Target::Version(0)),
            Some(Some(revision)) => {
                Compare::of(key.clone(), Relation::Equal, Target::ModRevision(revision))
            }
            None => return Err(HttpError::bad_request("If-Match must be an ETag or *")),
        });
    }
    if let Some(value) = headers.get(header::IF_NONE_MATCH) {
        compares.push(match revision(value.as_bytes()) {
            Some(None) => Compare::of(key.clone(), Relation::Equal, Target::Version(0)),
            Some(Some(revision)) => Compare::of(
                key.clone(),
                Relation::NotEqual,
                Target::ModRevision(revision),
            ),
            None => return Err(HttpError::bad_request("If-None-Match must be an ETag or *")),
        });
    }
    Ok(compares)
}

/// Parses an ETag: a revision, quoted or not, or `*` (`Some(None)`). `None` if it is neither.
fn revision(tag: &[u8]) -> Option<Option<u64>> {
    let text = std::str::from_utf8(tag).ok()?.trim();
    if text == "*" {
        return Some(None);
    }
    let quoted = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'));
    quoted.unwrap_or(text).parse().ok().map(Some)
}

/// Returns a transaction that executes `op` if the conditions hold, and else reads the key's revision.
pub(super) fn conditional(compares: Vec<Compare>, op: Op, key: Bytes) -> Txn {
    let failure = match compares.is_empty() {
        true => vec![],
        false => vec![Op::Range(Query {
            keys_only: true,
            ..Query::of(KeyRange::single(key))
        })],
    };
    Txn {
        compares,
        success: vec![op],
        failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_to_bytes() {
        let params = Params::parse(Some("key=a%00b&val=&limit=7&key=%ff+")).unwrap();
        assert_eq!(params.key().unwrap(), &b"\xff "[..], "the last one applies");
        assert_eq!(params.get("val").unwrap(), "");
        assert_eq!(params.get("other"), None);
        assert_eq!(params.number("limit"), Ok(7));
        assert_eq!(params.number("other"), Ok(0));
        assert!(params.number("val").is_err());
        assert!(Params::parse(Some("key=%f")).is_err());
        assert!(Params::parse(Some(&"a&".repeat(PARAMS_MAX + 1))).is_err());
        assert!(Params::parse(None).unwrap().key().is_err());
    }

    #[test]
    fn an_etag_is_a_revision_or_an_asterisk() {
        assert_eq!(revision(b"\"17\""), Some(Some(17)));
        assert_eq!(revision(b" 17 "), Some(Some(17)));
        assert_eq!(revision(b"*"), Some(None));
        for wrong in [&b"\"x\""[..], b"", b"W/\"1\"", b"\xff", b"1,2"] {
            assert_eq!(revision(wrong), None);
        }
    }

    #[test]
    fn options_and_misspellings_are_refused_and_other_parameters_ignored() {
        let parse = |query| Params::of_keys(Some(query), &["prefix", "limit", "key"]);
        for wrong in [
            "prefx=a",
            "Prefix=a",
            "limti=1",
            "KEY=a",
            "ttl=2",
            "rev=2",
            "keysOnly",
            "limit=1&prevExist=true",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        for right in [
            "",
            "prefix=a&limit=1",
            "_=1700000000",
            "utm_source=a",
            "hey=1",
            "%ff=1",
        ] {
            assert!(parse(right).is_ok(), "{right}");
        }
    }
}
