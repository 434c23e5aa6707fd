//! The account of a stream's events, from the store to its connection.

use std::sync::Arc;

use crate::{
    gateway::admission::{AdmittedRequest, Charge},
    machine::{PageRead, WatchPage},
    proto::{etcdserverpb::WatchResponse, mvccpb::Event},
};

/// The size up to which a page has no charge of its own, in bytes.
const SMALL_PAGE_BYTES: usize = 4 << 10;

/// The fraction of the free memory of clients, as a divisor, that one page may take. Its responses take a few times as much.
const PAGE_PART: usize = 64;

/// The admission of a client's stream. Clones share it.
#[derive(Clone)]
pub(super) struct StreamAdmission {
    pub request: Arc<AdmittedRequest>,
    /// The memory of the pages that were read from the store since one was last taken.
    read_ahead: Arc<Charge>,
}

impl StreamAdmission {
    pub fn new(request: Arc<AdmittedRequest>) -> Self {
        StreamAdmission {
            read_ahead: Arc::new(request.account().charge_output(0)),
            request,
        }
    }

    /// Returns a read from the store that waits for its turn, and charges its page.
    pub fn catch_up(&self, read: PageRead) -> PageRead {
        let stream = self.clone();
        Box::pin(async move {
            let account = stream.request.account();
            let page = account.throttle(0, read).await?;
            account.count_throttled(page.bytes());
            stream.read_ahead.add(page.bytes());
            Ok(page)
        })
    }

    /// Returns the memory that a page may take now, in bytes. Each one that is held leaves less for the next.
    pub fn page_room(&self) -> usize {
        self.request.account().room() / PAGE_PART
    }

    /// Counts a page that is about to be sent, and returns its memory. A small one needs none.
    pub fn take_page(&self, page: &WatchPage) -> Option<Charge> {
        self.read_ahead.clear();
        let (account, bytes) = (self.request.account(), page.bytes());
        account.count_step(bytes);
        (bytes > SMALL_PAGE_BYTES).then(|| account.charge_output(bytes))
    }

    /// Waits before previous values are read for this stream alone, while the node lacks memory.
    pub async fn await_room(&self) {
        let account = self.request.account();
        if account.lacks_memory() {
            Box::pin(account.throttle(usize::MAX, async {})).await;
        }
    }

    /// Charges a response until the connection takes it.
    pub fn queue(&self, response: &WatchResponse) {
        let versions = response
            .events
            .iter()
            .flat_map(|it| it.kv.iter().chain(&it.prev_kv));
        let content_bytes: usize = versions.map(|kv| kv.key.len() + kv.value.len()).sum();
        let bytes = size_of::<WatchResponse>() + response.events.len() * size_of::<Event>();
        self.request.output().add(bytes + content_bytes);
    }
}
