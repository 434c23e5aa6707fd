//! The translation of a response from protobuf to JSON, while it arrives.
//!
//! No decoded message exists, so a response of any size takes a few kilobytes here. This relies on the encoder of this
//! node: it writes each field once, the items of a list in a row, and no field that has its default.

use std::io::Write;

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use tonic::Status;

use crate::pieces::{PIECE_BYTES, STEP_BYTES, append_base64};

/// The translation of one message.
pub(super) struct JsonWriter {
    /// The messages that have begun and not ended, the outermost first.
    open: Vec<OpenMessage>,
    /// The number of bytes that were translated.
    position: usize,
    /// The number of bytes that remain of the present field, if it has the type `bytes`.
    bytes_left: Option<usize>,
}

struct OpenMessage {
    descriptor: MessageDescriptor,
    /// The position of its end.
    end: usize,
    /// The field that was written last.
    last: Option<FieldDescriptor>,
}

impl JsonWriter {
    /// Begins a message of `length` bytes.
    pub fn begin(descriptor: MessageDescriptor, length: usize, json: &mut Vec<u8>) -> JsonWriter {
        let mut writer = JsonWriter {
            open: Vec::new(),
            position: 0,
            bytes_left: None,
        };
        writer.open_message(descriptor, length, json);
        writer
    }

    /// Returns true after the end of the message.
    pub fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    /// Translates the next bytes of the message, until `json` is a whole piece or more are needed. Returns their number.
    pub fn write(&mut self, data: &[u8], json: &mut Vec<u8>) -> Result<usize, Status> {
        let start = self.position;
        while json.len() < PIECE_BYTES
            && let Some(message) = self.open.last()
        {
            let rest = &data[self.position - start..];
            let has_advanced = match self.bytes_left {
                Some(left) => self.write_bytes(rest, left, json),
                None if self.position == message.end => {
                    message.close_list(json);
                    json.push(b'}');
                    self.open.pop();
                    true
                }
                None => self.write_field(rest, json)?,
            };
            if !has_advanced {
                break;
            }
        }
        Ok(self.position - start)
    }

    fn open_message(&mut self, descriptor: MessageDescriptor, length: usize, json: &mut Vec<u8>) {
        json.push(b'{');
        self.open.push(OpenMessage {
            descriptor,
            end: self.position + length,
            last: None,
        });
    }

    /// Continues a field of which `left` bytes remain. False if more data is needed.
    fn write_bytes(&mut self, data: &[u8], left: usize, json: &mut Vec<u8>) -> bool {
        let Some(step) = data.get(..left.min(STEP_BYTES)) else {
            return false;
        };
        append_base64(json, step);
        self.position += step.len();
        self.bytes_left = Some(left - step.len()).filter(|left| *left > 0);
        if self.bytes_left.is_none() {
            json.push(b'"');
        }
        true
    }

    /// Writes a field, or the beginning of a long one. False if more data is needed.
    fn write_field(&mut self, data: &[u8], json: &mut Vec<u8>) -> Result<bool, Status> {
        let mut rest = data;
        // Every field of a response continues with its value or its length.
        let (Ok((number, wire_type)), Ok(value)) =
            (decode_key(&mut rest), decode_varint(&mut rest))
        else {
            return Ok(false);
        };
        let message = self.open.last_mut().expect("a field has a message");
        let field = message.descriptor.get_field(number);
        let field = field.ok_or_else(|| untranslatable(&number))?;
        let kind = field.kind();
        let length = value as usize;
        if kind == Kind::String && rest.len() < length {
            return Ok(false);
        }
        message.begin_field(field, json);
        self.position += data.len() - rest.len();
        let written = match (kind, wire_type) {
            (Kind::Message(nested), WireType::LengthDelimited) => {
                self.open_message(nested, length, json);
                Ok(())
            }
            (Kind::Bytes, WireType::LengthDelimited) => {
                self.bytes_left = Some(length);
                write!(json, "\"")
            }
            (Kind::String, WireType::LengthDelimited) => {
                self.position += length;
                let text = String::from_utf8_lossy(&rest[..length]);
                serde_json::to_writer(json, &text).map_err(Into::into)
            }
            (Kind::Bool, WireType::Varint) => write!(json, "{}", value != 0),
            (Kind::Int64, WireType::Varint) => write!(json, "\"{}\"", value as i64),
            (Kind::Uint64, WireType::Varint) => write!(json, "\"{value}\""),
            (Kind::Uint32, WireType::Varint) => write!(json, "{value}"),
            (Kind::Enum(names), WireType::Varint) => match names.get_value(value as i32) {
                Some(known) => write!(json, "\"{}\"", known.name()),
                None => write!(json, "{}", value as i32),
            },
            (kind, _) => return Err(untranslatable(&kind)),
        };
        written.map_err(|error| untranslatable(&error))?;
        Ok(true)
    }
}

