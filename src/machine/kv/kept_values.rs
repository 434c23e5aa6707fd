//! The stored values that the puts of one command keep. They are all in memory until the command is written.

use bytes::Bytes;

use super::mvcc;
use crate::{Bounds, KeyValue, Refusal};

/// The size of those values so far, in bytes.
#[derive(Default)]
pub(super) struct KeptBytes(usize);

impl KeptBytes {
    /// Returns the value that a put stores: its own, or else that of the stored version.
    pub fn value_of_put(
        &mut self,
        own: Option<&Bytes>,
        stored: Option<&KeyValue>,
        bounds: &Bounds,
    ) -> Result<Bytes, Refusal> {
        let (None, Some(stored)) = (own, stored) else {
            return Ok(own.cloned().unwrap_or_default());
        };
        self.0 += stored.value.len();
        if self.0 > bounds.kept_bytes_max {
            let bytes_max = bounds.kept_bytes_max as u64;
            return Err(Refusal::ReplyTooLarge { bytes_max });
        }
        Ok(mvcc::detach(stored.clone()).value)
    }
}
