//! The choice of the view for each attempt of a read.

use super::reader::{Reader, View};
use crate::types::Revision;

/// The attempts of one read. Every further attempt follows a snapshot, a change of the shards or a compaction.
///
/// With shards, a read at the latest revision waits for the writes in flight, and a compaction can overtake it meanwhile. Any
/// revision since its first attempt is fresh enough, so it then continues at the resolved one, and waits for no newer write.
pub(crate) struct ReadAttempts<'a> {
    reader: &'a Reader,
    /// The oldest revision that the read may show. `None` if it must show the latest one.
    floor: Option<Revision>,
}

impl<'a> ReadAttempts<'a> {
    /// Begins a read at the latest revision.
    pub fn new(reader: &'a Reader) -> Self {
        Self::from_floor(reader, None)
    }

    /// Begins a read that may show any revision from `floor` on, if there is one.
    pub(super) fn from_floor(reader: &'a Reader, floor: Option<Revision>) -> Self {
        ReadAttempts { reader, floor }
    }

    /// Returns the view for the next attempt.
    pub async fn view(&self) -> View {
        let mut view = self.reader.steady().await;
        if let Some(floor) = self.floor {
            let least = floor.max(view.compacted);
            view.revision = view.revision.min(self.reader.resolved().max(least));
        }
        view
    }

    /// Ends an attempt that has read nothing older than a revision. Returns true if its result is right.
    pub fn end(&mut self, view: &View, oldest: Revision) -> bool {
        if self.reader.compacted() > oldest {
            self.floor.get_or_insert(view.revision);
        }
        self.reader.is_valid(view, oldest)
    }
}
