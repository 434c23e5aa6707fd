//! The network between nodes in production: one long-lived gRPC stream per ordered pair of nodes and lane.
//!
//! ```text
//!                      ┌► queue of (to, urgent) ──► batch ──► stream ─┐
//!  send(to, lane, f) ──┼► queue of (to, bulk) ────► batch ──► stream ─┼─► deliver(from, f)
//!                      └► queue of (to, snapshot) ► batch ──► stream ─┘
//!                         (bounded; drops   (all frames queued while
//!                          if full or down)  the last one was sent)
//! ```
//!
//! Every lane has a connection of its own. Streams of one connection would share its socket, and a heartbeat
//! would wait behind megabytes in the socket's buffer. Frames of a lane arrive in order; there is no order
//! between lanes.
//!
//! The transport has datagram semantics: it neither acknowledges nor retransmits frames. There is no queue
//! for a disconnected peer, so that a returning node receives current messages instead of old ones. A batch
//! is sent without delay: it contains all frames queued when the stream is ready, or a single one.
//!
//! Invariants:
//! * A queue holds at most the frames and bytes of its lane's [`QueueLimits`], or a single larger frame.
//! * No frame is delivered before the stream's hello was verified. Cluster, sender and receiver must match, and
//!   while a cluster forms also the list of initial members. So must the data with which both began
//!   (`cluster/origin`), and their lists (`cluster/rivals`). Otherwise the stream is rejected with an error
//!   that names both sides.
//! * There are streams to and from the members in the [`Directory`](crate::cluster::Directory) only, which follows the
//!   replicated member list. A removed member is informed when it connects, because it may have missed its
//!   removal. Only a message of this protocol informs it, never an error of HTTP or gRPC.
//! * A batch, empty if need be, leaves for each peer at least every second. It shows that this process still is its member
//!   (`cluster/processes`).
//! * Host names are resolved for every connection, because pods return with new addresses. A member with several URLs
//!   is tried at one after the other, beginning with the one that it has announced.
//! * A connection without a response to keep-alive pings is closed after twice [`KEEP_ALIVE`].
//!
//! Authentication: members identify themselves by certificates (see [`tls`]) or by a shared secret
//! (`secret`). A node with certificates accepts a plain stream only from a member that has started, and has published
//! a plain URL. So a rolling restart introduces TLS, and completes it. Without either, anyone who reaches the port can act as a
//! member.
//!
//! While one lane is connected and another is reconnecting, a leader may
//! send heartbeats but no appends. This has the same effect as lost appends, and is as short.

mod call;
mod hello;
mod incoming;
mod outgoing;
mod queue;
mod rejection;
pub mod secret;
#[cfg(test)]
mod tests;
mod traffic;
mod url_rotation;

// The names by which the files of this crate import other layers.
use sisyphus_base::{codec, types};
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_proto::generated as proto;
use sisyphus_tls as tls;

use std::time::Duration;

pub use incoming::PeerService;
pub use outgoing::PeerTransport;
pub use secret::ClusterSecret;
pub use traffic::{PeerTraffic, TrafficTotals};

use crate::{env::Lane, tls::TlsContext};

/// The means by which members authenticate each other. Without any, everyone is trusted.
#[derive(Clone, Debug, Default)]
pub struct PeerSecurity {
    /// The certificates, for encrypted streams.
    pub tls: Option<TlsContext>,
    /// The cluster secret, for streams without verified certificates.
    pub secret: Option<ClusterSecret>,
}

impl PeerSecurity {
    /// Returns true if the handshake of a connection has authenticated the other side. Otherwise the cluster secret has to.
    #[doc(hidden)]
    pub fn has_verified(&self, connection: tls::Security) -> bool {
        connection == tls::Security::Tls && self.tls.as_ref().is_none_or(tls::verifies_members)
    }
}

/// Maximum size of a queue.
#[derive(Clone, Copy, Debug)]
struct QueueLimits {
    /// Number of frames.
    frames: usize,
    /// Total size of the frames.
    bytes: usize,
}

/// Returns the queue limits of a lane. Urgent frames have about a hundred bytes, and old ones are useless. The
/// snapshot lane needs no more than the windows of its transfers, which follow what the stream delivers.
const fn queue_limits(lane: Lane) -> QueueLimits {
    let (frames, bytes) = match lane {
        Lane::Urgent => (4_096, 1 << 20),
        Lane::Bulk => (4_096, 64 << 20),
        Lane::Snapshot => (1_024, 8 << 20),
    };
    QueueLimits { frames, bytes }
}

/// Size at which a batch is complete.
const BATCH_BYTES: usize = 1 << 20;

/// Maximum size of a received batch. A batch is at most [`BATCH_BYTES`] plus one frame, whose size is bounded by
/// the limits on keys, values and appends.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Timeout of a connection attempt, including name resolution and handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Initial pause after a failed attempt; doubles with every further one.
const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// Maximum pause between attempts; the maximum delay until a returning node is connected.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Time after which a stream that was not rejected counts as accepted.
const ACCEPTED_AFTER: Duration = Duration::from_secs(2);

/// Time for which the streams to a removed member stay open. It receives its removal from the log in this time, and the
/// reply to the request that removed it.
const FAREWELL: Duration = Duration::from_secs(1);

/// Interval and timeout of keep-alive pings.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);
