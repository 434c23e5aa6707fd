//! The latest events of a node, in memory and in a file.
//!
//! The file has one line of JSON for each event. New ones are appended. It is written anew, under another name, when it has twice the
//! lines that are kept, after an error, and once after each start. A line that is torn or damaged is left out.

use std::{collections::VecDeque, io::ErrorKind};

use parking_lot::Mutex;

use super::ClusterEvent;
use crate::{
    env::{Disk, DiskResult},
    node::EVENTS_FILES,
};

/// The number of events that a node keeps.
const EVENTS_MAX: usize = 2_000;

/// The length at which the text of an event is cut, in bytes.
const TEXT_BYTES_MAX: usize = 400;

/// The most bytes that are read of the file. No line is half as long as its share.
const FILE_BYTES_MAX: usize = 8 << 20;

/// The list of a node. The lock is held for copies alone.
#[derive(Default)]
pub(super) struct EventJournal(Mutex<JournalState>);

#[derive(Default)]
struct JournalState {
    events: VecDeque<ClusterEvent>,
    /// The number of events at the end that the file lacks.
    unsaved: usize,
    /// The number of lines in the file; `None` if it has to be written anew.
    lines: Option<usize>,
    /// True from an error until the next success, so that the log has one warning.
    is_failing: bool,
}

impl EventJournal {
    /// Reads the file, if there is one.
    pub async fn load(disk: &dyn Disk) -> EventJournal {
        let read = async {
            let file = disk.open(EVENTS_FILES[0]).await?;
            let length = file.length().await?.min(FILE_BYTES_MAX as u64);
            file.read_at(0, length as usize).await
        };
        let journal = EventJournal::default();
        match read.await {
            Ok(bytes) => {
                let lines = bytes.split(|byte| *byte == b'\n');
                journal.add(lines.filter_map(|line| serde_json::from_slice(line).ok()));
            }
            Err(error) if error.kind == ErrorKind::NotFound => {}
            Err(error) => tracing::warn!("the earlier events are lost: {error}"),
        }
        journal
    }

    /// Adds events, and forgets the oldest ones.
    pub fn add(&self, events: impl IntoIterator<Item = ClusterEvent>) {
        let mut state = self.0.lock();
        for mut event in events {
            let mut ends = event.text.char_indices().map(|(at, _)| at);
            let end = ends.find(|at| *at >= TEXT_BYTES_MAX);
            event.text.truncate(end.unwrap_or(usize::MAX));
            if state.events.len() == EVENTS_MAX {
                state.events.pop_front();
            }
            state.events.push_back(event);
            state.unsaved = (state.unsaved + 1).min(EVENTS_MAX);
        }
    }

    /// Returns the latest events, the oldest first.
    pub fn latest(&self, limit: usize) -> Vec<ClusterEvent> {
        self.0.lock().latest(limit).cloned().collect()
    }

    /// Brings the file up to date. After an error the next call tries again.
    pub async fn save(&self, disk: &dyn Disk) {
        let Some((text, kept_lines)) = self.0.lock().take_unsaved() else {
            return;
        };
        let written = match kept_lines {
            Some(_) => append(disk, &text).await,
            None => replace(disk, &text).await,
        };
        let mut state = self.0.lock();
        match &written {
            Ok(()) => state.lines = Some(kept_lines.unwrap_or(0) + text.lines().count()),
            Err(error) if !state.is_failing => tracing::warn!("the events are not saved: {error}"),
            Err(_) => {}
        }
        state.is_failing = written.is_err();
    }
}

impl JournalState {
    fn latest(&self, limit: usize) -> impl Iterator<Item = &ClusterEvent> {
        self.events.range(self.events.len().saturating_sub(limit)..)
    }

    /// Returns the lines to write, and the number of those in the file if it is kept; `None` if the file is up to date.
    fn take_unsaved(&mut self) -> Option<(String, Option<usize>)> {
        if self.unsaved == 0 && !self.is_failing {
            return None;
        }
        let unsaved = std::mem::take(&mut self.unsaved);
        let kept_lines = (self.lines.take()).filter(|lines| lines + unsaved <= 2 * EVENTS_MAX);
        let events = self.latest(kept_lines.map_or(EVENTS_MAX, |_| unsaved));
        let line = |event| serde_json::to_string(event).expect("an event is JSON") + "\n";
        Some((events.map(line).collect(), kept_lines))
    }
}

async fn append(disk: &dyn Disk, text: &str) -> DiskResult<()> {
    let file = disk.open(EVENTS_FILES[0]).await?;
    file.append(text.as_bytes()).await?;
    file.sync().await
}

async fn replace(disk: &dyn Disk, text: &str) -> DiskResult<()> {
    let [name, draft] = EVENTS_FILES;
    // An earlier attempt may have left one.
    let _ = disk.remove(draft).await;
    let file = disk.create(draft).await?;
    file.append(text.as_bytes()).await?;
    file.sync().await?;
    disk.rename(draft, name).await?;
    disk.sync_dir("").await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::MemDisk;

    fn events(times: std::ops::Range<u64>) -> Vec<ClusterEvent> {
        let event = |time_ms| ClusterEvent {
            time_ms,
            ..ClusterEvent::default()
        };
        times.map(event).collect()
    }

    #[tokio::test]
    async fn the_latest_events_outlast_a_power_failure_in_a_file_of_bounded_size() {
        let disk = MemDisk::new();
        let journal = EventJournal::load(&disk).await;
        for first in (0..10_000).step_by(500) {
            journal.add(events(first..first + 500));
            journal.save(&disk).await;
            assert!(journal.0.lock().lines <= Some(2 * EVENTS_MAX));
        }
        let journal = EventJournal::load(&disk.restart()).await;
        assert_eq!(journal.latest(usize::MAX), events(8_000..10_000));
    }

    #[tokio::test]
    async fn a_file_of_cluster_version_5_is_read_whole() {
        let text = include_str!("../../../tests/data/events.jsonl");
        let disk = MemDisk::new();
        replace(&disk, text).await.unwrap();
        let events = EventJournal::load(&disk).await.latest(usize::MAX);
        assert_eq!(events.len(), text.lines().count());
        assert_eq!(events[1].text, "node-1 is the leader, in term 1");
    }

    #[tokio::test]
    async fn a_torn_line_and_a_lost_file_cost_no_other_event() {
        let disk = MemDisk::new();
        let journal = EventJournal::default();
        journal.add(events(0..2));
        journal.save(&disk).await;
        append(&disk, "{\"time_ms\":").await.unwrap();
        let journal = EventJournal::load(&disk).await;
        journal.add(events(2..3));
        journal.save(&disk).await;
        assert_eq!(EventJournal::load(&disk).await.latest(9), events(0..3));

        disk.remove(EVENTS_FILES[0]).await.unwrap();
        journal.add(events(3..4));
        journal.save(&disk).await;
        journal.save(&disk).await;
        assert_eq!(EventJournal::load(&disk).await.latest(9), events(0..4));
    }
}
