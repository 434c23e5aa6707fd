//! A gRPC response with a long list, which is encoded in pieces as fast as its client reads.
//!
//! Each item is freed once it is encoded. So the response exists only once, and no step takes long.
//!
//! ```text
//! prefix | fields before the list | (key | length | item)* | fields after the list
//! ```

use std::{pin::Pin, vec};

use bytes::Bytes;
use futures_util::{Stream, stream::unfold};
use prost::Message;
use sisyphus_env::Pace;

use super::connections::{HeldResponse, UNCOUNTED_BYTES};
use crate::{
    api::etcd::EncodedKeys,
    framing,
    framing::PREFIX_BYTES,
    proto::{
        etcdserverpb::{RangeResponse, WatchResponse},
        mvccpb::{Event, KeyValue},
    },
};

/// The number of items that are measured in one step.
pub(super) const STEP_ITEMS: usize = 4_096;

/// The first byte of each item of `kvs`, field 2 of a range's response.
const KVS_KEY: u8 = 2 << 3 | LENGTH_DELIMITED;

/// The first byte of each item of `events`, field 11 of a watch's response.
const EVENTS_KEY: u8 = 11 << 3 | LENGTH_DELIMITED;

/// The wire type of a nested message.
const LENGTH_DELIMITED: u8 = 2;

/// The pieces of a message. None of them counts against the budget.
pub(super) type MessagePieces = Pin<Box<dyn Stream<Item = Bytes> + Send>>;

/// A message of known length.
pub(super) struct ListMessage<T> {
    /// The encoded data that is sent next.
    head: Bytes,
    /// The encoded data between that and `items`.
    pages: vec::IntoIter<Bytes>,
    key: u8,
    items: vec::IntoIter<T>,
    /// The encoded fields after the list.
    tail: Vec<u8>,
    memory_bytes: usize,
    pace: Pace,
}

impl ListMessage<KeyValue> {
    /// Measures the response to a read. `None` if it has 4 GiB or more.
    pub async fn of_range(mut response: RangeResponse, first_keys: EncodedKeys) -> Option<Self> {
        let kvs = std::mem::take(&mut response.kvs);
        let head = RangeResponse {
            header: response.header.take(),
            ..RangeResponse::default()
        };
        ListMessage::measure(
            head.encode_to_vec(),
            first_keys.pages,
            KVS_KEY,
            kvs,
            response.encode_to_vec(),
        )
        .await
    }
}

impl ListMessage<Event> {
    /// Measures the response of a watch. `None` if it has 4 GiB or more.
    pub async fn of_watch(mut response: WatchResponse) -> Option<Self> {
        let events = std::mem::take(&mut response.events);
        ListMessage::measure(
            response.encode_to_vec(),
            Vec::new(),
            EVENTS_KEY,
            events,
            Vec::new(),
        )
        .await
    }
}

impl<T: Message + 'static> ListMessage<T> {
    async fn measure(
        head: Vec<u8>,
        pages: Vec<Bytes>,
        key: u8,
        items: Vec<T>,
        tail: Vec<u8>,
    ) -> Option<Self> {
        let mut pace = Pace::default();
        let mut length = head.len() + pages.iter().map(Bytes::len).sum::<usize>() + tail.len();
        for step in items.chunks(STEP_ITEMS) {
            pace.step().await;
            length += step.iter().map(field_length).sum::<usize>();
        }
        let prefix = framing::prefix(u32::try_from(length).ok()?);
        Some(ListMessage {
            head: [&prefix[..], &head].concat().into(),
            pages: pages.into_iter(),
            key,
            memory_bytes: PREFIX_BYTES + length + size_of_val(&items[..]),
            items: items.into_iter(),
            tail,
            pace,
        })
    }

    /// Returns the memory that the message takes until it is sent, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns the pieces of the message, which keep its memory.
    pub fn into_pieces(self, held: Option<HeldResponse>) -> MessagePieces {
        Box::pin(unfold((self, held), async |(mut message, mut held)| {
            message.pace.step().await;
            let piece = message.next_piece()?;
            if let Some(held) = &mut held {
                held.sent(piece.len());
            }
            Some((piece, (message, held)))
        }))
    }

    fn next_piece(&mut self) -> Option<Bytes> {
        if self.head.is_empty() {
            let page = self.pages.find(|page| !page.is_empty());
            self.head = page.unwrap_or_else(|| self.encode_items());
        }
        let piece = self.head.split_to(self.head.len().min(UNCOUNTED_BYTES));
        (!piece.is_empty()).then_some(piece)
    }

    /// Encodes the items that fit into a piece, at least one. The tail follows the last item.
    fn encode_items(&mut self) -> Bytes {
        let mut data = Vec::new();
        while let Some(item) = self.items.as_slice().first() {
            let length = item.encoded_len();
            let bytes = 1 + prost::length_delimiter_len(length) + length;
            if data.is_empty() {
                data.reserve_exact(bytes.max(UNCOUNTED_BYTES));
            } else if data.len() + bytes > UNCOUNTED_BYTES {
                return data.into();
            }
            data.push(self.key);
            prost::encoding::encode_varint(length as u64, &mut data);
            item.encode_raw(&mut data);
            self.items.next();
        }
        data.reserve_exact(self.tail.len());
        data.append(&mut self.tail);
        data.into()
    }
}

/// Returns the encoded length of an item with its key and its length.
fn field_length(item: &impl Message) -> usize {
    let length = item.encoded_len();
    1 + prost::length_delimiter_len(length) + length
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use proptest::prelude::*;

    use super::*;
    use crate::{env::task::block_on, proto::etcdserverpb::ResponseHeader};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_pieces_are_small_and_equal_the_whole_message(
            sizes in prop::collection::vec(prop_oneof![0..200_usize, 0..3 * UNCOUNTED_BYTES], 0..12),
            more: bool,
        ) {
            let kv = |bytes| KeyValue { value: vec![7; bytes].into(), ..KeyValue::default() };
            let response = RangeResponse {
                header: Some(ResponseHeader::default()),
                count: sizes.len() as i64,
                kvs: sizes.into_iter().map(kv).collect(),
                more,
            };
            let page = RangeResponse { kvs: response.kvs.clone(), ..RangeResponse::default() };
            let first_keys = || {
                let pages = vec![Bytes::from(page.encode_to_vec()); 2];
                EncodedKeys { pages }
            };
            let mut whole = response.clone();
            first_keys().prepend_to(&mut whole);
            let whole = framing::encode(&whole).unwrap();
            let pieces: Vec<Bytes> = block_on(async {
                ListMessage::of_range(response, first_keys()).await.unwrap().into_pieces(None).collect().await
            });
            prop_assert!(pieces.iter().all(|piece| piece.len() <= UNCOUNTED_BYTES));
            prop_assert!(pieces.concat() == whole);
        }
    }
}
