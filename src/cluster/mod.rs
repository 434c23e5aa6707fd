//! Membership: the members of the cluster, their addresses, and the rules for changing them.
//!
//! Raft identifies nodes by id and decides which of them vote ([`raft::Membership`]).
//! This module adds the name, the addresses and the state of each [`Member`], and keeps both parts together
//! as a [`Roster`], which is replicated state.
//!
//! # Changes
//!
//! A change of the membership begins as an [`AdminCommand`]. The leader turns it into a [`MembershipPlan`], by rules
//! that are a pure function of the command and of what the leader has applied ([`mod@plan`]). The plan goes
//! into the log with the whole list of members, so that a node that joins knows all members from the first
//! such entry that it applies.
//!
//! # Knowledge of a node
//!
//! A node has to reach members before their addition is committed, and sometimes before its own log mentions
//! them. So it keeps three lists ([`ClusterView`]):
//!
//! | list | source | certainty |
//! |---|---|---|
//! | agreed | the state machine | committed |
//! | pending | the last entry in the node's log that changes the membership | may still be replaced |
//! | learned | other nodes | may be outdated |
//!
//! The [`Directory`] shares them between the node and its connections. It also decides which peers may open
//! a stream.
//!
//! # Addresses
//!
//! Members may restart with other addresses, one, several or all of them. A replicated list alone would then be
//! useless: it is updated by a leader, and nobody can elect one. So a node tries all URLs that it knows for a member:
//!
//! * the URL that the member announced when it connected, as long as that stream exists ([`Announcements`]);
//! * those in the lists;
//! * the one in the configuration, which the operator updates when all members move.
//!
//! A copy of a whole cluster looks like one whose members have all moved, and must not reach its original. So a node whose
//! configuration gives new addresses to itself and to all others that it names does not try their stored ones. One new address
//! would not suffice as a sign: the configured addresses of the others may be older than the stored ones.
//!
//! # Removed nodes
//!
//! A node that has applied its own removal stops. One that missed it is rejected by the other members when it connects,
//! and so is a node that has lost its data directory. A single rejection proves little: the address of a dead member may
//! have passed to someone else. So the node continues until a majority of the members rejects it.
//!
//! # Invariants
//!
//! * An id is never assigned twice. A node whose id was assigned and that is not a member has been removed,
//!   permanently.
//! * Streams are accepted from one process of a member at a time (`processes.rs`).
//! * No stream is accepted from a node that knows the receiver with another data directory (`identity.rs`).
//! * No two members share a name or a peer URL.
//! * A member that has lost its data directory is never accepted under its old id: it has forgotten its vote
//!   and the entries that it acknowledged.

mod admin;
mod admission;
mod announcements;
mod directory;
#[doc(hidden)]
pub mod former_texts;
mod identity;
mod members;
mod origin;
mod plan;
mod processes;
mod reason;
mod rivals;
mod roster;
mod view;

// The names by which the files of this crate import other layers.
use sisyphus_base::{codec, types};
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_raft as raft;

pub use admin::{AdminCommand, AdminError, AdminErrorKind};
pub use admission::{Hello, PeerRejected};
#[doc(hidden)]
pub use admission::{PeerRejection, RejectionKind};
pub use announcements::Announcements;
pub use directory::{AcceptedStream, Directory};
#[doc(hidden)]
pub use identity::{IdentityReports, StatedIds};
pub use members::{CERTIFICATE_REQUIRED, MEMBERS_MAX, Member, Members, MembersError, member_label};
#[doc(hidden)]
pub use origin::{ClusterOrigin, StatedOrigin};
pub use plan::{LeaderView, MembershipPlan, plan};
#[doc(hidden)]
pub use processes::SIGN_OF_LIFE_INTERVAL;
#[doc(hidden)]
pub use reason::{REMOVAL_WAITS, Reason};
#[doc(hidden)]
pub use rivals::NotStartedClaim;
pub use roster::Roster;
pub use view::ClusterView;
