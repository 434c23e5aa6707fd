//! Recorded client histories, with the types of release 0.1. New programs use `sisyphus_checker::history`.
//!
//! The checker's package records, reads and pairs the events. The types here differ from its own in the names and types
//! of public fields, so they are converted at each call.

mod operations;
mod reader;
mod recorder;

pub use sisyphus_checker::history::{Call, EventKind as What, OpId, Outcome, PairError, Seen};

pub use self::{
    operations::{
        FormerEnd as End, FormerEvent as Event, FormerHistory as History,
        FormerOperation as Operation,
    },
    reader::{FormerReadError as ReadError, read},
    recorder::FormerRecorder as Recorder,
};
