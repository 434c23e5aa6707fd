//! The response to a unary gRPC call, without tonic's machinery for streams.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use hyper::{
    HeaderMap, Response,
    body::Frame,
    header::{CONTENT_TYPE, HeaderValue},
};
use prost::Message;
use tonic::{Status, body::Body, metadata::GRPC_CONTENT_TYPE};

use super::large_responses::{INLINE_BYTES_MAX, encode_in_turn};
use crate::rpc::framing;

/// A message, followed by the trailers of a successful call.
struct UnaryBody {
    message: Option<Bytes>,
    has_ended: bool,
}

/// Encodes the result of a call.
pub(super) async fn respond(
    result: Result<tonic::Response<impl Message + 'static>, Status>,
) -> Response<Body> {
    let (metadata, message, _) = match result {
        Ok(response) => response.into_parts(),
        Err(status) => return status.into_http(),
    };
    let length = message.encoded_len();
    let encode = move || framing::encode_with_length(&message, length);
    let encoded = match length <= INLINE_BYTES_MAX {
        true => encode(),
        false => Box::pin(encode_in_turn(encode)).await,
    };
    let Some(message) = encoded else {
        // Not RESOURCE_EXHAUSTED, which means "no effect": the call was executed.
        let reason = "the response exceeds 4 GiB, so the outcome is unknown: set a limit";
        return Status::unavailable(reason).into_http();
    };
    let mut response = Response::new(Body::new(UnaryBody {
        message: Some(message),
        has_ended: false,
    }));
    let headers = response.headers_mut();
    *headers = metadata.into_headers();
    headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

impl hyper::body::Body for UnaryBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match self.message.take() {
            Some(message) => Frame::data(message),
            None if self.has_ended => return Poll::Ready(None),
            None => {
                self.has_ended = true;
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
                Frame::trailers(trailers)
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}
