//! The framing of a gRPC message in a body: a flag for compression, the length as a u32, and the message.

use bytes::Bytes;
use prost::Message;

/// The length of the flag and the length.
pub const PREFIX_BYTES: usize = 5;

/// Returns the length of the message that `data` begins with, without its prefix. `None` if the prefix is incomplete.
pub fn announced_length(data: &[u8]) -> Option<usize> {
    let [_, length @ ..] = data.first_chunk::<PREFIX_BYTES>()?;
    Some(u32::from_be_bytes(*length) as usize)
}

/// Encodes a message without compression. `None` if it has 4 GiB or more.
pub fn encode(message: &impl Message) -> Option<Bytes> {
    encode_with_length(message, message.encoded_len())
}

/// Does the same for a message whose `encoded_len` is known.
pub fn encode_with_length(message: &impl Message, length: usize) -> Option<Bytes> {
    let mut data = Vec::new();
    append(&mut data, message, u32::try_from(length).ok()?);
    Some(data.into())
}

/// Appends a message of this `encoded_len`.
pub fn append(data: &mut Vec<u8>, message: &impl Message, length: u32) {
    data.reserve(PREFIX_BYTES + length as usize);
    data.extend_from_slice(&prefix(length));
    message.encode_raw(data);
}

/// Returns the prefix of a message without compression.
pub fn prefix(length: u32) -> [u8; PREFIX_BYTES] {
    let mut prefix = [0; PREFIX_BYTES];
    prefix[1..].copy_from_slice(&length.to_be_bytes());
    prefix
}

/// Returns an encoded message of less than 4 GiB with its prefix.
pub fn with_prefix(message: &[u8]) -> Bytes {
    [&prefix(message.len() as u32), message].concat().into()
}

/// Decodes a message. `None` unless `data` is exactly one valid message without compression.
pub fn decode<M: Message + Default>(data: &[u8]) -> Option<M> {
    let ([flag, length @ ..], message) = data.split_first_chunk::<PREFIX_BYTES>()?;
    let is_whole = *flag == 0 && u32::from_be_bytes(*length) as usize == message.len();
    is_whole.then(|| M::decode(message).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::etcdserverpb::PutRequest;

    #[test]
    fn only_one_whole_message_is_decoded() {
        let put = PutRequest {
            key: "key".into(),
            value: "value".into(),
            ..PutRequest::default()
        };
        let data = encode(&put).unwrap();
        assert_eq!(decode(&data), Some(put));
        let parts = (0..data.len()).map(|end| data[..end].to_vec());
        let compressed = [&[1], &data[1..]].concat();
        for other in parts.chain([compressed, data.repeat(2)]) {
            assert_eq!(decode::<PutRequest>(&other), None, "{other:?}");
        }
    }
}
