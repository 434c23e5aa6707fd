//! The sending of a page of events: its parts, their memory, and their fragments.

use super::{Step, StreamEnded, WatchSession};
use crate::{
    api::grpc::{
        errors,
        watch_events::{OVERSIZED_FACTOR, PagePart, PageParts, fitting, fragment_len, page_bytes},
    },
    env::rare,
    gateway::GatewayError,
    machine::{QueryError, RangeEnd, WatchPage},
    proto::{etcdserverpb::WatchResponse, mvccpb::Event},
};

/// The size up to which a response is small, in bytes. A larger one waits until all others are sent.
const SMALL_BYTES: usize = 4 << 10;

/// The memory that is assumed for such a response, in bytes. Small events take several times their size.
const SMALL_MEMORY_BYTES: usize = 4 * SMALL_BYTES;

/// The size of a page while memory is short, in bytes.
const PAGE_BYTES_MIN: usize = 8 << 10;

/// The fraction of the room for a page, as a divisor, that a part of it takes. One that waits for more memory keeps its own.
const PART_SHARE: usize = 4;

/// The memory from which a response may be too large for the smallest budget, in bytes.
const LARGE_BYTES: usize = 4 << 20;

/// The reason why a part of a page cannot be sent.
enum PartError {
    /// Its events cannot be read.
    Read(QueryError),
    /// The node cannot hold it.
    TooLarge(GatewayError),
}

/// Returns the size of a page that has so much room, in bytes.
fn page_within(room_bytes: usize) -> usize {
    room_bytes.max(PAGE_BYTES_MIN).min(page_bytes())
}

impl WatchSession {
    /// Fits the next page to the node's memory. A stream whose client has left more than that unread reads nothing further.
    pub(super) async fn fit_next_page(&mut self) -> Step {
        let Some(admitted) = &self.admitted else {
            return Ok(());
        };
        let queued = self.responses.max_capacity() - self.responses.capacity();
        if queued * SMALL_MEMORY_BYTES > admitted.page_room() {
            rare::probe("a watch waited for its client for lack of memory");
            self.drain().await?;
        }
        self.cursors
            .set_page_bytes(page_within(admitted.page_room()));
        Ok(())
    }

    /// Returns the size of the next part of a page, in bytes.
    fn part_bytes(&self) -> usize {
        let room = self.admitted.as_ref().map(|it| it.page_room() / PART_SHARE);
        room.map_or_else(page_bytes, page_within)
    }

    /// Sends a page of a watch, in as many responses as it needs.
    pub(super) async fn send_page(&mut self, id: i64, page: WatchPage) -> Step {
        let mut part = PagePart::new(self.part_bytes());
        let watch = self.watches.get_mut(&id).expect("a page has a watch");
        let has_fragments = watch.has_fragments;
        let through = page.through;
        let mut parts = PageParts::new(page, &watch.range, watch.has_previous, has_fragments);
        if let Err(error) = parts.read_on(&self.reader, part.usual_bytes).await {
            return self.end_watch_for(id, error).await;
        }
        if watch.range.keys.end == RangeEnd::Single && !parts.is_empty() {
            // Its shard may be ahead of what stale reads show.
            self.frontend.gateway.has_replied(through);
        }
        watch.is_active |= !parts.is_empty();
        while !parts.is_empty() {
            let mut memory = None;
            if let Some(admitted) = self.admitted.as_ref().filter(|_| parts.may_be_large()) {
                // A stream whose client lags reads nothing further.
                self.drain().await?;
                admitted.await_room().await;
                part.usual_bytes = self.part_bytes();
                let account = admitted.request.account();
                memory = Some(account.charge_output(OVERSIZED_FACTOR * part.usual_bytes));
            }
            if let Err(error) = self.fill(&mut parts, &mut part, has_fragments).await? {
                let follows_fragment = std::mem::take(&mut part).is_fragment;
                return match error {
                    // Some clients would take the end of the watch for the last fragment.
                    PartError::Read(error) if follows_fragment => self.fail(error).await,
                    PartError::Read(error) => self.end_watch_for(id, error).await,
                    PartError::TooLarge(error) => {
                        self.end_watch(id, 0, &format!("etcdserver: {error}")).await
                    }
                };
            }
            self.send_part(id, &mut part, has_fragments).await?;
            drop(memory);
            if !parts.is_empty() && !part.is_fragment {
                rare::probe("previous values divided a page of events");
                let keys = &self.watches[&id].range.keys;
                if let Err(error) = self.reader.settings().auth.check_read(&self.caller, keys) {
                    return self.end_watch(id, 0, &errors::watch_denial(error)).await;
                }
            }
        }
        Ok(())
    }

    /// Reads the next part of a page. An oversized one has all the memory that it can get, until its size is known.
    async fn fill(
        &self,
        parts: &mut PageParts,
        part: &mut PagePart,
        has_fragments: bool,
    ) -> Result<Result<(), PartError>, StreamEnded> {
        loop {
            let is_complete = match parts.fill(&self.reader, part).await {
                Ok(is_complete) => is_complete,
                Err(error) => return Ok(Err(PartError::Read(error))),
            };
            let is_large = !has_fragments && part.memory_bytes > LARGE_BYTES;
            if !is_complete || is_large {
                self.drain().await?;
            }
            if let Some(memory) = self.memory.as_ref().filter(|_| !is_complete || is_large) {
                match memory.grow_events(part.memory_bytes).await {
                    Ok(()) => {}
                    Err(error @ GatewayError::TooLarge(_)) => {
                        return Ok(Err(PartError::TooLarge(error)));
                    }
                    Err(error) => return self.end_because(error).await.map(Ok),
                }
            }
            if is_complete {
                // A client that does not read would keep all of it until its connection is closed.
                if let Some(memory) = self.memory.as_ref().filter(|_| part.has_reserved()) {
                    memory.fit_events(part.memory_bytes);
                }
                return Ok(Ok(()));
            }
        }
    }

    async fn send_part(&mut self, id: i64, part: &mut PagePart, has_fragments: bool) -> Step {
        let mut rest = part.take().into_iter();
        while rest.len() > 0 {
            let events: Vec<Event> = match has_fragments {
                true => {
                    let count = fragment_len(rest.as_slice());
                    rest.by_ref().take(count).collect()
                }
                false => std::mem::take(&mut rest).collect(),
            };
            if fitting(&events, rare::bound("a small response", SMALL_BYTES, 64)) < events.len() {
                self.drain().await?;
            }
            self.send(WatchResponse {
                watch_id: id,
                fragment: rest.len() > 0 || part.is_fragment,
                events,
                ..self.response(part.revision)
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until the connection has taken all responses.
    async fn drain(&self) -> Step {
        let taken = self.responses.reserve_many(self.responses.max_capacity());
        taken.await.map(drop).map_err(|_| StreamEnded)
    }
}
