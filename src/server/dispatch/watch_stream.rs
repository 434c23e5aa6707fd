//! The responses of a watch stream on the wire.
//!
//! All events of a revision are in one response, which has hundreds of megabytes after a large deletion. Tonic would encode it
//! at once, on the thread that runs Raft. Here such a response waits for its memory, and is encoded in pieces.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::{Request, Response, body::Frame, header::CONTENT_TYPE};
use prost::Message;
use sisyphus_proto::Buffered;
use tonic::{Status, Streaming, body::Body, codec::Codec, metadata::GRPC_CONTENT_TYPE};

use crate::{
    api::grpc::WatchService,
    connections::{RequestMemory, UNCOUNTED_BYTES, trailers},
    env::task::Receiver,
    framing,
    framing::PREFIX_BYTES,
    list_message::{ListMessage, MessagePieces, STEP_ITEMS},
    messages::MessageReader,
    proto::etcdserverpb::{WatchRequest, WatchResponse, watch_server::Watch},
};

/// Responses that wait are sent together up to this size, in bytes. Twice as much does not count against the budget.
const TOGETHER_BYTES: usize = 32 << 10;

/// The body of a watch stream.
struct WatchBody {
    responses: Receiver<Result<WatchResponse, Status>>,
    memory: Option<RequestMemory>,
    next: NextFrame,
}

/// The source of a body's next frame.
enum NextFrame {
    /// The responses that wait.
    Queued,
    /// A large response that is being measured, or waits for memory.
    Waiting(Pin<Box<dyn Future<Output = Result<MessagePieces, Status>> + Send>>),
    /// The rest of a large response.
    Pieces(MessagePieces),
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
pub(super) async fn call(
    service: Arc<WatchService>,
    mut request: Request<MessageReader>,
) -> Response<Body> {
    let decoder = Buffered::<WatchResponse, WatchRequest>::default().decoder();
    let memory = request.body().memory().clone();
    request.extensions_mut().insert(memory.for_services());
    let request =
        request.map(|reader| Streaming::new_request(decoder, reader.into_body(), None, None));
    let responses = match service.watch(tonic::Request::from_http(request)).await {
        Ok(response) => response.into_inner().into_inner(),
        Err(status) => return status.into_http(),
    };
    let next = NextFrame::Queued;
    let mut response = Response::new(Body::new(WatchBody {
        responses,
        memory: Some(memory),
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
                    Some(length) => {
                        self.memory.iter().for_each(RequestMemory::cancel_response);
                        framing::append(&mut data, &response, length);
                    }
                    None => {
                        let pieces = begin_large(response, self.memory.clone());
                        self.next = NextFrame::Waiting(Box::pin(pieces));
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
    let length = (response.events.len() <= STEP_ITEMS).then(|| response.encoded_len())?;
    (PREFIX_BYTES + length <= TOGETHER_BYTES).then_some(length as u32)
}

/// Returns the pieces of a response as soon as there is memory for it.
async fn begin_large(
    response: WatchResponse,
    memory: Option<RequestMemory>,
) -> Result<MessagePieces, Status> {
    let too_large = "the events of a revision exceed 4 GiB: watch with `fragment`";
    let message = ListMessage::of_watch(response).await;
    let message = message.ok_or_else(|| Status::unavailable(too_large))?;
    let bytes = message.memory_bytes();
    let Some(memory) = memory.as_ref().filter(|_| bytes > UNCOUNTED_BYTES) else {
        memory.iter().for_each(RequestMemory::cancel_response);
        return Ok(message.into_pieces(None));
    };
    let reserved = memory.reserve_events(bytes).await;
    reserved.map_err(|error| Status::unavailable(format!("etcdserver: {error}")))?;
    Ok(message.into_pieces(memory.hold(bytes)))
}

impl hyper::body::Body for WatchBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            let queued = self.take_queued(cx);
            self.next = match &mut self.next {
                _ if !queued.is_empty() => {
                    return Poll::Ready(Some(Ok(Frame::data(queued.into()))));
                }
                NextFrame::Queued => return Poll::Pending,
                NextFrame::Waiting(pieces) => match ready!(pieces.as_mut().poll(cx)) {
                    Ok(pieces) => NextFrame::Pieces(pieces),
                    Err(status) => NextFrame::Trailers(Some(status)),
                },
                NextFrame::Pieces(pieces) => match ready!(pieces.as_mut().poll_next(cx)) {
                    Some(piece) => return Poll::Ready(Some(Ok(Frame::data(piece)))),
                    None => NextFrame::Queued,
                },
                NextFrame::Trailers(status) => return Poll::Ready(status.take().map(trailers)),
            };
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.next, NextFrame::Trailers(None))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::{env::task::channel, proto::mvccpb::Event};

    #[tokio::test]
    async fn small_and_large_responses_keep_their_order_before_the_status() {
        let ((sender, responses), mut expected) = (channel(8), Vec::new());
        for events in [1, STEP_ITEMS + 1, 2, STEP_ITEMS, 3, STEP_ITEMS + 2, 4] {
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
