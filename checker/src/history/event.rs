//! The events of a history.

use std::fmt;

use bytes::Bytes;

/// The number of an operation, unique within its history.
pub type OpId = u64;

/// The store's counter of writes. Every write gets a greater one than the write before.
pub type Revision = u64;

/// One line of a history. `T` is the type of keys and values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event<T = Bytes> {
    /// The client that observed it. The checker does not use it.
    pub process: u64,
    /// The operation that it belongs to.
    pub op: OpId,
    /// The time in microseconds of the recorder's clock, for people. Only the order of the lines counts.
    pub time_us: u64,
    /// The observation.
    pub kind: EventKind<T>,
}

/// The kinds of events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind<T = Bytes> {
    /// The request is about to be sent.
    Invoke(Call<T>),
    /// The operation took effect, with this answer.
    Ok(Outcome<T>),
    /// The operation certainly has no effect, for this reason.
    Fail(String),
    /// The operation may have an effect, now or later, or none, for this reason.
    Unknown(String),
}

/// A request to the register that each key is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call<T = Bytes> {
    /// Stores a value.
    Put {
        /// The key.
        key: T,
        /// The value; an empty one is a value.
        value: T,
    },
    /// Reads the value.
    Get {
        /// The key.
        key: T,
    },
    /// Removes the value.
    Delete {
        /// The key.
        key: T,
    },
    /// Stores a value if the present one is the expected one.
    CompareAndSet {
        /// The key.
        key: T,
        /// The expected value, or `None` if the key must not exist.
        expected: Option<T>,
        /// The value to store.
        new: T,
    },
}

/// The answer to a call. Revisions are the store's counter of writes, if the recorder knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<T = Bytes> {
    /// The value is stored.
    Put {
        /// The revision of this write.
        revision: Option<Revision>,
    },
    /// The key was read.
    Get {
        /// The value, or `None` if the key did not exist.
        seen: Option<Seen<T>>,
        /// The store's revision at the moment of the read.
        revision: Option<Revision>,
    },
    /// The key does not exist any more.
    Delete {
        /// The key existed before.
        deleted: bool,
        /// The revision of the removal, or the store's revision if the key did not exist.
        revision: Option<Revision>,
    },
    /// The comparison was made.
    CompareAndSet {
        /// The comparison held, and the new value is stored.
        succeeded: bool,
        /// The revision of the write, or the store's revision if the comparison failed.
        revision: Option<Revision>,
    },
}

/// A step of a transaction on lists, each of which has a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListStep {
    /// Appends this element.
    Append(u64, u64),
    /// Reads the list. The answer has its elements as the store returned them.
    Read(u64, Option<Vec<String>>),
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen<T = Bytes> {
    /// The value.
    pub value: T,
    /// The revision of the write that stored it.
    pub mod_revision: Option<Revision>,
}

impl<T> EventKind<T> {
    /// Converts the key and the values.
    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> EventKind<U> {
        match self {
            EventKind::Invoke(call) => EventKind::Invoke(call.map(convert)),
            EventKind::Ok(outcome) => EventKind::Ok(outcome.map(convert)),
            EventKind::Fail(reason) => EventKind::Fail(reason),
            EventKind::Unknown(reason) => EventKind::Unknown(reason),
        }
    }
}

impl<T> Call<T> {
    /// Returns the key of the request.
    pub fn key(&self) -> &T {
        match self {
            Call::Put { key, .. }
            | Call::Get { key }
            | Call::Delete { key }
            | Call::CompareAndSet { key, .. } => key,
        }
    }

    /// Returns the call's name in a history.
    pub fn name(&self) -> &'static str {
        match self {
            Call::Put { .. } => "put",
            Call::Get { .. } => "get",
            Call::Delete { .. } => "delete",
            Call::CompareAndSet { .. } => "compare_and_set",
        }
    }

    /// Converts the key and the values.
    pub(crate) fn map<U>(self, mut convert: impl FnMut(T) -> U) -> Call<U> {
        match self {
            Call::Put { key, value } => Call::Put {
                key: convert(key),
                value: convert(value),
            },
            Call::Get { key } => Call::Get { key: convert(key) },
            Call::Delete { key } => Call::Delete { key: convert(key) },
            Call::CompareAndSet { key, expected, new } => Call::CompareAndSet {
                key: convert(key),
                expected: expected.map(&mut convert),
                new: convert(new),
            },
        }
    }
}

