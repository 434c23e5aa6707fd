//! The model of one key: a register to which operations are applied one after another.

use crate::history::Revision;

/// A value as a number, so that comparisons do not depend on the length of the values.
pub(super) type ValueId = u32;

/// The state of the register.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RegisterState {
    /// The value, or `None` if the key does not exist.
    pub value: Option<ValueId>,
    /// The revision of the last change; 0 before the first one. If `newer`, it is the last known one, and the
    /// last change has a greater revision that no operation has returned yet.
    pub revision: Revision,
    /// Changes of unknown revision came after `revision`.
    pub newer: bool,
}

/// An operation with its answer, as the model sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum ModelStep {
    Put {
        value: ValueId,
        revision: Option<Revision>,
    },
    Get {
        seen: Option<(ValueId, Option<Revision>)>,
    },
    Delete {
        deleted: bool,
        revision: Option<Revision>,
    },
    CompareAndSet {
        expected: Option<ValueId>,
        new: ValueId,
        succeeded: bool,
        revision: Option<Revision>,
    },
    /// A delete whose answer does not say whether the key existed.
    Clear,
    /// A put with an unknown outcome.
    MaybePut { value: ValueId },
    /// A delete with an unknown outcome.
    MaybeDelete,
    /// A compare-and-set with an unknown outcome.
    MaybeCompareAndSet {
        expected: Option<ValueId>,
        new: ValueId,
    },
}

impl RegisterState {
    /// Returns the state with a value whose revision is unknown, or without one.
    pub fn existing(value: Option<ValueId>) -> RegisterState {
        RegisterState {
            value,
            revision: 0,
            newer: value.is_some(),
        }
    }

    /// Returns the state after `step`, or `None` if the step's answer is impossible here. An operation with
    /// an unknown outcome that would change nothing counts as impossible, since it is of no use.
    pub fn after(self, step: ModelStep) -> Option<RegisterState> {
        match step {
            ModelStep::Put { value, revision } => self.change(Some(value), revision),
            ModelStep::Get { seen } => self.read(seen),
            ModelStep::Delete { deleted, revision } if deleted == self.value.is_some() => {
                if deleted {
                    self.change(None, revision)
                } else {
                    Some(self)
                }
            }
            ModelStep::CompareAndSet {
                expected,
                new,
                succeeded,
                revision,
            } if succeeded == (self.value == expected) => {
                if succeeded {
                    self.change(Some(new), revision)
                } else {
                    Some(self)
                }
            }
            ModelStep::Delete { .. } | ModelStep::CompareAndSet { .. } => None,
            ModelStep::Clear => self.change(None, None),
            ModelStep::MaybePut { value } => self.maybe(Some(value)),
            ModelStep::MaybeDelete => self.value.and_then(|_| self.maybe(None)),
            ModelStep::MaybeCompareAndSet { expected, new } => (self.value == expected)
                .then_some(new)
                .and_then(|new| self.maybe(Some(new))),
        }
    }

    fn change(self, value: Option<ValueId>, revision: Option<Revision>) -> Option<RegisterState> {
        match revision {
            Some(revision) if revision <= self.revision => None,
            Some(revision) => Some(RegisterState {
                value,
                revision,
                newer: false,
            }),
            None => Some(RegisterState {
                value,
                newer: true,
                ..self
            }),
        }
    }

    fn maybe(self, value: Option<ValueId>) -> Option<RegisterState> {
        let after = self.change(value, None)?;
        (after != self).then_some(after)
    }

    fn read(self, seen: Option<(ValueId, Option<Revision>)>) -> Option<RegisterState> {
        if self.value != seen.map(|(value, _)| value) {
            return None;
        }
        let Some((_, Some(revision))) = seen else {
            return Some(self);
        };
        // The first read after a change of unknown revision determines that revision.
        let fits = if self.newer {
            revision > self.revision
        } else {
            revision == self.revision
        };
        fits.then_some(RegisterState {
            revision,
            newer: false,
            ..self
        })
    }
}

impl ModelStep {
    /// Returns whether the step changes no state, apart from determining the last revision.
    pub fn is_read(self) -> bool {
        matches!(
            self,
            ModelStep::Get { .. }
                | ModelStep::Delete { deleted: false, .. }
                | ModelStep::CompareAndSet {
                    succeeded: false,
                    ..
                }
        )
    }

    /// Returns the step without its answer, or `None` if it is no write.
    pub fn without_answer(self) -> Option<ModelStep> {
        match self {
            ModelStep::Put { value, .. } => Some(ModelStep::MaybePut { value }),
            ModelStep::Delete { deleted: true, .. } | ModelStep::Clear => {
                Some(ModelStep::MaybeDelete)
            }
            ModelStep::CompareAndSet {
                expected,
                new,
                succeeded: true,
                ..
            } => Some(ModelStep::MaybeCompareAndSet { expected, new }),
            ModelStep::MaybePut { .. }
            | ModelStep::MaybeDelete
            | ModelStep::MaybeCompareAndSet { .. } => Some(self),
            _ => None,
        }
    }

    /// Returns the register's value after a write, or `None` if the step is no write.
    pub fn leaves(self) -> Option<Option<ValueId>> {
        match self {
            ModelStep::Put { value, .. }
            | ModelStep::MaybePut { value }
            | ModelStep::CompareAndSet {
                new: value,
                succeeded: true,
                ..
            }
            | ModelStep::MaybeCompareAndSet { new: value, .. } => Some(Some(value)),
            ModelStep::Delete { deleted: true, .. } | ModelStep::Clear | ModelStep::MaybeDelete => {
                Some(None)
            }
            _ => None,
        }
    }

    /// Returns whether the step is possible and has the same effect after any put.
    pub fn overwrites(self) -> bool {
        matches!(
            self,
            ModelStep::Put { .. }
                | ModelStep::MaybePut { .. }
                | ModelStep::Delete { deleted: true, .. }
                | ModelStep::Clear
                | ModelStep::MaybeDelete
        )
    }

    /// Returns the revision of the key's last change after this step, if the answer contains it.
    pub fn mod_revision(self) -> Option<Revision> {
        match self {
            ModelStep::Put { revision, .. }
            | ModelStep::Delete {
                deleted: true,
                revision,
            }
            | ModelStep::CompareAndSet {
                succeeded: true,
                revision,
                ..
            } => revision,
            ModelStep::Get { seen } => seen.and_then(|(_, revision)| revision),
            _ => None,
        }
    }

    /// Returns the register's value before the step, if the answer determines it.
    pub fn needs(self) -> Option<Option<ValueId>> {
        match self {
            ModelStep::Get { seen } => Some(seen.map(|(value, _)| value)),
            ModelStep::Delete { deleted: false, .. } => Some(None),
            ModelStep::CompareAndSet {
                expected,
                succeeded: true,
                ..
            } => Some(expected),
            _ => None,
        }
    }
}
