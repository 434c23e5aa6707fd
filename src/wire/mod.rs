//! The messages between nodes: an [`Envelope`] in a frame with a checksum ([`encode`], [`decode`]).
//!
//! The streams of `rpc::peers` transport the frames in production, and the simulated network in the simulation.
//! Received messages are converted to the types of the domain and validated, once. The module `rpc` of the server
//! re-exports this crate, and states the invariants of all conversions.

mod call;
mod claim;
mod convert;
mod envelope;
mod forward;
mod frame;
mod load;
mod relay;
mod report;
mod transfer;

// The names by which the files of this crate import other layers.
use crate as rpc;
use sisyphus_base::{codec, types};
use sisyphus_cluster as cluster;
use sisyphus_env as env;
use sisyphus_machine as machine;
use sisyphus_proto::generated as proto;
use sisyphus_raft as raft;

#[doc(hidden)]
pub use call::{decode_call, encode_call};
#[doc(hidden)]
pub use claim::{SlotClaim, decode_claim, encode_claim};
#[doc(hidden)]
pub use convert::notice::encode_notice;
pub use convert::{ConvertError, FRAME_BYTES_MAX, decode, encode};
pub use envelope::{Envelope, PeerBody, StateHash};
pub use forward::{Forward, ForwardReply, LeaderRequest, LeaderResult, LeaseRequest, LeaseTime};
#[doc(hidden)]
pub use frame::PeerFrame;
#[doc(hidden)]
pub use load::{NodeLoad, NodeLoadReport, encode_load};
#[doc(hidden)]
pub use relay::RelayedFrame;
#[doc(hidden)]
pub use report::{StateReport, Trust};
pub use transfer::{SnapshotAck, SnapshotChunk, SnapshotOffer, SnapshotWord};