impl OpenMessage {
    /// Writes what precedes the value of a field.
    fn begin_field(&mut self, field: FieldDescriptor, json: &mut Vec<u8>) {
        if self.last.as_ref() == Some(&field) {
            return json.push(b',');
        }
        if self.last.is_some() {
            self.close_list(json);
            json.push(b',');
        }
        json.push(b'"');
        json.extend_from_slice(field.name().as_bytes());
        json.extend_from_slice(b"\":");
        if field.is_list() {
            json.push(b'[');
        }
        self.last = Some(field);
    }

    /// Ends the last field, if it is a list.
    fn close_list(&self, json: &mut Vec<u8>) {
        if self.last.as_ref().is_some_and(FieldDescriptor::is_list) {
            json.push(b']');
        }
    }
}

fn untranslatable(part: &dyn std::fmt::Debug) -> Status {
    Status::internal(format!(
        "the response has no form in JSON ({part:?}): use gRPC"
    ))
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_reflect::{DynamicMessage, SerializeOptions, Value};

    use super::*;
    use crate::json::{METHODS, methods::JsonMethod};

    /// Returns a message in which every field is set, down to `depth`. Its lists have two items, and `choice` selects among
    /// alternatives.
    fn filled(descriptor: MessageDescriptor, choice: usize, depth: usize) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        for field in descriptor.fields().filter(|_| depth > 0) {
            let is_left_out = field.containing_oneof().is_some_and(|oneof| {
                oneof.fields().nth(choice % oneof.fields().len()) != Some(field.clone())
            });
            let value = match field.kind() {
                _ if is_left_out => continue,
                Kind::Message(nested) => Value::Message(filled(nested, choice, depth - 1)),
                Kind::Bytes => Value::Bytes(vec![0xfb; choice * (STEP_BYTES + 1)].into()),
                Kind::String => Value::String("\"grün\"\n".repeat(choice)),
                Kind::Bool => Value::Bool(true),
                Kind::Int64 => Value::I64(-7),
                Kind::Uint64 => Value::U64(u64::MAX),
                Kind::Uint32 => Value::U32(u32::MAX),
                Kind::Enum(_) => Value::EnumNumber(choice as i32),
                kind => panic!("the writer lacks {kind:?}"),
            };
            if field.is_list() {
                message.set_field(&field, Value::List(vec![value; 2]));
            } else {
                message.set_field(&field, value);
            }
        }
        message
    }

    fn translate(descriptor: MessageDescriptor, data: &[u8], frame_bytes: usize) -> String {
        let mut json = Vec::new();
        let mut piece = Vec::new();
        let mut writer = JsonWriter::begin(descriptor, data.len(), &mut piece);
        let mut written = 0;
        let mut arrived = 0;
        while !writer.is_complete() {
            arrived = data.len().min(arrived + frame_bytes);
            written += writer.write(&data[written..arrived], &mut piece).unwrap();
            json.append(&mut piece);
        }
        String::from_utf8(json).unwrap()
    }

    #[test]
    fn every_response_equals_that_of_a_decoded_message_however_it_is_cut() {
        let options = SerializeOptions::new().use_proto_field_name(true);
        for (path, ..) in METHODS {
            let descriptor = JsonMethod::find(&format!("/v3/{path}")).unwrap().output();
            for (choice, frame_bytes) in [(0, 1), (1, 7), (2, 5_000), (3, 1 << 20)] {
                let message = filled(descriptor.clone(), choice, 5);
                let mut expected = serde_json::Serializer::new(Vec::new());
                message
                    .serialize_with_options(&mut expected, &options)
                    .unwrap();
                let expected = String::from_utf8(expected.into_inner()).unwrap();
                let json = translate(descriptor.clone(), &message.encode_to_vec(), frame_bytes);
                assert_eq!(json, expected, "{path}");
            }
        }
    }
}
