//! The responses of a watch stream on the wire.
//!
//! All events of a revision are in one response, which has hundreds of megabytes after a large deletion. Tonic would encode it
//! on the thread that runs Raft. Here such a response is encoded and freed on a blocking thread.
//!
//! A large response waits for its memory before it is encoded. Until then it shares its values with other streams.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::{HeaderMap, Request, Response, body::Frame, header::CONTENT_TYPE};
use prost::Message;
use sisyphus_proto::Buffered;
use tonic::{Status, Streaming, body::Body, codec::Codec, metadata::GRPC_CONTENT_TYPE};

use crate::{
    env::task::{Receiver, yield_now},
    rpc::{
        framing::{self, PREFIX_BYTES},
        proto::etcdserverpb::{WatchRequest, WatchResponse, watch_server::Watch},
    },
    service::{
        connections::STREAM_MESSAGE_BYTES_MAX,
        grpc::{ResponseMemory, WatchService},
        large_responses::{INLINE_BYTES_MAX, encode_in_turn},
    },
};

/// The most events of a response that is encoded on a thread of the runtime.
const INLINE_EVENTS_MAX: usize = 8_192;

/// Responses that wait are sent together up to this size, in bytes. Twice as much does not count against the budget.
const TOGETHER_BYTES: usize = 32 << 10;

/// The body of a watch stream.
struct WatchBody {
    responses: Receiver<Result<WatchResponse, Status>>,
    memory: Option<Arc<dyn ResponseMemory>>,
    next: NextFrame,
}

/// The source of a body's next frame.
enum NextFrame {
    /// The responses that wait.
    Queued,
    /// A large response that waits for memory, or is being encoded.
    Encoding(Pin<Box<dyn Future<Output = Option<Bytes>> + Send>>),
    /// The status of the call; `None` once it was sent.
    Trailers(Option<Status>),
}

/// Returns true for a call of Watch. One that still names an encoding is left to tonic, which may refuse it.
pub(super) fn is_watch<B>(request: &Request<B>) -> bool {
    let encoding = request.headers().get("grpc-encoding");
    request.uri().path() == "/etcdserverpb.Watch/Watch"
        && encoding.is_none_or(|it| it == "identity")
}

/// Executes a call of Watch.
pub(super) async fn call(service: Arc<WatchService>, request: Request<Body>) -> Response<Body> {
    let decoder = Buffered::<WatchResponse, WatchRequest>::default().decoder();
    let bytes_max = Some(STREAM_MESSAGE_BYTES_MAX);
    let memory = request.extensions().get().cloned();
    let request = request.map(|body| Streaming::new_request(decoder, body, None, bytes_max));
    let responses = match service.watch(tonic::Request::from_http(request)).await {
        Ok(response) => response.into_inner().into_inner(),
        Err(status) => return status.into_http(),
    };
    let next = NextFrame::Queued;
    let mut response = Response::new(Body::new(WatchBody {
        responses,
        memory,
        next,
    }));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

impl WatchBody {
    /// Encodes the small responses that wait, up to the first that changes [`Self::next`].
    fn take_queued(&mut self, cx: &mut Context<'_>) -> Vec<u8> {
        let mut data = Vec::new();
        while data.len() < TOGETHER_BYTES
            && matches!(self.next, NextFrame::Queued)
            && let Poll::Ready(received) = self.responses.poll_recv(cx)
        {
            match received.unwrap_or_else(|| Err(Status::ok(""))) {
                Ok(response) => match small_length(&response) {
                    Some(length) => framing::append(&mut data, &response, length),
                    None => {
                        let encoded = encode_large(response, self.memory.clone());
                        self.next = NextFrame::Encoding(Box::pin(encoded));
                    }
                },
                Err(status) => self.next = NextFrame::Trailers(Some(status)),
            }
        }
        data
    }
}

/// Returns the encoded length of a response; `None` if it is too large to be sent with others.
fn small_length(response: &WatchResponse) -> Option<u32> {
    let length = (response.events.len() <= INLINE_EVENTS_MAX).then(|| response.encoded_len())?;
    (PREFIX_BYTES + length <= TOGETHER_BYTES).then_some(length as u32)
}

/// Encodes a response as soon as there is memory for it. `None` if it is too large for a message.
async fn encode_large(
    mut response: WatchResponse,
    memory: Option<Arc<dyn ResponseMemory>>,
) -> Option<Bytes> {
    let events = std::mem::take(&mut response.events);
    let mut length = response.encoded_len();
    for (number, slice) in events.chunks(INLINE_EVENTS_MAX).enumerate() {
        if number > 0 {
            yield_now().await;
        }
        // Each event follows a tag of one byte, and its length.
        let field = |bytes: usize| 1 + prost::length_delimiter_len(bytes) + bytes;
        length += slice
            .iter()
            .map(|it| field(it.encoded_len()))
            .sum::<usize>();
    }
    let is_inline = events.len() <= INLINE_EVENTS_MAX && length <= INLINE_BYTES_MAX;
    response.events = events;
    if let Some(memory) = memory {
        memory.reserve(PREFIX_BYTES + length).await;
    }
    let encode = move || framing::encode_with_length(&response, length);
    match is_inline {
        true => encode(),
        false => encode_in_turn(encode).await,
    }
}

impl hyper::body::Body for WatchBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let queued = self.take_queued(cx);
        let frame = match &mut self.next {
            _ if !queued.is_empty() => Ok(Frame::data(queued.into())),
            NextFrame::Queued => return Poll::Pending,
            NextFrame::Encoding(encoded) => match ready!(encoded.as_mut().poll(cx)) {
                Some(data) => {
                    self.next = NextFrame::Queued;
                    Ok(Frame::data(data))
                }
                None => {
                    self.next = NextFrame::Trailers(None);
                    trailers(Status::unavailable(
                        "the events of a revision exceed 4 GiB: watch with `fragment`",
                    ))
                }
            },
            NextFrame::Trailers(status) => return Poll::Ready(status.take().map(trailers)),
        };
        Poll::Ready(Some(frame))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.next, NextFrame::Trailers(None))
    }
}

fn trailers(status: Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::{env::task::channel, rpc::proto::mvccpb::Event};

    #[tokio::test]
    async fn small_and_large_responses_keep_their_order_before_the_status() {
        let ((sender, responses), mut expected) = (channel(8), Vec::new());
        for events in [
            1,
            INLINE_EVENTS_MAX + 1,
            2,
            INLINE_EVENTS_MAX,
            3,
            INLINE_EVENTS_MAX + 2,
            4,
        ] {
            let response = WatchResponse {
                events: vec![
                    Event {
                        r#type: 1,
                        kv: Some(Default::default()),
                        prev_kv: None
                    };
                    events
                ],
                ..WatchResponse::default()
            };
            expected.extend(framing::encode(&response).unwrap());
            sender.send(Ok(response)).await.unwrap();
        }
        sender
            .send(Err(Status::unavailable("no leader")))
            .await
            .unwrap();
        let (memory, next) = (None, NextFrame::Queued);
        let body = WatchBody {
            responses,
            memory,
            next,
        };
        let body = body.collect().await.unwrap();
        let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
        assert_eq!(status.message(), "no leader");
        assert_eq!(body.to_bytes(), expected);
    }
}
