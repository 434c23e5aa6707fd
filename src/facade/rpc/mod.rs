//! Messages between processes: their encoding, and the connections between nodes. [`sisyphus_wire`] and [`sisyphus_peers`] document their design.
//!
//! The inside may give a message more fields or variants than a release had. `released` keeps the frozen copy of such a type, and
//! converts it.

mod released;

pub use self::released::{Envelope, ForwardReply, LeaderResult, PeerBody, decode, encode};
pub use sisyphus_cluster::Directory;
pub use sisyphus_proto::Buffered;
pub use sisyphus_wire::{
    ConvertError, FRAME_BYTES_MAX, Forward, LeaderRequest, LeaseRequest, LeaseTime, SnapshotAck,
    SnapshotChunk, SnapshotOffer, SnapshotWord, StateHash,
};

// The names of release 0.1.
pub use sisyphus_cluster::{ClusterView as Me, PeerRejected as Refused};

#[doc(hidden)]
pub use sisyphus_wire::{
    RelayedFrame, SlotClaim, decode_call, decode_claim, encode_call, encode_claim,
};

/// The generated protobuf types.
pub mod proto {
    pub use sisyphus_proto::{
        generated::{authpb, etcdserverpb, mvccpb, repair, shards, v3electionpb, v3lockpb},
        released as peer,
    };
}

/// Conversion between etcd's messages and the types of the state machine.
pub mod etcd {
    pub use sisyphus_api::etcd::{
        BEHIND_ENTRIES, BranchSteps, CLIENT_ID, ETCD_VERSION, HeaderFields, InvalidRequest,
        LEADER_HEARD_MS, MIN_REVISION, PostProcessing, RangeRead, ResultStep, SEQUENCE,
        SESSION_START, SKIP_COUNT, Transaction, WALL_MS, WatchRange, corruption_alarm,
        delete_range, delete_range_response, event, is_alarm, is_not_done, key_value, not_done,
        or_zero, put, put_response, range, range_response, reason_of, signed, space_alarm, txn,
        txn_response, watch, with_reason,
    };

    // The names of release 0.1.
    pub use sisyphus_api::etcd::{
        HeaderFields as Stamp, InvalidRequest as Unfit, PostProcessing as Shape, RangeRead as Read,
    };
}

/// The framing of a gRPC message.
pub mod framing {
    pub use sisyphus_proto::framing::{PREFIX_BYTES, announced_length, decode, encode};
}

/// The connections between nodes.
pub mod peers {
    pub use sisyphus_peers::{
        ClusterSecret, KEEP_ALIVE, PeerSecurity, PeerService, PeerTraffic, PeerTransport,
        TrafficTotals,
    };

    // The names of release 0.1.
    pub use sisyphus_peers::{PeerService as Incoming, PeerTransport as Outgoing};
}

/// TLS for the connections of clients and peers.
pub mod tls {
    pub use sisyphus_tls::{HANDSHAKE_TIMEOUT, Security, TlsContext, connect, explain, fetch};
}
