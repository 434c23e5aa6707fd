//! The count of the fields in an encoded request, which bounds the memory and the time of its decoding.
//!
//! An *element* is an item of a list of messages: a condition or an operation. It has two bytes on the wire, and hundreds
//! once it is decoded. All other fields are few: known or not, repeated or not, they share one allowance.

use std::{collections::BTreeMap, sync::LazyLock};

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use tonic::Status;

use crate::api::{etcd::InvalidRequest, grpc::errors};

/// The maximum number of fields in a message without elements.
const FIELDS_MAX: usize = 1_024;

/// The number of further fields for each element. The largest one, a read with all its options, has 15.
const ELEMENT_FIELDS: usize = 16;

/// The maximum nesting of messages, as in the decoder.
const DEPTH_MAX: usize = 100;

/// The messages and services with the names of their fields, from the .proto files.
pub(crate) static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let bytes = sisyphus_proto::JSON_DESCRIPTORS;
    DescriptorPool::decode(bytes).expect("the build script wrote valid descriptors")
});

static LAYOUTS: LazyLock<RequestLayouts> = LazyLock::new(RequestLayouts::new);

/// The fields of requests that contain further ones. Looking them up in the descriptors would take most of the time.
struct RequestLayouts {
    /// These fields of each type of message, by their numbers.
    types: Vec<Vec<(u32, NestedField)>>,
    /// The position in `types` of the request of each method, by its path.
    methods: BTreeMap<String, usize>,
}

/// A field that contains further ones.
#[derive(Clone, Copy)]
enum NestedField {
    /// A message of the type at this position.
    Message(usize),
    /// An item of a list of such messages.
    Element(usize),
    /// A list of numbers, each of at least one byte.
    Packed,
}

/// The type of a method's request. That of an unknown method has no nested fields.
#[derive(Clone, Copy)]
pub(super) struct RequestLayout(Option<usize>);

/// A count in progress.
struct FieldCount {
    fields: usize,
    elements: usize,
    elements_max: usize,
}

/// Returns the maximum number of fields in a message with so many elements.
pub(crate) fn fields_max(elements: usize) -> usize {
    FIELDS_MAX.saturating_add(elements.saturating_mul(ELEMENT_FIELDS))
}

impl RequestLayouts {
    fn new() -> RequestLayouts {
        let messages: Vec<MessageDescriptor> = DESCRIPTORS.all_messages().collect();
        let position = |message: MessageDescriptor| {
            let found = messages.iter().position(|known| *known == message);
            found.expect("the descriptors contain all types that they use")
        };
        let nested = |field: FieldDescriptor| {
            let nested = match field.kind() {
                Kind::Message(item) if field.is_list() => NestedField::Element(position(item)),
                Kind::Message(message) => NestedField::Message(position(message)),
                _ if field.is_packed() => NestedField::Packed,
                _ => return None,
            };
            Some((field.number(), nested))
        };
        let layout = |message: &MessageDescriptor| message.fields().filter_map(nested).collect();
        let mut methods = BTreeMap::new();
        for service in DESCRIPTORS.services() {
            for method in service.methods() {
                let path = format!("/{}/{}", service.full_name(), method.name());
                methods.insert(path, position(method.input()));
            }
        }
        RequestLayouts {
            types: messages.iter().map(layout).collect(),
            methods,
        }
    }
}

impl RequestLayout {
    /// Returns the layout for the method at `path`.
    pub fn of(path: &str) -> RequestLayout {
        RequestLayout(LAYOUTS.methods.get(path).copied())
    }

    /// Returns the number of elements in a message. Errors: it has too many of them or of other fields, or is malformed.
    pub fn count_elements(self, message: &[u8], elements_max: usize) -> Result<usize, Status> {
        let mut count = FieldCount {
            fields: 0,
            elements: 0,
            elements_max,
        };
        let counted = count.add_message(self.0, message, DEPTH_MAX);
        counted.map_err(errors::of_invalid_request)?;
        Ok(count.elements)
    }
}

const MALFORMED: InvalidRequest =
    InvalidRequest::InvalidField("the message is not valid protobuf: check the client's encoder");

