//! The messages of a gRPC call, one at a time.

use std::io::ErrorKind;

use bytes::Bytes;
use futures_util::stream::try_unfold;
use http_body_util::{BodyExt, StreamBody};
use hyper::{Request, body::Frame};
use sisyphus_env::Pace;
use tonic::{Status, body::Body};

use super::{MessageAdmission, fields::RequestLayout, gzip, too_large};
use crate::{
    api::{etcd::not_done, grpc::errors},
    connections::{RequestBody, RequestMemory, UNCOUNTED_BYTES},
    env::task::timeout,
    framing,
    framing::PREFIX_BYTES,
};

/// Maximum size of a message on a stream of a client: two of the largest keys.
const STREAM_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// The header that names the compression of a request's messages.
const ENCODING: &str = "grpc-encoding";

/// The first byte of a message without compression.
const PLAIN: u8 = 0;

/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;

/// The memory of a condition or an operation beside its bytes: decoded, parsed, and with its result.
const ELEMENT_BYTES: usize = 512;

/// The reader of a call's messages.
pub(crate) struct MessageReader {
    admission: MessageAdmission,
    layout: RequestLayout,
    /// The data that has arrived and was not taken yet.
    received: Bytes,
    /// The source of further data, if there is one.
    body: Option<RequestBody>,
    is_stream: bool,
    is_gzip: bool,
    pace: Pace,
}

/// A message that may be decoded.
pub(crate) struct AdmittedMessage {
    /// The message without prefix and compression.
    pub data: Bytes,
    /// The number of its conditions and operations.
    pub elements: usize,
}

impl MessageReader {
    /// Returns the same call with a reader of its messages, which are no longer compressed with gzip.
    pub fn of_body(
        mut request: Request<RequestBody>,
        admission: MessageAdmission,
    ) -> Request<MessageReader> {
        let encoding = request.headers().get(ENCODING);
        let is_gzip = encoding.is_some_and(|encoding| encoding == "gzip");
        if is_gzip {
            request.headers_mut().remove(ENCODING);
        }
        let layout = RequestLayout::of(request.uri().path());
        request.map(|body| MessageReader {
            admission,
            layout,
            received: Bytes::new(),
            is_stream: body.is_stream(),
            body: Some(body),
            is_gzip,
            pace: Pace::default(),
        })
    }

    /// Returns the same call with a reader of the plain messages that its body consists of.
    pub fn of_bytes(
        request: Request<Bytes>,
        is_stream: bool,
        admission: MessageAdmission,
    ) -> Request<MessageReader> {
        let layout = RequestLayout::of(request.uri().path());
        request.map(|received| MessageReader {
            admission,
            layout,
            received,
            body: None,
            is_stream,
            is_gzip: false,
            pace: Pace::default(),
        })
    }

    /// Returns the memory of the request.
    pub fn memory(&self) -> &RequestMemory {
        self.admission.memory()
    }

    /// Returns the next message; `None` at the end of the body. Errors: it was not admitted.
    pub async fn next(&mut self) -> Result<Option<AdmittedMessage>, Status> {
        if self.is_stream {
            self.pace.step().await;
        }
        let Some(prefix) = self.take(PREFIX_BYTES).await? else {
            return Ok(None);
        };
        let length = framing::announced_length(&prefix).unwrap_or_default();
        if length > self.bytes_max() {
            return Err(too_large(self.bytes_max()));
        }
        if !self.is_stream {
            self.memory().announce(length).map_err(errors::of_request)?;
        }
        let data = match prefix[0] {
            PLAIN => self.receive(length, length).await?,
            COMPRESSED if self.is_gzip => Box::pin(self.receive_gzip(length)).await?,
            _ => {
                let reason = "the compression of the message is not supported: use gzip, or none";
                return Err(not_done(Status::unimplemented(reason)));
            }
        };
        let elements_max = self.admission.rules.elements_max();
        let elements = self.layout.count_elements(&data, elements_max)?;
        let bytes = data.len() + elements * ELEMENT_BYTES;
        self.admission.charge(bytes).await?;
        self.memory().shrink(bytes);
        Ok(Some(AdmittedMessage { data, elements }))
    }

