//! The open files of full segments that are not entirely durable yet.
//!
//! The writer syncs them with its next commit. A segment that is removed before that is closed first: an open file
//! keeps its space, and whoever closes it later waits for milliseconds while the kernel frees it.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::SegmentId;
use crate::env::File;

/// The files, shared by the writer of a log and the remover of its segments.
#[derive(Default)]
pub(super) struct UnsyncedFiles {
    files: Mutex<BTreeMap<SegmentId, Arc<dyn File>>>,
}

impl UnsyncedFiles {
    pub(super) fn add(&self, segment: SegmentId, file: Arc<dyn File>) {
        self.files.lock().insert(segment, file);
    }

    pub(super) fn oldest(&self) -> Option<(SegmentId, Arc<dyn File>)> {
        let files = self.files.lock();
        let (segment, file) = files.first_key_value()?;
        Some((*segment, Arc::clone(file)))
    }

    /// Closes the files of the segments before `first_kept`.
    pub(super) fn close_before(&self, first_kept: SegmentId) {
        self.files
            .lock()
            .retain(|segment, _| *segment >= first_kept);
    }
}