impl FieldCount {
    /// Counts a message of the type at `position`, which may have others up to `depth` levels down.
    fn add_message(
        &mut self,
        position: Option<usize>,
        mut data: &[u8],
        depth: usize,
    ) -> Result<(), InvalidRequest> {
        let layout = position.map_or(&[][..], |position| &LAYOUTS.types[position]);
        while !data.is_empty() {
            let (number, content) = next_field(&mut data).ok_or(MALFORMED)?;
            let nested = layout.iter().find(|(known, _)| *known == number);
            let inner = match nested.map(|(_, nested)| *nested) {
                Some(NestedField::Message(inner)) => Some(inner),
                Some(NestedField::Element(inner)) => {
                    self.elements += 1;
                    Some(inner)
                }
                Some(NestedField::Packed) => {
                    self.fields += content.len();
                    None
                }
                None => None,
            };
            self.fields += 1;
            self.check()?;
            if inner.is_some() {
                let too_deep = InvalidRequest::InvalidField("transactions are nested too deeply");
                self.add_message(inner, content, depth.checked_sub(1).ok_or(too_deep)?)?;
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), InvalidRequest> {
        if self.elements > self.elements_max {
            return Err(InvalidRequest::TooManyOperations);
        }
        if self.fields > fields_max(self.elements) {
            return Err(InvalidRequest::InvalidField(
                "the message has too many fields: leave out repeated and unknown ones",
            ));
        }
        Ok(())
    }
}

/// Takes a field from `data`. Returns its number, and its content if that has a length. `None` if it is malformed.
fn next_field<'a>(data: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (number, wire_type) = decode_key(data).ok()?;
    match wire_type {
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(data).ok()?).ok()?;
            return Some((number, data.split_off(..length)?));
        }
        WireType::Varint => _ = decode_varint(data).ok()?,
        WireType::ThirtyTwoBit => _ = data.split_off(..4)?,
        WireType::SixtyFourBit => _ = data.split_off(..8)?,
        // The fields of a group count as those of its message.
        WireType::StartGroup | WireType::EndGroup => {}
    }
    Some((number, &[]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::proto::etcdserverpb::{request_op::Request, *};

    const TXN: &str = "/etcdserverpb.KV/Txn";

    fn count(path: &str, message: &[u8]) -> Result<usize, String> {
        let counted = RequestLayout::of(path).count_elements(message, 1_000);
        counted.map_err(|status| status.message().to_owned())
    }

    fn branch(requests: Vec<Request>) -> TxnRequest {
        let requests = requests.into_iter().map(Some);
        TxnRequest {
            failure: requests.map(|request| RequestOp { request }).collect(),
            ..TxnRequest::default()
        }
    }

    #[test]
    fn the_elements_of_nested_transactions_count_together() {
        let nested = |width| {
            let inner = branch(vec![Request::RequestPut(PutRequest::default()); 99]);
            branch(vec![Request::RequestTxn(inner); width]).encode_to_vec()
        };
        assert_eq!(count(TXN, &nested(10)), Ok(1_000));
        let error = count(TXN, &nested(11)).unwrap_err();
        assert_eq!(error, "etcdserver: too many operations in txn request");
        let deeper = |inner, _| branch(vec![Request::RequestTxn(inner)]);
        let deep = (0..DEPTH_MAX).fold(TxnRequest::default(), deeper);
        let error = count(TXN, &deep.encode_to_vec()).unwrap_err();
        assert!(error.contains("too deeply"), "{error}");
    }

    #[test]
    fn every_element_has_room_for_all_its_fields() {
        let range = DESCRIPTORS.get_message_by_name("etcdserverpb.RangeRequest");
        // The item and its choice of an operation are fields as well.
        assert!(range.unwrap().fields().len() + 2 <= ELEMENT_FIELDS);
    }

    #[test]
    fn all_other_fields_share_one_allowance() {
        let filters = WatchRequest {
            request_union: Some(watch_request::RequestUnion::CreateRequest(
                WatchCreateRequest {
                    filters: vec![0; FIELDS_MAX],
                    ..WatchCreateRequest::default()
                },
            )),
        };
        let many = |field: &[u8]| field.repeat(FIELDS_MAX + 1);
        for (path, message) in [
            ("/etcdserverpb.Watch/Watch", filters.encode_to_vec()),
            ("/etcdserverpb.Cluster/MemberAdd", many(b"\x0a\x00")),
            ("/etcdserverpb.KV/Put", many(b"\x78\x00")),
            ("/grpc.health.v1.Health/Check", many(b"\x7b\x7c")),
        ] {
            let error = count(path, &message).unwrap_err();
            assert!(error.contains("too many fields"), "{path}: {error}");
        }
        assert_eq!(count(TXN, &b"\x78\x00".repeat(FIELDS_MAX)), Ok(0));
    }

    proptest! {
        #[test]
        fn the_decoder_finds_no_more_elements(data in prop::collection::vec(0..0x24_u8, 0..24)) {
            if let (Ok(counted), Ok(txn)) = (count(TXN, &data), TxnRequest::decode(&data[..])) {
                prop_assert!(txn.compare.len() + txn.success.len() + txn.failure.len() <= counted);
            }
        }
    }
}
