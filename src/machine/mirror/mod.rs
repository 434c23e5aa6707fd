//! The replicated part of a mirror: its source, the revisions that it copies, and its promotion. Also the fence of a cluster that is
//! the source of another. `lifecycle/mirror` has the whole design.
//!
//! | module | content |
//! |---|---|
//! | `state` | the role of the cluster, and the commands that it bars |
//! | `command` | the commands of a mirror, and their format |
//! | `changes` | the compact encoding of one revision of the source |
//! | `control` | the application of these commands |
//! | `follow` | the writing of the source's revisions |
//!
//! # Invariants
//!
//! * A mirror's keys change only by [`MirrorCommand::Follow`], which continues at exactly the present revision or has no effect.
//! * Each change of phase begins an *epoch*. A command that was prepared in an earlier one has no effect.
//! * Every key's lease exists. The node's timers learn of a mirror's leases only at its promotion, so none expires before.
//! * No revision follows a fence that changes a key, and no lease begins or ends.

mod changes;
mod command;
mod control;
mod follow;
mod state;

pub use self::{
    changes::{RevisionChanges, RevisionEncoder},
    command::{FollowedRevisions, MirrorCommand, PromotionBasis},
    state::{FenceId, MirrorPhase, MirrorPromotion, MirrorSource, MirrorState, SourceKind},
};
pub(crate) use self::{command::MIRROR_COMMAND, state::FENCED};
