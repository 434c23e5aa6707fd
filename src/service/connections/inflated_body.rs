//! The body of a gRPC request with gzip, as the plain messages that all services understand.
//!
//! A few kilobytes can inflate to gigabytes, and tonic would inflate them in one go, outside the budget. Here a message
//! first waits for its memory, ends at the size of the largest plain one, and is inflated in steps between which other
//! tasks run.

use std::{
    future::poll_fn,
    io::{self, Write},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Bytes, BytesMut};
use flate2::write::MultiGzDecoder;
use hyper::{
    Request,
    body::{Body, Frame},
};
use tonic::Status;

use super::{RequestBody, budget::UNCOUNTED_BYTES};
use crate::{
    env::task::yield_now,
    rpc::framing::{self, PREFIX_BYTES},
};

/// The header that names the compression of a request's messages.
const ENCODING: &str = "grpc-encoding";

/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;

/// The maximum input of one step, in bytes. The decoder limits its output to 32 KiB.
const STEP_BYTES: usize = 4 << 10;

/// The number of steps after which other tasks run.
const STEPS_PER_TURN: usize = 8;

/// The arrival of a message, which returns the source for the next one. `None` at the end of the body.
type NextMessage =
    Pin<Box<dyn Future<Output = Result<Option<(Bytes, GzipSource)>, Status>> + Send>>;

/// A body whose messages are inflated.
pub(in crate::service) struct InflatedBody(Option<NextMessage>);

/// The messages as the client sends them.
struct GzipSource {
    body: RequestBody,
    received: BytesMut,
    /// The size of the largest message in bytes, before and after it is inflated.
    bytes_max: usize,
}

/// An inflated message that cannot grow beyond a limit.
struct BoundedMessage {
    /// The prefix and the message.
    data: Vec<u8>,
    /// The number of bytes that still fit.
    room: usize,
}

impl InflatedBody {
    /// Returns true if the messages of a request may be compressed with gzip.
    pub fn is_needed<B>(request: &Request<B>) -> bool {
        let encoding = request.headers().get(ENCODING);
        encoding.is_some_and(|encoding| encoding == "gzip")
    }

    /// Returns the same request without compression. Its messages have at most `bytes_max`.
    pub fn wrap(mut request: Request<RequestBody>, bytes_max: usize) -> Request<InflatedBody> {
        request.headers_mut().remove(ENCODING);
        request.map(|body| {
            let source = GzipSource {
                bytes_max: body.message_bytes_max().min(bytes_max),
                body,
                received: BytesMut::new(),
            };
            InflatedBody(Some(Box::pin(source.next())))
        })
    }
}

impl Body for InflatedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(next) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let next = ready!(next.as_mut().poll(cx));
        self.0 = None;
        Poll::Ready(next.transpose().map(|next| {
            let (message, source) = next?;
            self.0 = Some(Box::pin(source.next()));
            Ok(Frame::data(message))
        }))
    }
}

impl GzipSource {
    async fn next(mut self) -> Result<Option<(Bytes, GzipSource)>, Status> {
        let message = self.plain_message().await;
        let message = message.inspect_err(|status| self.body.fail_stream(status.clone()))?;
        Ok(message.map(|message| (message, self)))
    }

    async fn plain_message(&mut self) -> Result<Option<Bytes>, Status> {
        self.body.release_stream_memory();
        if !self.receive(PREFIX_BYTES).await? {
            return Ok(None);
        }
        let length = framing::announced_length(&self.received).unwrap_or_default();
        if length > self.bytes_max {
            return Err(self.too_large());
        }
        let is_compressed = self.received[0] == COMPRESSED;
        // All at once: requests that hold memory while they wait for more would block each other.
        let is_reserved = is_compressed && length > UNCOUNTED_BYTES;
        if is_reserved {
            self.body.reserve(length + self.bytes_max).await?;
        }
        self.receive(PREFIX_BYTES + length).await?;
        let rest = BytesMut::from(&self.received[PREFIX_BYTES + length..]);
        let mut message = std::mem::replace(&mut self.received, rest).freeze();
        message.truncate(PREFIX_BYTES + length);
        if is_compressed {
            message = self.inflate(&message[PREFIX_BYTES..], is_reserved).await?;
            self.body.shrink_memory(message.len());
        }
        Ok(Some(message))
    }

    /// Waits for `bytes`. Returns false if the body has ended between two messages.
    async fn receive(&mut self, bytes: usize) -> Result<bool, Status> {
        while self.received.len() < bytes {
            let frame = poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await;
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.received.extend_from_slice(&data),
                Some(Err(error)) => return Err(Status::from_error(error.into())),
                _ if self.received.is_empty() => return Ok(false),
                _ => return Err(Status::internal("the request ends within a message")),
            }
        }
        Ok(true)
    }

    /// Returns the plain message with its prefix.
    async fn inflate(&mut self, gzip: &[u8], is_reserved: bool) -> Result<Bytes, Status> {
        // The trailer states the size, but only that of the last member, and it may be false (RFC 1952, section 2.3.1).
        let stated = gzip
            .last_chunk()
            .map_or(0, |size| u32::from_le_bytes(*size));
        if stated as usize > self.bytes_max {
            return Err(self.too_large());
        }
        for room in [stated as usize, self.bytes_max] {
            if room > UNCOUNTED_BYTES && !is_reserved {
                self.body.reserve(room).await?;
            }
            match inflate_within(gzip, room).await {
                Ok(message) => return Ok(message),
                Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {}
                Err(error) => {
                    return Err(Status::invalid_argument(format!(
                        "the message is not valid gzip ({error}): send it without compression"
                    )));
                }
            }
        }
        Err(self.too_large())
    }

    /// Returns the error for a message that is too large, with the code that a plain one has.
    fn too_large(&self) -> Status {
        let limit = self.bytes_max;
        Status::out_of_range(format!(
            "the message has more than {limit} bytes without compression: send a smaller one"
        ))
    }
}

/// Returns the plain message with its prefix. Errors: it is damaged, or exceeds `room` (`FileTooLarge`).
async fn inflate_within(gzip: &[u8], room: usize) -> io::Result<Bytes> {
    let mut data = Vec::with_capacity(PREFIX_BYTES + room);
    data.extend_from_slice(&[0; PREFIX_BYTES]);
    if gzip.is_empty() {
        return Ok(data.into());
    }
    let mut decoder = MultiGzDecoder::new(BoundedMessage { data, room });
    let (mut rest, mut steps) = (gzip, 0);
    while !rest.is_empty() {
        match decoder.write(&rest[..rest.len().min(STEP_BYTES)])? {
            0 => return Err(io::ErrorKind::InvalidData.into()),
            taken => rest = &rest[taken..],
        }
        steps += 1;
        if steps % STEPS_PER_TURN == 0 {
            yield_now().await;
        }
    }
    let mut data = decoder.finish()?.data;
    let length = u32::try_from(data.len() - PREFIX_BYTES).map_err(io::Error::other)?;
    data[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    data.shrink_to_fit();
    Ok(data.into())
}

impl Write for BoundedMessage {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = self.room.checked_sub(bytes.len());
        self.room = room.ok_or(io::ErrorKind::FileTooLarge)?;
        self.data.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
