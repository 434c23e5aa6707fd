//! A gRPC codec for protobuf messages with small buffers.
//!
//! It differs from tonic's codec only in its buffers. Tonic allocates two buffers of 8 KiB per call, while a
//! typical call has a few hundred bytes; these allocations took a considerable part of a call's CPU time.
//! This codec also reserves the encoded length of a message, so that its buffer never grows.

use std::marker::PhantomData;

use prost::Message;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

/// Initial buffer size of a call in bytes; larger messages allocate more.
const BUFFER_BYTES: usize = 512;

/// Maximum number of bytes of a stream's messages that are sent together.
const TOGETHER_BYTES: usize = 32 << 10;

/// Codec that encodes messages of type `T` and decodes messages of type `U`.
#[derive(Debug)]
pub struct Buffered<T, U> {
    types: PhantomData<(T, U)>,
}

/// The encoder.
#[derive(Debug)]
pub struct BufferedEncoder<T> {
    types: PhantomData<T>,
}

/// The decoder.
#[derive(Debug)]
pub struct BufferedDecoder<U> {
    types: PhantomData<U>,
}

impl<T, U> Default for Buffered<T, U> {
    fn default() -> Self {
        let types = PhantomData;
        Buffered { types }
    }
}

impl<T, U> Codec for Buffered<T, U>
where
    T: Message + 'static,
    U: Message + Default + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = BufferedEncoder<T>;
    type Decoder = BufferedDecoder<U>;

    fn encoder(&mut self) -> BufferedEncoder<T> {
        let types = PhantomData;
        BufferedEncoder { types }
    }

    fn decoder(&mut self) -> BufferedDecoder<U> {
        let types = PhantomData;
        BufferedDecoder { types }
    }
}

impl<T: Message> Encoder for BufferedEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(item.encoded_len());
        item.encode_raw(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

impl<U: Message + Default> Decoder for BufferedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        match U::decode(buffer) {
            Ok(message) => Ok(Some(message)),
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

fn settings() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, TOGETHER_BYTES)
}
