//! The body of a request, within a deadline and the memory budget.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tonic::Status;

use super::{RequestMemory, RequestState, UNCOUNTED_BYTES};
use crate::{
    env::task::{oneshot, select, sleep, watch},
    framing,
    framing::PREFIX_BYTES,
    gateway::admission::UsedMemory,
};

/// The time that incomplete bodies have once the server stops. Their requests have not begun.
const STOP_GRACE: Duration = Duration::from_millis(500);

/// The rules for the bodies of a port.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyRules {
    /// Every body is one message. It must arrive within the timeout, and counts against the budget.
    Single {
        /// The time that a body has to arrive.
        timeout: Duration,
        /// The size in bytes that is assumed if the client announces none.
        assumed_bytes: usize,
    },
    /// Bodies are streams of messages. Only the first one is limited: it identifies the sender.
    Stream {
        /// The time that the first message has to arrive.
        timeout: Duration,
        /// Its maximum size in bytes.
        first_bytes_max: usize,
    },
    /// Bodies are streams of small messages, each of which may begin at any time.
    Messages {
        /// The time that a message has to arrive once it has begun.
        timeout: Duration,
    },
}

impl BodyRules {
    fn timeout(self) -> Duration {
        match self {
            BodyRules::Single { timeout, .. }
            | BodyRules::Stream { timeout, .. }
            | BodyRules::Messages { timeout } => timeout,
        }
    }
}

/// The wait for memory.
type MemoryRequest = Pin<Box<dyn Future<Output = UsedMemory> + Send>>;

/// The body of a request.
pub(crate) struct RequestBody {
    inner: Incoming,
    rules: BodyRules,
    is_grpc: bool,
    prefix: Vec<u8>,
    /// The number of bytes of the body, or of the current message under [`BodyRules::Messages`].
    received: usize,
    request: Arc<RequestState>,
    /// True once the body needs no further checks.
    is_admitted: bool,
    /// True until the first data arrives.
    is_silent: bool,
    /// Ends the response of a stream of small messages.
    failure: Option<oneshot::Sender<Status>>,
    /// A received frame that waits for memory.
    waiting: Option<(Frame<Bytes>, MemoryRequest)>,
    /// Ends when the body takes too long. Created only if it does not arrive at once.
    late: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl RequestBody {
    pub(super) fn new(
        inner: Incoming,
        is_grpc: bool,
        rules: BodyRules,
        request: Arc<RequestState>,
    ) -> RequestBody {
        RequestBody {
            inner,
            rules,
            is_grpc,
            prefix: Vec::new(),
            received: 0,
            request,
            is_admitted: false,
            is_silent: true,
            failure: None,
            waiting: None,
            late: None,
        }
    }

    /// Applies the rules for a stream of small messages. Returns the error that ends its response: its service may go on
    /// responding after it has lost the requests, and the client would not notice.
    pub(super) fn begin_stream(&mut self) -> oneshot::Receiver<Status> {
        let timeout = self.rules.timeout();
        self.rules = BodyRules::Messages { timeout };
        let (sender, failure) = oneshot::channel();
        self.failure = Some(sender);
        failure
    }

    /// Exempts a single message from the budget, because its reader knows better what it takes.
    pub(super) fn leave_charge_to_reader(&mut self) {
        self.is_admitted |= matches!(self.rules, BodyRules::Single { .. });
    }

    /// Returns true if this is a stream of small messages.
    pub(crate) fn is_stream(&self) -> bool {
        matches!(self.rules, BodyRules::Messages { .. })
    }

    /// Ends the response with an error, if this is a stream of small messages.
    pub(crate) fn fail_stream(&mut self, status: Status) {
        if let Some(failure) = self.failure.take() {
            // The response may have ended already.
            let _ = failure.send(status);
        }
    }

    /// Returns the memory of the request.
    pub(crate) fn memory(&self) -> RequestMemory {
        RequestMemory(self.request.clone())
    }

    /// Counts received data. Returns the length of the message, as far as the client has announced it.
    fn announced(&mut self, data: &[u8]) -> Option<usize> {
        self.received += data.len();
        if !self.is_grpc {
            return self
                .inner
                .size_hint()
                .exact()
                .map(|rest| rest as usize + data.len());
        }
        let missing = PREFIX_BYTES - self.prefix.len();
        self.prefix
            .extend_from_slice(&data[..missing.min(data.len())]);
        framing::announced_length(&self.prefix)
    }

    /// Checks a received frame. Returns the memory that the message needs, if it counts.
    fn check(&mut self, data: &[u8]) -> io::Result<Option<usize>> {
        match self.rules {
            BodyRules::Single { assumed_bytes, .. } => {
                let announced = self.announced(data);
                let needed = match announced {
                    Some(length) => length,
                    None if self.received > UNCOUNTED_BYTES => assumed_bytes,
                    None => return Ok(None),
                };
                self.is_admitted = true;
                self.memory().announce(needed).map_err(io::Error::other)?;
                Ok(Some(needed).filter(|bytes| *bytes > UNCOUNTED_BYTES))
            }
            BodyRules::Stream {
                first_bytes_max, ..
            } => {
                let announced = self.announced(data);
                let length = announced.unwrap_or(0);
                if length > first_bytes_max {
                    let problem = format!(
                        "the first message has {length} bytes, at most {first_bytes_max} are allowed"
                    );
                    return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
                }
                self.is_admitted =
                    announced.is_some_and(|length| self.received >= PREFIX_BYTES + length);
                Ok(None)
            }
            BodyRules::Messages { .. } => {
                self.follow_messages(data);
                Ok(None)
            }
        }
    }

    /// Finds the ends of messages in a frame. Each message has a deadline of its own.
    fn follow_messages(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            if std::mem::take(&mut self.is_silent) {
                self.late = None;
            }
            let before = self.received;
            let Some(length) = self.announced(data) else {
                return;
            };
            let Some(rest) = data.get(PREFIX_BYTES + length - before..) else {
                return;
            };
            self.prefix.clear();
            (self.received, self.late, data) = (0, None, rest);
        }
    }