impl<T> Outcome<T> {
    /// Returns the name of the call that is answered.
    pub fn name(&self) -> &'static str {
        match self {
            Outcome::Put { .. } => "put",
            Outcome::Get { .. } => "get",
            Outcome::Delete { .. } => "delete",
            Outcome::CompareAndSet { .. } => "compare_and_set",
        }
    }

    /// Returns the revision in the answer.
    pub fn revision(&self) -> Option<Revision> {
        match self {
            Outcome::Put { revision }
            | Outcome::Get { revision, .. }
            | Outcome::Delete { revision, .. }
            | Outcome::CompareAndSet { revision, .. } => *revision,
        }
    }

    /// Converts the value.
    pub(crate) fn map<U>(self, mut convert: impl FnMut(T) -> U) -> Outcome<U> {
        match self {
            Outcome::Put { revision } => Outcome::Put { revision },
            Outcome::Get { seen, revision } => Outcome::Get {
                seen: seen.map(|seen| Seen {
                    value: convert(seen.value),
                    mod_revision: seen.mod_revision,
                }),
                revision,
            },
            Outcome::Delete { deleted, revision } => Outcome::Delete { deleted, revision },
            Outcome::CompareAndSet {
                succeeded,
                revision,
            } => Outcome::CompareAndSet {
                succeeded,
                revision,
            },
        }
    }
}

/// The first bytes of a value that is a list or a map. They are not UTF-8, so no string equals such a value.
pub(crate) const COMPOSED: &[u8] = b"\xffcomposed\xff";

/// Formats bytes for people: printable text as it is, the rest escaped.
pub(crate) struct Escaped<'a>(pub &'a [u8]);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(composed) = self.0.strip_prefix(COMPOSED) {
            return write!(f, "{}", String::from_utf8_lossy(composed));
        }
        for chunk in self.0.utf8_chunks() {
            for character in chunk.valid().chars() {
                match u8::try_from(character) {
                    Ok(byte) if byte.is_ascii() => write!(f, "{}", byte.escape_ascii())?,
                    _ => write!(f, "{}", character.escape_debug())?,
                }
            }
            write!(f, "{}", chunk.invalid().escape_ascii())?;
        }
        Ok(())
    }
}

/// Does the same, and puts a string in quotes.
pub(crate) struct Shown<'a>(pub &'a [u8]);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quote = if self.0.starts_with(COMPOSED) {
            ""
        } else {
            "\""
        };
        write!(f, "{quote}{}{quote}", Escaped(self.0))
    }
}

/// Formats a key after a space. The key of a system with a single register is empty and not shown.
struct ShownKey<'a>(&'a [u8]);

impl fmt::Display for ShownKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => Ok(()),
            key => write!(f, " {}", Shown(key)),
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::Put { key, value } => write!(f, "put{} {}", ShownKey(key), Shown(value)),
            Call::Get { key } => write!(f, "get{}", ShownKey(key)),
            Call::Delete { key } => write!(f, "delete{}", ShownKey(key)),
            Call::CompareAndSet { key, expected, new } => {
                write!(f, "compare-and-set{} ", ShownKey(key))?;
                match expected {
                    Some(expected) => write!(f, "{}", Shown(expected))?,
                    None => write!(f, "(absent)")?,
                }
                write!(f, " to {}", Shown(new))
            }
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Put { .. } => write!(f, "done")?,
            Outcome::Get {
                seen: Some(seen), ..
            } => {
                write!(f, "{}", Shown(&seen.value))?;
                if let Some(revision) = seen.mod_revision {
                    write!(f, " written at revision {revision}")?;
                }
                return Ok(());
            }
            Outcome::Get { seen: None, .. } => write!(f, "no such key")?,
            Outcome::Delete { deleted: true, .. } => write!(f, "deleted")?,
            Outcome::Delete { deleted: false, .. } => write!(f, "nothing to delete")?,
            Outcome::CompareAndSet {
                succeeded: true, ..
            } => write!(f, "set")?,
            Outcome::CompareAndSet {
                succeeded: false, ..
            } => write!(f, "not as expected")?,
        }
        match self.revision() {
            Some(revision) => write!(f, " at revision {revision}"),
            None => Ok(()),
        }
    }
}
