//! Recorded client histories: the evidence from which a cluster is judged.
//!
//! A history is a list of events in the order in which they were observed in one place. Each operation has an
//! *invocation*, appended before the request is sent, and at most one *completion*, appended after the answer
//! arrived. So if one operation's completion precedes another's invocation, the first was over before the
//! second began. This order is all that the checker (`check/`) uses of time; the timestamps are for people.
//!
//! On disk an event is one complete line of JSON, so that a recorder that is killed leaves a history that can
//! still be judged:
//!
//! ```json
//! {"process":3,"op":17,"time_us":1200,"kind":"invoke","call":"put","key":"k","value":"v"}
//! {"process":3,"op":17,"time_us":1950,"kind":"ok","call":"put","revision":12}
//! {"process":1,"op":18,"time_us":2000,"kind":"invoke","call":"get","key":"k"}
//! {"process":1,"op":18,"time_us":2400,"kind":"ok","call":"get","value":"v","mod_revision":12}
//! {"process":1,"op":19,"time_us":2500,"kind":"invoke","call":"compare_and_set","key":"k","expected":"v","new":{"base64":"/w=="}}
//! {"process":1,"op":19,"time_us":7500,"kind":"unknown","reason":"deadline exceeded"}
//! ```
//!
//! Bytes that are UTF-8 are written as a JSON string, others as `{"base64":"…"}`. `null` stands for no value.
//! Numbers are accepted as well and mean their text. The reader names unknown fields, and ignores them. `time_us` may be missing.
//!
//! The first line may state whether the keys existed before: `{"kind":"begin","initial":"unknown"}`. Without it
//! every key is absent at the beginning.
//!
//! A completion has one of three kinds:
//!
//! * `ok`: the operation took effect between its two events, with this answer.
//! * `fail`: it certainly did not take effect and never will.
//! * `unknown`: it may take effect at any time after its invocation, even after later operations of other
//!   processes, or never. An invocation without a completion means the same.
//!
//! # Invariants
//!
//! * Operation ids are unique within a history.
//! * An `ok` answers the call that was invoked: the names of both are equal.
//! * The reader (`input/`) accepts everything that a [`Recorder`] writes, and returns equal events.
//!
//! # What is left out
//!
//! * Scans and transactions over several keys. The model is one register per key.

mod clock;
mod event;
mod line;
mod operation;
mod pairing;
mod recorder;
mod table;
mod text;

#[cfg(test)]
mod tests;

pub use event::{Call, Event, EventKind, ListStep, OpId, Outcome, Revision, Seen};
pub(crate) use operation::LinearizationPoint;
pub use operation::{Completion, Operation};
pub use pairing::PairError;
pub use recorder::Recorder;
pub use table::{FaultMark, History, InitialState};

pub(crate) use clock::{EventClock, EventHead};
pub(crate) use event::{COMPOSED, Escaped, Shown};
pub(crate) use line::Text;
#[cfg(test)]
pub(crate) use line::encode;
pub(crate) use pairing::HistoryBuilder;
pub(crate) use text::{TextBuffer, TextSpan};