    /// Returns `Pending`, or an error if the body takes too long.
    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let timeout = match self.rules {
            BodyRules::Stream { .. } if self.is_admitted => return Poll::Pending,
            // Only the stop of the server ends it. Later, that is left to its service.
            BodyRules::Messages { .. } if self.is_silent => None,
            BodyRules::Messages { .. } if self.received == 0 => return Poll::Pending,
            rules => Some(rules.timeout()),
        };
        let stopping = &self.request.connection.stopping;
        let late = self
            .late
            .get_or_insert_with(|| Box::pin(expire(timeout, stopping.clone())));
        ready!(late.as_mut().poll(cx));
        let problem = match timeout {
            Some(timeout) if self.waiting.is_some() => format!(
                "no memory for the request within {timeout:?}: retry, or raise `limits.message_bytes_max`"
            ),
            Some(timeout) => format!("the request's body did not arrive within {timeout:?}"),
            None => "the server is stopping: use another node".to_owned(),
        };
        self.fail_stream(Status::unavailable(&problem));
        Poll::Ready(Some(Err(io::Error::new(io::ErrorKind::TimedOut, problem))))
    }
}

/// Completes after `timeout`, if there is one, or soon after the server has begun to stop.
async fn expire(timeout: Option<Duration>, mut stopping: watch::Receiver<bool>) {
    let stopped = async {
        let _ = stopping.wait_for(|stopping| *stopping).await;
        sleep(STOP_GRACE).await;
    };
    select! {
        biased;
        () = sleep(timeout.unwrap_or_default()), if timeout.is_some() => {}
        () = stopped => {}
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        if let Some((frame, mut memory)) = this.waiting.take() {
            match memory.as_mut().poll(cx) {
                Poll::Ready(used) => {
                    this.request.keep_request(used);
                    return Poll::Ready(Some(Ok(frame)));
                }
                Poll::Pending => {
                    this.waiting = Some((frame, memory));
                    return this.poll_deadline(cx);
                }
            }
        }
        let frame = match Pin::new(&mut this.inner).poll_frame(cx) {
            Poll::Pending => return this.poll_deadline(cx),
            Poll::Ready(Some(Ok(frame))) => frame,
            Poll::Ready(end) => return Poll::Ready(end.map(|end| end.map_err(io::Error::other))),
        };
        if this.is_grpc
            && let Some(data) = frame.data_ref()
        {
            this.request.connection.traffic.received(data.len());
        }
        let needed = match frame.data_ref() {
            Some(data) if !this.is_admitted => match this.check(&data.clone()) {
                Ok(needed) => needed,
                Err(error) => return Poll::Ready(Some(Err(error))),
            },
            _ => None,
        };
        match needed {
            None => Poll::Ready(Some(Ok(frame))),
            Some(bytes) => {
                this.waiting = Some((frame, Box::pin(this.request.connection.take_memory(bytes))));
                Pin::new(this).poll_frame(cx)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.waiting {
            None => self.inner.size_hint(),
            Some(_) => SizeHint::default(),
        }
    }
}
