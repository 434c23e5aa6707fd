//! The keys of a long list in the form in which they are sent.
//!
//! A decoded key takes about 150 bytes beside its own, and its value keeps a whole block of its table in memory.

use bytes::Bytes;
use prost::Message;

use super::key_value;
use crate::{machine::KeyValue, proto::etcdserverpb::RangeResponse};

/// The first keys of the response to a read.
#[derive(Debug, Default)]
pub struct EncodedKeys {
    /// Responses that have only keys. In protobuf, messages in a row are one message with the items of them all.
    pub pages: Vec<Bytes>,
}

impl EncodedKeys {
    /// Appends the keys of a page. Returns the size of their encoding.
    pub fn add(&mut self, kvs: Vec<KeyValue>) -> usize {
        let page = RangeResponse {
            kvs: kvs.into_iter().map(key_value).collect(),
            ..RangeResponse::default()
        };
        let page = page.encode_to_vec();
        let bytes = page.len();
        self.pages.push(page.into());
        bytes
    }

    /// Decodes the keys into a response, before those that it has.
    pub fn prepend_to(self, response: &mut RangeResponse) {
        let later = std::mem::take(&mut response.kvs);
        for page in self.pages {
            response.merge(page).expect("the page was encoded here");
        }
        response.kvs.extend(later);
    }
}
