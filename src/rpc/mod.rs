//! Messages between processes: their encoding, and the connections between nodes.
//!
//! The types in [`proto`] are generated from `proto/`. Only this module and the protocol front ends use them.
//! Received messages are converted to the types of the domain and validated, once:
//!
//! * between nodes: an [`Envelope`] in a frame with a checksum ([`encode`], [`decode`]), which the streams of
//!   `peers` transport in production, and the simulated network in the simulation;
//! * from clients: etcd's messages ([`etcd`]).
//!
//! Invariants:
//! * No input causes a panic.
//! * No more memory is allocated than the input has bytes.
//! * A field that is not understood is rejected, never ignored.

pub mod etcd;
#[cfg(not(feature = "simulated"))]
pub mod framing;
#[cfg(not(feature = "simulated"))]
pub mod peers;
#[cfg(feature = "simulated")]
#[path = "../../proto/generated.rs"]
pub mod proto;

/// TLS for the connections of clients and peers. `src/rpc/tls/mod.rs` documents its design.
#[cfg(not(feature = "simulated"))]
pub mod tls {
    pub(crate) use sisyphus_tls::*;
    pub use sisyphus_tls::{HANDSHAKE_TIMEOUT, Security, TlsContext, connect, explain, fetch};
}

#[cfg(not(feature = "simulated"))]
pub use sisyphus_proto::{Buffered, generated as proto};
pub use sisyphus_wire::*;

// The names of release 0.1.
pub use sisyphus_cluster::{ClusterView as Me, Directory, PeerRejected as Refused};