    /// Returns the admitted messages as a body for tonic. That of a unary call ends with its first one.
    pub fn into_body(self) -> Body {
        let frames = try_unfold(Some(self), async |reader| {
            let Some(mut reader) = reader else {
                return Ok(None);
            };
            let message = reader.next().await;
            if reader.is_stream {
                // Its service may not ask for the next message for as long as the client does not read.
                reader.memory().release();
            }
            if let (Err(status), Some(body)) = (&message, &mut reader.body) {
                body.fail_stream(status.clone());
            }
            let frame = message?.map(|message| Frame::data(framing::with_prefix(&message.data)));
            let rest = reader.is_stream.then_some(reader);
            Ok::<_, Status>(frame.map(|frame| (frame, rest)))
        });
        Body::new(StreamBody::new(frames))
    }

    fn bytes_max(&self) -> usize {
        if self.is_stream {
            return STREAM_MESSAGE_BYTES_MAX;
        }
        self.admission.rules.bytes_max
    }

    /// Receives a message of `length`, once there is memory for `bytes`.
    async fn receive(&mut self, length: usize, bytes: usize) -> Result<Bytes, Status> {
        self.admission.expect(bytes, ELEMENT_BYTES).await?;
        self.take(length).await?.ok_or_else(incomplete)
    }

    /// Receives a compressed message of `length`. Returns the plain one.
    async fn receive_gzip(&mut self, length: usize) -> Result<Bytes, Status> {
        // A large one cannot wait for more memory once it has arrived.
        let is_large = length > UNCOUNTED_BYTES;
        let inflated = if is_large { self.bytes_max() } else { 0 };
        let compressed = self.receive(length, length + inflated).await?;
        let stated = gzip::stated_bytes(&compressed);
        let rooms = [stated, UNCOUNTED_BYTES, self.bytes_max()];
        let possible = stated..=self.bytes_max();
        for room in rooms.into_iter().filter(|room| possible.contains(room)) {
            if !is_large {
                self.memory().release();
                self.admission.expect(room, ELEMENT_BYTES).await?;
            }
            let plain = gzip::inflate(&compressed, room, &mut self.pace);
            let problem = match timeout(self.admission.rules.timeout(), plain).await {
                Ok(Ok(plain)) => return Ok(plain),
                Ok(Err(error)) if error.kind() == ErrorKind::FileTooLarge => continue,
                Ok(Err(error)) => format!("is not valid gzip ({error})"),
                Err(_) => "takes too long to inflate".to_owned(),
            };
            let reason = format!("the message {problem}: send it without compression");
            return Err(errors::invalid(&reason));
        }
        Err(too_large(self.bytes_max()))
    }

    /// Takes so many bytes of the body. `None` if it has ended before the first of them.
    async fn take(&mut self, bytes: usize) -> Result<Option<Bytes>, Status> {
        if bytes > 0 && !self.fill().await? {
            return Ok(None);
        }
        if self.received.len() >= bytes {
            return Ok(Some(self.received.split_to(bytes)));
        }
        let mut taken = Vec::with_capacity(bytes);
        while taken.len() < bytes {
            self.pace.step().await;
            if !self.fill().await? {
                return Err(incomplete());
            }
            let part = self.received.len().min(bytes - taken.len());
            taken.extend_from_slice(&self.received.split_to(part));
        }
        Ok(Some(taken.into()))
    }

    /// Waits until there is received data. False at the end of the body.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.received.is_empty() {
            // An empty slice would keep the buffer of the connection.
            self.received = Bytes::new();
            let Some(body) = &mut self.body else {
                return Ok(false);
            };
            match body.frame().await.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.received = data,
                Some(Err(error)) => return Err(Status::from_error(error.into())),
                Some(Ok(Err(_))) | None => return Ok(false),
            }
        }
        Ok(true)
    }
}

fn incomplete() -> Status {
    not_done(Status::internal("the request ends within a message"))
}
