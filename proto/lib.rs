//! The gRPC protocol that servers and clients share: the code that is generated from the .proto files of this folder,
//! its codec, and the metadata by which SisyphusDB extends etcd's protocol.

mod buffers;
pub mod fields;
pub mod framing;
pub mod generated;
pub mod metadata;
pub mod released;

pub use buffers::Buffered;
use sisyphus_base::types;

/// The encoded descriptors of all messages, with the field names of etcd's JSON API.
pub const JSON_DESCRIPTORS: &[u8] =
    include_bytes!(concat!(env!("OUT_DIR"), "/json_descriptors.bin"));
