//! The commands of a mirror, and the one that fences a source.
//!
//! ```text
//! command   19 u8 | 0 u8 | 1 u8 | after varint | through varint | time varint | lease* | changes*     follow
//!                        | 2 u8 | epoch varint | lease* | ended u64*                                  leases
//!                        | 3 u8 | revision varint                                                     compact
//!                        | 4 u8 | users                                                               users
//!                        | 5 u8 | revision varint | reason bytes                                      stop
//!                        | 6 u8 | epoch varint                                                        begin
//!                        | 7 u8 | epoch varint | reason bytes                                         cancel
//!                        | 8 u8 | epoch varint | revision varint                                      promote
//!                        | 9 u8 | time varint                                                         promote without a fence
//!                        | 10 u8 | fence u64 | flags u8 (1: active)                                   fence
//! lease     id u64 | seconds varint
//! ```
//!
//! The letters are those of `machine/command`, and so is the second byte, which has no flags here. `auth/codec` has the users.

use bytes::Bytes;

use super::{FenceId, RevisionChanges};
use crate::{
    AuthStore,
    auth::text,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::{flags, list},
    types::Revision,
};

/// The first byte of these commands, which no other kind has.
pub(crate) const MIRROR_COMMAND: u8 = 19;

const FOLLOW: u8 = 1;
const IS_ACTIVE: u8 = 1;

/// A command. Its reply tells whether it has had an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorCommand {
    /// Copies revisions of the source.
    Follow(FollowedRevisions),
    /// Takes the leases that the source has listed.
    Leases {
        /// The epoch in which they were listed.
        epoch: u64,
        /// New and changed leases, each with its duration in seconds.
        granted: Vec<(i64, u64)>,
        /// Leases that are not listed. One that still has keys stays.
        ended: Vec<i64>,
    },
    /// Discards the history before a revision, as the source has.
    Compact(Revision),
    /// Replaces the users and roles, unless they are the same.
    Users(AuthStore),
    /// Stops the mirror, which also cancels a promotion.
    Stop {
        /// The revision that cannot be continued. At another one the command has no effect.
        revision: Revision,
        /// The reason.
        reason: String,
    },
    /// Begins a promotion, if the mirror follows in this epoch.
    Begin(u64),
    /// Voids the promotion of an epoch.
    Cancel {
        /// The epoch.
        epoch: u64,
        /// The reason.
        reason: String,
    },
    /// Makes the mirror a cluster of its own.
    Promote(PromotionBasis),
    /// Raises or lifts a fence of this cluster, which is the source of another.
    Fence {
        /// The fence.
        id: FenceId,
        /// False to lift it.
        is_active: bool,
    },
}

/// Consecutive revisions of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowedRevisions {
    /// The revision before them.
    pub after: Revision,
    /// The last one.
    pub through: Revision,
    /// The time at which they arrived, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Leases of their keys that the mirror may lack, each with its duration in seconds.
    pub leases: Vec<(i64, u64)>,
    /// Those that have changed keys, ascending.
    pub revisions: Vec<RevisionChanges>,
}

/// The reason why a mirror may take writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionBasis {
    /// The source is fenced.
    Fence {
        /// The epoch of the fence.
        epoch: u64,
        /// The final revision of the source.
        revision: Revision,
    },
    /// An operator has declared the source lost.
    Loss {
        /// The time in milliseconds since 1970, from which the next revision follows.
        wall_ms: u64,
    },
}

impl MirrorCommand {
    /// Returns true if the data of an entry is such a command.
    pub fn is_one(data: &[u8]) -> bool {
        data.first() == Some(&MIRROR_COMMAND)
    }

    /// Returns true if the data of an entry copies revisions.
    pub(crate) fn follows(data: &[u8]) -> bool {
        data.starts_with(&[MIRROR_COMMAND, 0, FOLLOW])
    }

