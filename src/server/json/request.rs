//! The body of a JSON request, admitted like a gRPC message before it is parsed.

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use sisyphus_env::Pace;
use tonic::Status;

use super::methods::JsonMethod;
use crate::{
    api::{etcd::InvalidRequest, grpc::errors},
    connections::{BodyFailure, UNCOUNTED_BYTES},
    dispatch::GrpcServices,
    messages::{MessageAdmission, fields_max, too_large},
    tls::explain,
};

/// The maximum size of all messages of a stream in bytes. They stay in memory until the service has taken them.
const STREAM_BYTES_MAX: usize = 1 << 20;

/// The most bytes of a refused body that are still read.
const DISCARDED_BYTES_MAX: usize = 64 << 20;

/// The memory of a body as a multiple of its size: itself, its unescaped strings and its decoded bytes.
const EXPANSION: usize = 3;

/// The memory of a parsed object beside its values, in bytes.
const OBJECT_BYTES: usize = 1 << 10;

/// The memory of a parsed value beside its text, in bytes.
const VALUE_BYTES: usize = 128;

/// The number of objects of an operation: itself and its request.
const ELEMENT_OBJECTS: usize = 2;

/// The memory of a parsed operation with a few values, in bytes.
const ELEMENT_BYTES: usize = ELEMENT_OBJECTS * OBJECT_BYTES + 6 * VALUE_BYTES;

/// The memory of the largest request that is parsed on a thread of the runtime, in bytes.
const INLINE_BYTES_MAX: usize = 512 << 10;

/// The numbers of objects and values in JSON text, at most. The text need not be valid.
#[derive(Debug, Default)]
struct ValueCount {
    objects: usize,
    values: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// A body that is being received.
pub(super) struct JsonBody {
    /// `None` after its end or its failure.
    body: Option<Body>,
    pace: Pace,
}

impl ValueCount {
    /// Counts the next part of the text.
    fn add(&mut self, text: &[u8]) {
        for byte in text {
            match (self.is_in_string, byte) {
                _ if self.is_escaped => self.is_escaped = false,
                (true, b'\\') => self.is_escaped = true,
                (_, b'"') => self.is_in_string = !self.is_in_string,
                (false, b'{') => self.objects += 1,
                (false, b'[' | b',') => self.values += 1,
                _ => {}
            }
        }
    }

    /// Errors: no message with up to `elements_max` conditions and operations has so many.
    fn check(&self, elements_max: usize) -> Result<(), Status> {
        if self.objects
            > elements_max
                .saturating_mul(ELEMENT_OBJECTS)
                .saturating_add(1)
        {
            return Err(errors::of_invalid_request(
                InvalidRequest::TooManyOperations,
            ));
        }
        if self.values > fields_max(self.objects.min(elements_max)) {
            let reason = "the request has too many values: leave out repeated and unknown ones";
            return Err(errors::invalid(reason));
        }
        Ok(())
    }
}

impl JsonBody {
    pub fn new(body: Body) -> JsonBody {
        JsonBody {
            body: Some(body),
            pace: Pace::default(),
        }
    }

    /// Receives and parses the body. Returns the body of its gRPC call.
    pub async fn parse(
        &mut self,
        method: &JsonMethod,
        services: &GrpcServices,
        admission: &MessageAdmission,
    ) -> Result<Bytes, Status> {
        let rules = &services.rules;
        let bytes_max = if method.takes_stream() {
            STREAM_BYTES_MAX
        } else {
            // Base64 adds a third.
            rules.bytes_max + rules.bytes_max / 2
        };
        let (json, count) = self
            .receive(bytes_max, rules.elements_max(), admission)
            .await?;
        let bytes =
            EXPANSION * json.len() + count.objects * OBJECT_BYTES + count.values * VALUE_BYTES;
        admission.charge(bytes).await?;
        let method = method.clone();
        let parse = move || method.parse(json);
        let parsed = if bytes <= INLINE_BYTES_MAX {
            parse()
        } else {
            let parsed = services.offload.run(parse).await;
            parsed.map_err(errors::of_request)?
        };
        parsed.map_err(Status::invalid_argument)
    }

    /// Reads the rest of a refused body. A client of HTTP/1 that is still sending would miss the response otherwise.
    pub async fn discard(&mut self) {
        let mut discarded = 0;
        while discarded + self.announced().unwrap_or(0) <= DISCARDED_BYTES_MAX
            && let Ok(Some(data)) = self.next().await
        {
            discarded += data.len();
        }
    }

    async fn receive(
        &mut self,
        bytes_max: usize,
        elements_max: usize,
        admission: &MessageAdmission,
    ) -> Result<(Vec<u8>, ValueCount), Status> {
        let announced = self.announced();
        if announced.is_some_and(|bytes| bytes > bytes_max) {
            return Err(too_large(bytes_max));
        }
        let mut json = Vec::new();
        let mut count = ValueCount::default();
        while let Some(data) = self.next().await? {
            let bytes = json.len() + data.len();
            if bytes > bytes_max {
                return Err(too_large(bytes_max));
            }
            if bytes > UNCOUNTED_BYTES && json.len() <= UNCOUNTED_BYTES {
                let expected = announced.unwrap_or(bytes_max);
                admission
                    .expect(EXPANSION * expected, ELEMENT_BYTES)
                    .await?;
                json.reserve_exact(expected.saturating_sub(json.len()));
            }
            count.add(&data);
            count.check(elements_max)?;
            json.extend_from_slice(&data);
        }
        Ok((json, count))
    }

    /// Returns the size of the rest of the body, if the client has announced it.
    fn announced(&self) -> Option<usize> {
        let bytes = self.body.as_ref()?.size_hint().exact()?;
        Some(
            usize::try_from(bytes)
                .unwrap_or(usize::MAX)
                .min(isize::MAX as usize),
        )
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        self.pace.step().await;
        let Some(mut body) = self.body.take() else {
            return Ok(None);
        };
        let Some(frame) = body.frame().await else {
            return Ok(None);
        };
        let frame = frame.map_err(unreceived)?;
        self.body = Some(body);
        Ok(Some(frame.into_data().unwrap_or_default()))
    }
}

/// Returns the error of a body that has not arrived.
fn unreceived(error: axum::Error) -> Status {
    match BodyFailure::of(&error) {
        BodyFailure::Late | BodyFailure::Refused(_) => Status::unavailable(explain(&error)),
        BodyFailure::Malformed => Status::invalid_argument(explain(&error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_signs_outside_of_strings_count_however_the_text_is_cut() {
        let text = br#"{"a\"{,[":[{},{"b\\":"{"},1],"c":2}"#;
        for at in 0..text.len() {
            let mut count = ValueCount::default();
            count.add(&text[..at]);
            count.add(&text[at..]);
            assert_eq!((count.objects, count.values), (3, 4), "{at}");
        }
    }
}
