//! The body of a gRPC call: messages, each with a prefix of five bytes.
//!
//! ```text
//! body   (compressed u8 = 0 | length u32 BE | message)*
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Response;
use tonic::{Code, Status, body::Body};

use crate::rpc::framing::{PREFIX_BYTES, announced_length};

/// Encodes messages as a body.
pub(super) fn encode_messages(messages: &[Bytes]) -> Bytes {
    let mut body = BytesMut::new();
    for message in messages {
        body.put_u8(0);
        body.put_u32(message.len() as u32);
        body.put_slice(message);
    }
    body.freeze()
}

/// The messages of a response.
pub(super) struct GrpcMessages {
    body: Body,
    received: BytesMut,
    /// The status at the end of the response, or in its headers if it has no messages.
    status: Option<Status>,
}

impl GrpcMessages {
    /// Begins to read a response.
    pub fn new(response: Response<Body>) -> GrpcMessages {
        GrpcMessages {
            status: Status::from_header_map(response.headers()),
            body: response.into_body(),
            received: BytesMut::new(),
        }
    }

    /// Returns the next message, or `None` at the end. Errors: the call has failed.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take() {
                return Ok(Some(message));
            }
            let Some(frame) = self.body.frame().await else {
                return match self.status.take() {
                    Some(status) if status.code() != Code::Ok => Err(status),
                    _ => Ok(None),
                };
            };
            match frame?.into_data() {
                Ok(data) => self.received.extend_from_slice(&data),
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    self.status = Status::from_header_map(&trailers);
                }
            }
        }
    }

    /// Takes a complete message out of the received data.
    fn take(&mut self) -> Option<Bytes> {
        let length = announced_length(&self.received)?;
        if self.received.len() < PREFIX_BYTES + length {
            return None;
        }
        self.received.advance(PREFIX_BYTES);
        Some(self.received.split_to(length).freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::task::block_on;

    #[test]
    fn messages_are_read_however_the_body_is_cut() {
        let messages = [Bytes::from_static(b"one"), Bytes::new(), "three".into()];
        let body = encode_messages(&messages);
        let frames = body
            .chunks(2)
            .map(|piece| Ok(Bytes::copy_from_slice(piece)));
        let frames: Vec<Result<Bytes, Status>> = frames.collect();
        let body = axum::body::Body::from_stream(tokio_stream::iter(frames));
        let mut response = GrpcMessages::new(Response::new(Body::new(body)));
        block_on(async {
            for message in messages {
                assert_eq!(response.next().await.unwrap(), Some(message));
            }
            assert_eq!(response.next().await.unwrap(), None);
        });
    }

    #[test]
    fn a_response_without_messages_has_its_status_in_the_headers() {
        let response = Status::not_found("nothing").into_http();
        let mut response = GrpcMessages::new(response);
        let status = block_on(response.next()).unwrap_err();
        assert_eq!(
            (status.code(), status.message()),
            (Code::NotFound, "nothing")
        );
    }
}