    /// Encodes the command as the content of a log entry.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![MIRROR_COMMAND, 0];
        let mut begin = |kind: u8, numbers: &[u64]| {
            out.push(kind);
            numbers.iter().for_each(|it| put_varint(&mut out, *it));
        };
        match self {
            MirrorCommand::Follow(followed) => {
                begin(
                    FOLLOW,
                    &[followed.after, followed.through, followed.wall_ms],
                );
                put_leases(&mut out, &followed.leases);
                put_varint(&mut out, followed.revisions.len() as u64);
                out.reserve(followed.revisions.iter().map(|it| it.bytes() + 16).sum());
                (followed.revisions.iter()).for_each(|it| it.encode(&mut out));
            }
            MirrorCommand::Leases {
                epoch,
                granted,
                ended,
            } => {
                begin(2, &[*epoch]);
                put_leases(&mut out, granted);
                put_varint(&mut out, ended.len() as u64);
                out.extend(ended.iter().flat_map(|id| id.to_le_bytes()));
            }
            MirrorCommand::Compact(revision) => begin(3, &[*revision]),
            MirrorCommand::Users(users) => {
                begin(4, &[]);
                users.encode(&mut out);
            }
            MirrorCommand::Stop { revision, reason } => {
                begin(5, &[*revision]);
                put_bytes(&mut out, reason.as_bytes());
            }
            MirrorCommand::Begin(epoch) => begin(6, &[*epoch]),
            MirrorCommand::Cancel { epoch, reason } => {
                begin(7, &[*epoch]);
                put_bytes(&mut out, reason.as_bytes());
            }
            MirrorCommand::Promote(PromotionBasis::Fence { epoch, revision }) => {
                begin(8, &[*epoch, *revision]);
            }
            MirrorCommand::Promote(PromotionBasis::Loss { wall_ms }) => begin(9, &[*wall_ms]),
            MirrorCommand::Fence { id, is_active } => {
                begin(10, &[]);
                id.encode(&mut out);
                out.push(u8::from(*is_active) * IS_ACTIVE);
            }
        }
        out.into()
    }

    /// Decodes a command.
    pub fn decode(data: Bytes) -> Result<MirrorCommand, DecodeError> {
        let mut decoder = Decoder::new(data);
        let input = &mut decoder;
        if input.u8("the kind of a command")? != MIRROR_COMMAND {
            return Err(input.error("a command that is not a mirror's"));
        }
        flags(input, 0)?;
        let command = match input.u8("a command of a mirror")? {
            FOLLOW => MirrorCommand::Follow(followed(input)?),
            2 => MirrorCommand::Leases {
                epoch: input.varint("an epoch")?,
                granted: list(input, lease)?,
                ended: list(input, lease_id)?,
            },
            3 => MirrorCommand::Compact(input.varint("a revision")?),
            4 => MirrorCommand::Users(AuthStore::decode(input)?),
            5 => MirrorCommand::Stop {
                revision: input.varint("a revision")?,
                reason: text(input)?,
            },
            6 => MirrorCommand::Begin(input.varint("an epoch")?),
            7 => MirrorCommand::Cancel {
                epoch: input.varint("an epoch")?,
                reason: text(input)?,
            },
            8 => MirrorCommand::Promote(PromotionBasis::Fence {
                epoch: input.varint("an epoch")?,
                revision: input.varint("a revision")?,
            }),
            9 => MirrorCommand::Promote(PromotionBasis::Loss {
                wall_ms: input.varint("a time")?,
            }),
            10 => MirrorCommand::Fence {
                id: FenceId::decode(input)?,
                is_active: flags(input, IS_ACTIVE)? == IS_ACTIVE,
            },
            _ => return Err(input.error("an unknown command of a mirror")),
        };
        decoder.finish()?;
        Ok(command)
    }
}

fn followed(input: &mut Decoder) -> Result<FollowedRevisions, DecodeError> {
    let followed = FollowedRevisions {
        after: input.varint("a revision")?,
        through: input.varint("a revision")?,
        wall_ms: input.varint("a time")?,
        leases: list(input, lease)?,
        revisions: list(input, RevisionChanges::decode)?,
    };
    let revisions = followed.revisions.iter().map(|it| it.revision);
    let end = followed.through.saturating_add(1);
    let all = [followed.after].into_iter().chain(revisions).chain([end]);
    if !all.is_sorted_by(|one, next| one < next) {
        return Err(input.error("revisions out of order"));
    }
    Ok(followed)
}

fn put_leases(out: &mut Vec<u8>, leases: &[(i64, u64)]) {
    put_varint(out, leases.len() as u64);
    for (id, ttl_s) in leases {
        out.extend_from_slice(&id.to_le_bytes());
        put_varint(out, *ttl_s);
    }
}

fn lease(input: &mut Decoder) -> Result<(i64, u64), DecodeError> {
    Ok((lease_id(input)?, input.varint("the duration of a lease")?))
}

fn lease_id(input: &mut Decoder) -> Result<i64, DecodeError> {
    Ok(input.u64("a lease")? as i64)
}
