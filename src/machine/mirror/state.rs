//! The role of a cluster as a mirror, and as the source of one.
//!
//! ```text
//! mirror      flags u8 (1: source, 2: promotion) | [source] | [promotion] | fence u64*        fences ascending
//! source      cluster u64 | kind u8 (1 etcd, 2 SisyphusDB) | addresses bytes | tag u32 | epoch varint
//!             | phase u8 (1 following, 2 promoting, 3 stopped) | reason bytes | gap varint | followed time varint
//! promotion   followed revision varint | followed time varint | flags u8 (1: fenced)
//! ```

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    Reader,
    auth::text,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::{changes_data, flags, is_client_change_of_users, list},
    types::{NodeId, Revision},
};

/// The reason why a fenced cluster declines a command.
pub(crate) const FENCED: &str = "this cluster is fenced";

/// The first byte of a fence's id. No member has an id with the highest bit.
const FENCE_MARK: u64 = 0xfe;

/// The bits of a fence's id that have its epoch. The tag of its mirror lies above them.
const EPOCH_BITS: u32 = 24;

const HAS_SOURCE: u8 = 1;
const HAS_PROMOTION: u8 = 2;
const IS_FENCED: u8 = 1;

/// The role of a cluster towards others. The default is a cluster of its own that takes writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorState {
    /// The cluster that it follows; `None` unless it is a mirror.
    pub source: Option<Arc<MirrorSource>>,
    /// The end of its time as a mirror; `None` if there was none.
    pub promotion: Option<MirrorPromotion>,
    /// The fences that its own mirrors have raised.
    pub fences: BTreeSet<FenceId>,
}

/// The source of a mirror, and the mirror's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorSource {
    /// The id of that cluster.
    pub cluster: u64,
    /// Its software.
    pub kind: SourceKind,
    /// Its addresses at the import, separated by commas.
    pub addresses: String,
    /// A random number that tells the fences of this mirror from those of others.
    pub tag: u32,
    /// The number of changes of phase.
    pub epoch: u64,
    /// The present phase.
    pub phase: MirrorPhase,
    /// The reason why the mirror has stopped, or why its last promotion was cancelled.
    pub reason: String,
    /// The number of revisions since the last one that has changed a key.
    pub gap: u64,
    /// The time at which the last revision arrived, in milliseconds since 1970.
    pub followed_ms: u64,
}

/// The software of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceKind {
    /// etcd, whose revisions are consecutive.
    Etcd,
    /// This server, whose revisions may have gaps and whose keys may have deadlines.
    Sisyphus,
}

/// The phase of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorPhase {
    /// It copies revisions, and passes writes on.
    Following,
    /// It copies the last revisions, and holds writes. The source may be fenced.
    Promoting,
    /// It cannot continue the source's history, and keeps its data.
    Stopped,
}

/// The promotion of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPromotion {
    /// The last revision that it has from its source.
    pub followed: Revision,
    /// The time at which that revision arrived, in milliseconds since 1970.
    pub followed_ms: u64,
    /// True if the source was fenced, so that it has no later writes.
    pub is_fenced: bool,
}

/// The member id of the alarm `CORRUPT` by which one attempt of one mirror fences its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FenceId(u64);

impl FenceId {
    /// Returns the fence that an alarm stands for; `None` if the alarm concerns a member.
    pub fn of(member: NodeId) -> Option<FenceId> {
        (member.0 >> (u32::BITS + EPOCH_BITS) == FENCE_MARK).then_some(FenceId(member.0))
    }

    /// Returns the member id of its alarm.
    pub fn member(self) -> NodeId {
        NodeId(self.0)
    }

    /// Decodes a fence.
    pub(super) fn decode(input: &mut Decoder) -> Result<FenceId, DecodeError> {
        let fence = FenceId::of(NodeId(input.u64("a fence")?));
        fence.ok_or_else(|| input.error("a fence without its mark"))
    }

    /// Appends the fence to `out`.
    pub(super) fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_le_bytes());
    }
}

impl MirrorSource {
    /// Returns the source of a mirror that was imported at this time, in milliseconds since 1970.
    pub fn new(cluster: u64, kind: SourceKind, addresses: String, tag: u32, now_ms: u64) -> Self {
        MirrorSource {
            cluster,
            kind,
            addresses,
            tag,
            epoch: 0,
            phase: MirrorPhase::Following,
            reason: String::new(),
            gap: 0,
            followed_ms: now_ms,
        }
    }

    /// Returns the fence of the present epoch.
    pub fn fence(&self) -> FenceId {
        let mirror = FENCE_MARK << u32::BITS | u64::from(self.tag);
        FenceId(mirror << EPOCH_BITS | self.epoch & ((1 << EPOCH_BITS) - 1))
    }

    /// Returns true if this mirror has raised a fence, in any epoch.
    pub fn owns(&self, fence: FenceId) -> bool {
        fence.0 >> EPOCH_BITS == self.fence().0 >> EPOCH_BITS
    }

