//! The response to a unary gRPC call, without tonic's machinery for streams.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::{
    HeaderMap, Response,
    body::Frame,
    header::{CONTENT_TYPE, HeaderValue},
};
use prost::Message;
use tonic::{
    Status,
    body::Body,
    metadata::{GRPC_CONTENT_TYPE, MetadataMap},
};

use super::{
    connections::{RequestMemory, UNCOUNTED_BYTES, no_memory_for_response},
    list_message::{ListMessage, MessagePieces, STEP_ITEMS},
};
use crate::{
    api::{etcd::EncodedKeys, offload::Offload},
    framing,
    proto::etcdserverpb::RangeResponse,
};

/// The size of the largest response that is encoded at once on a thread of the runtime, in bytes.
const INLINE_BYTES_MAX: usize = 512 << 10;

/// A message, followed by the trailers of a successful call.
enum UnaryBody {
    /// The whole message is next.
    Whole(Bytes),
    /// The rest of the message is next.
    Pieces(MessagePieces),
    /// The trailers are next.
    Trailers,
    /// Everything was sent.
    Ended,
}

/// Encodes the response to a write or a transaction.
pub(super) async fn respond(
    response: tonic::Response<impl Message + 'static>,
    memory: &RequestMemory,
    offload: &Offload,
) -> Result<Response<Body>, Status> {
    let (metadata, message, _) = response.into_parts();
    let length = message.encoded_len();
    let encode = move || framing::encode_with_length(&message, length);
    let encoded = if length <= INLINE_BYTES_MAX {
        encode()
    } else {
        memory.release();
        if !memory.try_reserve(length) {
            return Err(no_memory_for_response(false));
        }
        Box::pin(offload.run(encode)).await.ok().flatten()
    };
    let encoded = encoded.ok_or_else(|| no_memory_for_response(false))?;
    Ok(UnaryBody::whole(encoded, memory).into_response(metadata))
}

/// Encodes the response to a read. A large one is encoded while it is sent.
pub(super) async fn respond_to_range(
    response: tonic::Response<RangeResponse>,
    first_keys: EncodedKeys,
    memory: &RequestMemory,
) -> Result<Response<Body>, Status> {
    let (metadata, message, _) = response.into_parts();
    let is_short = first_keys.pages.is_empty() && message.kvs.len() <= STEP_ITEMS;
    let length = is_short.then(|| message.encoded_len());
    let small = length.filter(|length| framing::PREFIX_BYTES + length <= UNCOUNTED_BYTES);
    if let Some(whole) = small.and_then(|length| framing::encode_with_length(&message, length)) {
        return Ok(UnaryBody::whole(whole, memory).into_response(metadata));
    }
    memory.release();
    let list = Box::pin(ListMessage::of_range(message, first_keys)).await;
    let list = list.ok_or_else(|| no_memory_for_response(true))?;
    let held = memory.hold(list.memory_bytes());
    let held = held.ok_or_else(|| no_memory_for_response(true))?;
    Ok(UnaryBody::Pieces(list.into_pieces(Some(held))).into_response(metadata))
}

impl UnaryBody {
    /// Takes a message. A small one counts as unread output of its request, and a large one against the budget.
    fn whole(message: Bytes, memory: &RequestMemory) -> UnaryBody {
        (memory.admitted().output()).add(message.len().min(UNCOUNTED_BYTES));
        UnaryBody::Whole(message)
    }

    fn into_response(self, metadata: MetadataMap) -> Response<Body> {
        let mut response = Response::new(Body::new(self));
        let headers = response.headers_mut();
        *headers = metadata.into_headers();
        headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        response
    }
}

impl hyper::body::Body for UnaryBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let UnaryBody::Pieces(pieces) = &mut *self
            && let Some(piece) = ready!(pieces.as_mut().poll_next(cx))
        {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        let frame = match std::mem::replace(&mut *self, UnaryBody::Ended) {
            UnaryBody::Whole(message) => {
                *self = UnaryBody::Trailers;
                Frame::data(message)
            }
            UnaryBody::Pieces(_) | UnaryBody::Trailers => {
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
                Frame::trailers(trailers)
            }
            UnaryBody::Ended => return Poll::Ready(None),
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, UnaryBody::Ended)
    }
}
