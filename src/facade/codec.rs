//! The encodings of numbers and bytes. [`sisyphus_base::codec`] documents the design.

pub use sisyphus_base::codec::{
    DecodeError, Decoder, VARINT_BYTES_MAX, checksum, checksum_append, put_bytes, put_varint,
    split_varint,
};
