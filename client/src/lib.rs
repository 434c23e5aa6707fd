//! A client of SisyphusDB, without the database.
//!
//! Every client library of etcd works with SisyphusDB. This one also retries writes: each has an identity, under which the
//! cluster applies it once. A [`ClientError`] tells whether a failed write may have had an effect.
//!
//! ```no_run
#![doc = include_str!("../examples/counter.rs")]
//! ```
//!
//! # Design
//!
//! `client/mod.rs` documents the retries. Applications run the code that `sicli` runs and the simulation tests: the server
//! depends on this package, and its twin `sim/product` compiles that folder against madsim's tonic.
//!
//! # Left out
//! * Watches, locks and elections. Use the services in [`proto`] with a channel from [`Connections::connect`].

mod client;

/// The parts of the server's module of this name that a client needs.
mod rpc {
    pub use sisyphus_tls as tls;

    /// The generated protobuf types.
    pub mod proto {
        pub use sisyphus_proto::{
            generated::{authpb, etcdserverpb, mvccpb, repair, shards, v3electionpb, v3lockpb},
            released as peer,
        };
    }

    pub use sisyphus_proto::generated::sisyphuspb;

    pub mod etcd {
        pub use sisyphus_proto::{fields::*, metadata::*};
    }
}

use std::time::Duration;

pub use bytes::Bytes;
use sisyphus_base::{rng, types};
pub use sisyphus_config::{ConfigError, TlsFiles};
use sisyphus_env as env;

pub use self::{
    client::*,
    rpc::{proto, tls::TlsContext},
    types::{NodeId, Revision},
};

/// Begins a session whose calls end after `timeout`, retries included. A session has one call in progress at a time; any
/// number of sessions can share the connections.
pub fn session(connections: &Connections, timeout: Duration) -> Client {
    let (clock, rng) = (env::Clock::system(), env::machine_rng());
    Client::new(connections.clone(), timeout, clock, rng)
}

/// Reads the certificates for [`ClientSecurity::tls`]. They are read again when they change. Errors: the field with the file
/// that cannot be used.
pub async fn certificates(files: &TlsFiles) -> Result<TlsContext, ConfigError> {
    TlsContext::load("client", files, Vec::new(), env::Clock::system()).await
}
