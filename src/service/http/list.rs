//! Listing of keys as a stream of JSON lines.

use std::time::Duration;

use axum::{
    Extension,
    body::Body,
    extract::State,
    http::{HeaderMap, Uri, header},
    response::Response,
};
use bytes::Bytes;
use serde_json::{Map, Value};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    App,
    bytes::json_field,
    error::HttpResult,
    kv::{REVISION, add_staleness},
    request::Params,
};
use crate::{
    env::task::{Sender, channel, spawn},
    gateway::{Consistency, ReadReply},
    machine::{Caller, KeyRange, KeyValue, Page, Query, RangeEnd},
    node::RequestError,
    types::key_after,
};

/// Number of keys per page; a listing holds few pages in memory.
const PAGE_KEYS: u64 = 256;

/// Number of pages buffered for a slow client.
const PAGES_AHEAD: usize = 1;

/// A listing in progress.
struct KeyListing {
    app: App,
    caller: Caller,
    query: Query,
    consistency: Consistency,
    /// Timeout of each page.
    timeout: Duration,
    /// Number of keys still to be returned.
    remaining: u64,
}

/// An encoded page. An error aborts the response, so that a partial listing does not look complete.
type EncodedPage = Result<Bytes, RequestError>;

pub(super) async fn list(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let params = Params::of_keys(
        uri.query(),
        &["prefix", "limit", "revision", "stale", "min_revision"],
    )?;
    let prefix = params.get("prefix").cloned().unwrap_or_default();
    let limit = match params.number("limit")? {
        0 => u64::MAX,
        limit => limit,
    };
    let mut listing = KeyListing {
        consistency: params.consistency()?,
        timeout: app.timeout_of(&headers)?,
        query: Query {
            revision: params.number("revision")?,
            limit: limit.min(PAGE_KEYS),
            skip_count: true,
            ..Query::of(prefix_range(prefix))
        },
        remaining: limit,
        app,
        caller,
    };
    // The first page determines the revision and the status of the response.
    let first = listing.next_page().await?;
    let (revision, behind) = (first.revision, first.behind);
    let (pages, body) = channel::<EncodedPage>(PAGES_AHEAD);
    spawn(listing.send(first, pages));
    let mut response = Response::new(Body::from_stream(ReceiverStream::new(body)));
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        "application/x-ndjson".parse().expect("the value is valid"),
    );
    headers.insert(REVISION, revision.into());
    add_staleness(headers, behind);
    Ok(response)
}

impl KeyListing {
    async fn next_page(&mut self) -> Result<ReadReply, RequestError> {
        let gateway = &self.app.gateway;
        let context = gateway.context(self.timeout);
        let context = context.for_caller(self.caller.clone());
        let reply = gateway
            .read(self.query.clone(), self.consistency, &context)
            .await?;
        // This node has reached the revision of the first page, so the next pages need no leader.
        self.consistency = Consistency::Stale(reply.revision);
        if self.query.revision == 0 {
            self.query.revision = reply.revision;
        }
        Ok(reply)
    }

    /// Sends all pages. Ends at the end of the range, or when the client disconnects.
    async fn send(mut self, first: ReadReply, pages: Sender<EncodedPage>) {
        let mut page = first.page;
        loop {
            let has_more = self.advance_past(&page);
            let turn = self.app.gateway.scan_turn().await;
            let encoded = encode(page.kvs);
            drop(turn);
            if pages.send(Ok(encoded)).await.is_err() || !has_more {
                return;
            }
            page = match self.next_page().await {
                Ok(reply) => reply.page,
                Err(error) => return drop(pages.send(Err(error)).await),
            };
        }
    }

    /// Moves the start of the query behind `page`. False if the listing is complete.
    fn advance_past(&mut self, page: &Page) -> bool {
        self.remaining -= page.kvs.len() as u64;
        self.query.limit = self.remaining.min(PAGE_KEYS);
        let has_more = page.more && self.remaining > 0;
        let Some(last) = page.kvs.last().filter(|_| has_more) else {
            return false;
        };
        self.query.keys.start = key_after(&last.key).into();
        true
    }
}

/// Returns the range of all keys with `prefix`, or of all keys if it is empty.
fn prefix_range(prefix: Bytes) -> KeyRange {
    // The end is the prefix with its last byte below 255 incremented, and the rest removed.
    let mut end = prefix.to_vec();
    while end.pop_if(|last| *last == u8::MAX).is_some() {}
    let end = match end.last_mut() {
        Some(last) => {
            *last += 1;
            RangeEnd::Before(end.into())
        }
        None => RangeEnd::Unbounded,
    };
    let start = match prefix.is_empty() {
        true => Bytes::from_static(&[0]),
        false => prefix,
    };
    KeyRange { start, end }
}

/// Encodes keys and values as JSON lines.
fn encode(kvs: Vec<KeyValue>) -> Bytes {
    let mut out = Vec::new();
    for kv in kvs {
        let mut line = Map::new();
        for (name, bytes) in [("key", &kv.key), ("value", &kv.value)] {
            let (name, text) = json_field(name, bytes);
            line.insert(name, Value::String(text));
        }
        line.insert("create_revision".to_owned(), kv.create_revision.into());
        line.insert("mod_revision".to_owned(), kv.mod_revision.into());
        line.insert("version".to_owned(), kv.version.into());
        out.extend_from_slice(Value::Object(line).to_string().as_bytes());
        out.push(b'\n');
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_range_ends_before_the_next_prefix() {
        let end = |prefix: &'static [u8]| prefix_range(Bytes::from_static(prefix)).end;
        assert_eq!(end(b"ab"), RangeEnd::Before("ac".into()));
        assert_eq!(end(b"a\xff\xff"), RangeEnd::Before("b".into()));
        assert_eq!(end(b"\xff"), RangeEnd::Unbounded);
        assert_eq!(end(b""), RangeEnd::Unbounded);
        assert_eq!(
            prefix_range(Bytes::new()).start,
            &[0][..],
            "keys are never empty"
        );
    }
}
