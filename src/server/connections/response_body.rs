//! The body of a response, within the memory budget.
//!
//! A large response is handed to the connection in slices, as fast as the client reads. The rest of it counts against
//! the budget until then.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tonic::{Status, codegen::http::HeaderMap};

use super::{HeldResponse, RequestMemory, RequestState, UNCOUNTED_BYTES};
use crate::{
    api::grpc::errors,
    env::task::oneshot,
    gateway::admission::{Charge, NO_MEMORY, overloaded},
};

/// The size from which on a frame is charged until it is written, in bytes.
const CHARGED_BYTES: usize = 2 << 10;

/// The body of a response. The request is in progress as long as it exists.
pub(crate) struct ResponseBody {
    inner: tonic::body::Body,
    is_grpc: bool,
    /// True if the request cannot have had an effect.
    is_read: bool,
    /// The error in the requests of a stream, if one can still occur.
    failure: Option<oneshot::Receiver<Status>>,
    /// The part of the last large frame that the connection has not taken yet.
    rest: Option<UnsentData>,
    /// True after the response was cut short by an error.
    is_refused: bool,
    memory: RequestMemory,
}

/// Data that waits until the client reads, with its memory.
struct UnsentData {
    bytes: Bytes,
    memory: HeldResponse,
}

/// Data in the buffers of a connection, with its memory.
struct BufferedData {
    bytes: Bytes,
    _memory: Charge,
}

impl AsRef<[u8]> for BufferedData {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns true if the gRPC method at `path` reads keys or leases once, and never has an effect.
pub(crate) fn is_plain_read(path: &str) -> bool {
    matches!(
        path,
        "/etcdserverpb.KV/Range"
            | "/etcdserverpb.KV/RangeStream"
            | "/etcdserverpb.Lease/LeaseTimeToLive"
            | "/etcdserverpb.Lease/LeaseLeases"
    )
}

/// Returns the status of a call that was executed, and whose response has no memory.
pub(crate) fn no_memory_for_response(is_read: bool) -> Status {
    if is_read {
        return errors::of_request(overloaded(NO_MEMORY));
    }
    // RESOURCE_EXHAUSTED always means "no effect".
    Status::unavailable(
        "etcdserver: no memory for the response, so the outcome is unknown: read before writing again",
    )
}

/// Returns the frame that ends a gRPC response with a status.
pub(crate) fn trailers(status: Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

impl ResponseBody {
    pub(super) fn new(
        inner: tonic::body::Body,
        is_grpc: bool,
        is_read: bool,
        failure: Option<oneshot::Receiver<Status>>,
        request: Arc<RequestState>,
    ) -> ResponseBody {
        ResponseBody {
            inner,
            is_grpc,
            is_read,
            failure,
            rest: None,
            is_refused: false,
            memory: RequestMemory(request),
        }
    }

    /// Returns the next slice of the large frame.
    fn next_slice(&mut self) -> Option<Frame<Bytes>> {
        let mut rest = self.rest.take()?;
        let slice = rest.bytes.split_to(UNCOUNTED_BYTES.min(rest.bytes.len()));
        if !rest.bytes.is_empty() {
            rest.memory.sent(slice.len());
            self.rest = Some(rest);
        }
        Some(Frame::data(slice))
    }

    /// Cuts the response short.
    fn end_with(&mut self, status: Status) -> Option<Result<Frame<Bytes>, Status>> {
        self.is_refused = true;
        if !self.is_grpc {
            return Some(Err(status));
        }
        Some(trailers(status))
    }

    /// Moves the charge for the output of the request to a frame that the connection takes.
    fn hand_over(&self, bytes: Bytes) -> Bytes {
        let admitted = self.memory.admitted();
        admitted.output().clear();
        if bytes.len() < CHARGED_BYTES {
            return bytes;
        }
        let _memory = admitted.account().charge_output(bytes.len());
        Bytes::from_owner(BufferedData { bytes, _memory })
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(slice) = self.next_slice() {
            return Poll::Ready(Some(Ok(slice)));
        }
        if self.is_refused {
            return Poll::Ready(None);
        }
        if let Some(failure) = &mut self.failure
            && let Poll::Ready(failure) = Pin::new(failure).poll(cx)
        {
            self.failure = None;
            if let Ok(status) = failure {
                return Poll::Ready(self.end_with(status));
            }
        }
        let next = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        if self.is_grpc
            && let Some(Ok(frame)) = &next
            && let Some(data) = frame.data_ref()
        {
            self.memory.0.connection.traffic.sent(data.len());
        }
        let is_large = |frame: &Frame<Bytes>| {
            frame
                .data_ref()
                .is_some_and(|data| data.len() > UNCOUNTED_BYTES)
        };
        let data = match next {
            Some(Ok(frame)) if is_large(&frame) => frame.into_data().unwrap_or_default(),
            other => return Poll::Ready(other),
        };
        match self.memory.hold(data.len()) {
            Some(memory) => {
                self.rest = Some(UnsentData {
                    bytes: data,
                    memory,
                });
                Poll::Ready(self.next_slice().map(Ok))
            }
            None => Poll::Ready(self.end_with(no_memory_for_response(self.is_read))),
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let next = self.poll_next(cx);
        next.map_ok(|frame| frame.map_data(|data| self.hand_over(data)))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_none() && (self.is_refused || self.inner.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match self.rest {
            None => self.inner.size_hint(),
            Some(_) => SizeHint::default(),
        }
    }
}
