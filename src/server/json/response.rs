//! The messages of a gRPC response as JSON, piece by piece.

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Response;
use tonic::{Code, Status, body::Body};

use super::{methods::JsonMethod, writer::JsonWriter};
use crate::{
    connections::{
        HeldResponse, RequestMemory, UNCOUNTED_BYTES, is_plain_read, no_memory_for_response,
    },
    framing::{PREFIX_BYTES, announced_length},
    pieces::{BodyClosed, PIECE_BYTES, PieceWriter},
};

/// The response to the call behind a JSON request.
pub(super) struct CallResponse {
    method: JsonMethod,
    body: Body,
    memory: RequestMemory,
    /// The rest of the last frame.
    frame: Bytes,
    /// The memory of that frame, if it is large.
    held: Option<HeldResponse>,
    /// The data that comes before that rest.
    received: BytesMut,
    /// The status at the end of the response, or in its headers if it has no messages.
    status: Option<Status>,
}

impl CallResponse {
    /// Begins to read a response.
    pub fn new(method: JsonMethod, response: Response<Body>, memory: RequestMemory) -> Self {
        CallResponse {
            method,
            status: Status::from_header_map(response.headers()),
            body: response.into_body(),
            memory,
            frame: Bytes::new(),
            held: None,
            received: BytesMut::new(),
        }
    }

    /// Waits for the next message. Returns its length, or `None` at the end. Errors: the call has failed.
    pub async fn next_message(&mut self) -> Result<Option<usize>, Status> {
        loop {
            if let Some(length) = announced_length(&self.received) {
                self.received.advance(PREFIX_BYTES);
                return Ok(Some(length));
            }
            if self.received.is_empty() {
                // A silent stream keeps no buffer.
                self.received = BytesMut::new();
            }
            if !self.receive().await? {
                return Ok(None);
            }
        }
    }

    /// Begins the message of this length. Returns its writer, once `json` is a whole piece or the message is complete.
    pub async fn begin(&mut self, length: usize, json: &mut Vec<u8>) -> Result<JsonWriter, Status> {
        let mut writer = JsonWriter::begin(self.method.output(), length, json);
        self.fill(&mut writer, json).await?;
        Ok(writer)
    }

    /// Sends the rest of a message, apart from its last piece.
    pub async fn send_rest(
        &mut self,
        mut writer: JsonWriter,
        body: &mut PieceWriter,
    ) -> Result<(), BodyClosed> {
        while !writer.is_complete() {
            body.flush().await?;
            if let Err(status) = self.fill(&mut writer, &mut body.piece).await {
                return Err(body.abort(status.message()).await);
            }
        }
        Ok(())
    }

    async fn fill(&mut self, writer: &mut JsonWriter, json: &mut Vec<u8>) -> Result<(), Status> {
        loop {
            let written = writer.write(&self.received, json)?;
            self.received.advance(written);
            if writer.is_complete() || json.len() >= PIECE_BYTES {
                return Ok(());
            }
            if !self.receive().await? {
                return Err(Status::internal("the response ends within a message"));
            }
        }
    }

    /// Receives further data, as much as does not count against the budget. False at the end. Errors: the call has failed.
    async fn receive(&mut self) -> Result<bool, Status> {
        while self.frame.is_empty() {
            let Some(frame) = self.body.frame().await else {
                return match self.status.take() {
                    Some(status) if status.code() != Code::Ok => Err(status),
                    _ => Ok(false),
                };
            };
            match frame?.into_data() {
                Ok(data) => self.keep(data)?,
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    self.status = Status::from_header_map(&trailers);
                }
            }
        }
        let slice = self.frame.split_to(self.frame.len().min(UNCOUNTED_BYTES));
        self.received.extend_from_slice(&slice);
        if self.frame.is_empty() {
            self.frame = Bytes::new();
            self.held = None;
        } else if let Some(held) = &mut self.held {
            held.sent(slice.len());
        }
        Ok(true)
    }

    /// Keeps a frame until it is translated. Errors: there is no memory for it.
    fn keep(&mut self, frame: Bytes) -> Result<(), Status> {
        if frame.len() > UNCOUNTED_BYTES {
            let refusal = || no_memory_for_response(is_plain_read(&self.method.grpc_path()));
            self.held = Some(self.memory.hold(frame.len()).ok_or_else(refusal)?);
        }
        self.frame = frame;
        Ok(())
    }
}
