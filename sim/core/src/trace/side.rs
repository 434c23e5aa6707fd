//! The trace of a side run. It has the format of a cluster's, so that the same report shows it.

use std::sync::Arc;

use madsim::time::TimeHandle;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sisyphus::types::NodeId;

use super::{EventSource, Journal, Lines};

/// A shared journal. The caller of the run keeps a clone, so the events survive a panic.
#[derive(Clone, Debug, Default)]
pub struct SideTrace(Arc<Mutex<Journal>>);

impl SideTrace {
    /// Creates a trace that writes lines. The default one computes only the hash.
    pub fn with_lines() -> SideTrace {
        SideTrace(Arc::new(Mutex::new(Journal::new(Some(Lines::default())))))
    }

    /// Records an event of a node with its description.
    pub fn note(&self, node: NodeId, kind: &str, text: impl FnOnce() -> String) {
        self.record(node, kind, || json!({ "text": text() }));
    }

    /// Records an event of a node's disk.
    pub fn disk_event(&self, node: NodeId, kind: &str, path: &str) {
        self.record(node, kind, || json!({ "path": path }));
    }

    /// The hash of all events so far.
    pub fn hash(&self) -> u64 {
        self.0.lock().hash()
    }

    /// Removes and returns the lines; empty if none were written.
    pub fn take_lines(&self) -> Vec<String> {
        self.0.lock().take_lines()
    }

    fn record(&self, node: NodeId, kind: &str, detail: impl FnOnce() -> Value) {
        let now_us = TimeHandle::current().elapsed().as_micros() as u64;
        (self.0.lock()).note(now_us, EventSource::Node(node), kind, &[], detail);
    }
}