    /// Returns true if a fence belongs to an attempt that can no longer promote this mirror.
    pub fn has_voided(&self, fence: FenceId) -> bool {
        self.owns(fence) && fence < self.fence()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.cluster.to_le_bytes());
        out.push(match self.kind {
            SourceKind::Etcd => 1,
            SourceKind::Sisyphus => 2,
        });
        put_bytes(out, self.addresses.as_bytes());
        out.extend_from_slice(&self.tag.to_le_bytes());
        put_varint(out, self.epoch);
        out.push(match self.phase {
            MirrorPhase::Following => 1,
            MirrorPhase::Promoting => 2,
            MirrorPhase::Stopped => 3,
        });
        put_bytes(out, self.reason.as_bytes());
        put_varint(out, self.gap);
        put_varint(out, self.followed_ms);
    }

    fn decode(input: &mut Decoder) -> Result<MirrorSource, DecodeError> {
        Ok(MirrorSource {
            cluster: input.u64("the id of a source")?,
            kind: match input.u8("the kind of a source")? {
                1 => SourceKind::Etcd,
                2 => SourceKind::Sisyphus,
                _ => return Err(input.error("an unknown kind of source")),
            },
            addresses: text(input)?,
            tag: input.u32("the tag of a mirror")?,
            epoch: input.varint("an epoch")?,
            phase: match input.u8("the phase of a mirror")? {
                1 => MirrorPhase::Following,
                2 => MirrorPhase::Promoting,
                3 => MirrorPhase::Stopped,
                _ => return Err(input.error("an unknown phase of a mirror")),
            },
            reason: text(input)?,
            gap: input.varint("a number of revisions")?,
            followed_ms: input.varint("a time")?,
        })
    }
}

impl MirrorState {
    /// Returns the state of a cluster that begins as the mirror of a source, or on its own.
    pub(crate) fn of(source: Option<MirrorSource>) -> MirrorState {
        MirrorState {
            source: source.map(Arc::new),
            ..MirrorState::default()
        }
    }

    /// Returns true if the cluster has a fence.
    pub fn is_fenced(&self) -> bool {
        !self.fences.is_empty()
    }

    /// Returns true if the cluster changes no key by itself: it is a mirror, or is fenced.
    pub fn is_read_only(&self) -> bool {
        self.source.is_some() || self.is_fenced()
    }

    /// Returns the reason why an encoded command is not applied here; `None` if it is.
    pub fn bars(&self, command: &[u8]) -> Option<&'static str> {
        if self.source.is_some() {
            let is_barred = changes_data(command) || is_client_change_of_users(command);
            return is_barred.then_some("this cluster is a mirror");
        }
        (self.is_fenced() && changes_data(command)).then_some(FENCED)
    }

    /// Appends the state to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let has_source = u8::from(self.source.is_some()) * HAS_SOURCE;
        out.push(has_source | (u8::from(self.promotion.is_some()) * HAS_PROMOTION));
        if let Some(source) = &self.source {
            source.encode(out);
        }
        if let Some(promotion) = self.promotion {
            put_varint(out, promotion.followed);
            put_varint(out, promotion.followed_ms);
            out.push(u8::from(promotion.is_fenced) * IS_FENCED);
        }
        put_varint(out, self.fences.len() as u64);
        self.fences.iter().for_each(|fence| fence.encode(out));
    }

    /// Decodes a state.
    pub(crate) fn decode(input: &mut Decoder) -> Result<MirrorState, DecodeError> {
        let parts = flags(input, HAS_SOURCE | HAS_PROMOTION)?;
        let mut state = MirrorState::default();
        if parts & HAS_SOURCE != 0 {
            state.source = Some(Arc::new(MirrorSource::decode(input)?));
        }
        if parts & HAS_PROMOTION != 0 {
            state.promotion = Some(MirrorPromotion {
                followed: input.varint("a revision")?,
                followed_ms: input.varint("a time")?,
                is_fenced: flags(input, IS_FENCED)? == IS_FENCED,
            });
        }
        let fences = list(input, FenceId::decode)?;
        if !fences.is_sorted_by(|one, next| one < next) {
            return Err(input.error("fences out of order"));
        }
        state.fences.extend(fences);
        Ok(state)
    }
}

#[doc(hidden)]
impl Reader {
    /// Returns the role of the cluster towards others.
    pub fn mirror(&self) -> MirrorState {
        self.view.borrow().mirror.clone()
    }

    /// Waits until that role and the revision meet a condition, and returns both. `None` if the machine is gone before.
    pub async fn await_mirror(
        &self,
        is_met: impl Fn(&MirrorState, Revision) -> bool,
    ) -> Option<(MirrorState, Revision)> {
        let mut view = self.view.clone();
        let view = view.wait_for(|it| is_met(&it.mirror, it.revision)).await;
        view.ok().map(|it| (it.mirror.clone(), it.revision))
    }
}
