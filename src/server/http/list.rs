//! Listing of keys as a stream of JSON lines.

use std::time::Duration;

use axum::{
    Extension,
    extract::State,
    http::{HeaderMap, Uri, header},
    response::Response,
};

use super::{
    App, error::HttpResult, kv::REVISION, lines::PageLines, memory::no_memory, request::Params,
};
use crate::{
    api::request::add_staleness,
    connections::{HeldResponse, RequestMemory, UNCOUNTED_BYTES},
    gateway::{Consistency, GatewayResult, ReadReply, admission::AdmittedRequest},
    machine::{Caller, KeyRange, Page, Query},
    pieces::{BodyClosed, PieceWriter},
    types::key_after,
};

/// Number of keys per page; a listing holds one page in memory.
const PAGE_KEYS: u64 = 256;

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
    /// The access to the budget; `None` if the routes are served without this crate's ports.
    memory: Option<RequestMemory>,
}

pub(super) async fn list(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    memory: Option<Extension<RequestMemory>>,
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
            ..Query::of(KeyRange::with_prefix(&prefix))
        },
        remaining: limit,
        memory: memory.map(|Extension(memory)| memory),
        app,
        caller,
    };
    // The first page determines the revision and the status of the response.
    let first = listing.next_page().await?;
    let (revision, behind) = (first.revision, first.behind);
    let held = listing.hold(&first.page)?;
    let (pieces, body) = PieceWriter::new(Vec::new());
    AdmittedRequest::spawn(listing.send(first.page, held, pieces));
    let mut response = Response::new(body);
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
    async fn next_page(&mut self) -> GatewayResult<ReadReply> {
        let gateway = &self.app.gateway;
        let context = gateway.context(self.timeout);
        let context = context.for_caller(self.caller.clone());
        let reply = gateway
            .query(self.query.clone(), self.consistency, &context)
            .await?;
        // This node has reached the revision of the first page, so the next pages need no leader.
        self.consistency = Consistency::Stale(reply.revision);
        if self.query.revision == 0 {
            self.query.revision = reply.revision;
        }
        Ok(reply)
    }

    /// Returns the memory of a page, if it counts. Errors: there is none.
    fn hold(&self, page: &Page) -> GatewayResult<Option<HeldResponse>> {
        let bytes = page
            .kvs
            .iter()
            .map(|kv| kv.key.len() + kv.value.len())
            .sum();
        let Some(memory) = self.memory.as_ref().filter(|_| bytes > UNCOUNTED_BYTES) else {
            return Ok(None);
        };
        memory.hold(bytes).ok_or_else(no_memory).map(Some)
    }

    /// Sends all pages. Ends at the end of the range, or when the client disconnects.
    async fn send(
        mut self,
        mut page: Page,
        mut held: Option<HeldResponse>,
        mut body: PieceWriter,
    ) -> Result<(), BodyClosed> {
        loop {
            let has_more = self.advance_past(&page);
            // Many lists begin their pages a few at a time. None waits for its client during a turn.
            drop(self.app.gateway.scan_turn().await);
            let lines = PageLines {
                body: &mut body,
                held,
            };
            lines.send(page.kvs).await?;
            if !has_more {
                return Ok(());
            }
            let next = self.next_page().await;
            (held, page) = match next.and_then(|next| Ok((self.hold(&next.page)?, next.page))) {
                Ok(next) => next,
                Err(error) => return Err(body.abort(&error.to_string()).await),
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
