//! The responses of a watch stream on the wire.
//!
//! All events of a revision are in one response, which has hundreds of megabytes after a large deletion. Tonic would encode it
//! on the thread that runs Raft. Here such a response is encoded and freed on a blocking thread.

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
    env::task::Receiver,
    rpc::{
        framing,
        proto::etcdserverpb::{WatchRequest, WatchResponse, watch_server::Watch},
    },
    service::{
        connections::STREAM_MESSAGE_BYTES_MAX,
        grpc::WatchService,
        large_responses::{INLINE_BYTES_MAX, encode_in_turn},
    },
};

/// The most events of a response that is encoded on a thread of the runtime.
const INLINE_EVENTS_MAX: usize = 8_192;

/// Responses that wait are sent together up to this size, in bytes.
const TOGETHER_BYTES: usize = 32 << 10;

/// The body of a watch stream.
struct WatchBody {
    responses: Receiver<Result<WatchResponse, Status>>,
    next: NextFrame,
}

/// The source of a body's next frame.
enum NextFrame {
    /// The responses that wait.
    Queued,
    /// A large response that is being encoded.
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
    let request = request.map(|body| Streaming::new_request(decoder, body, None, bytes_max));
    let responses = match service.watch(tonic::Request::from_http(request)).await {
        Ok(response) => response.into_inner().into_inner(),
        Err(status) => return status.into_http(),
    };
    let next = NextFrame::Queued;
    let mut response = Response::new(Body::new(WatchBody { responses, next }));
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
                Ok(response) => match inline_length(&response) {
                    Some(length) => framing::append(&mut data, &response, length),
                    None => {
                        let encode = move || framing::encode(&response);
                        self.next = NextFrame::Encoding(Box::pin(encode_in_turn(encode)));
                    }
                },
                Err(status) => self.next = NextFrame::Trailers(Some(status)),
            }
        }
        data
    }
}

/// Returns the encoded length of a response; `None` if it needs a blocking thread.
fn inline_length(response: &WatchResponse) -> Option<u32> {
    let length = (response.events.len() <= INLINE_EVENTS_MAX).then(|| response.encoded_len())?;
    (length <= INLINE_BYTES_MAX).then_some(length as u32)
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
        for events in [1, INLINE_EVENTS_MAX + 1, 2, 3, INLINE_EVENTS_MAX + 2, 4] {
            let response = WatchResponse {
                events: vec![Event::default(); events],
                ..WatchResponse::default()
            };
            expected.extend(framing::encode(&response).unwrap());
            sender.send(Ok(response)).await.unwrap();
        }
        sender
            .send(Err(Status::unavailable("no leader")))
            .await
            .unwrap();
        let next = NextFrame::Queued;
        let body = WatchBody { responses, next }.collect().await.unwrap();
        let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
        assert_eq!(status.message(), "no leader");
        assert_eq!(body.to_bytes(), expected);
    }
}
