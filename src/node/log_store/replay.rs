//! Restoring the logs from their records.

use std::collections::BTreeMap;

use super::{
    LogStoreError,
    change::{LogRecord, that_count},
    tail::{LogHead, Tail},
};
use crate::{
    raft::{Base, Entry, Restored},
    types::{Index, ShardId},
    wal::{LocatedRecord, Recovered, SegmentId},
};

/// The logs of all shards, as far as their records have been replayed.
pub(super) struct Replay {
    dir: String,
    shards: BTreeMap<ShardId, ReplayedLog>,
}

/// The log of one shard.
#[derive(Default)]
struct ReplayedLog {
    tail: Tail,
    /// The index before the first of `entries`. It is higher than the base until the compaction has been
    /// replayed whose segments were removed.
    start: Index,
    /// The entries after `start`.
    entries: Vec<Entry>,
    /// The segment and the offset of the shard's last record.
    place: Option<(SegmentId, u64)>,
}

impl Replay {
    /// Creates a replay of the logs in `dir`.
    pub(super) fn new(dir: &str) -> Self {
        Replay {
            dir: dir.to_owned(),
            shards: BTreeMap::new(),
        }
    }

    /// Returns the logs that the records of an intact log in `dir` yield.
    pub(super) fn all(
        dir: &str,
        recovered: Recovered,
    ) -> Result<impl Iterator<Item = (ShardId, Tail, Restored)>, LogStoreError> {
        let mut replay = Replay::new(dir);
        for placed in that_count(recovered.records) {
            replay.record(placed)?;
        }
        replay.finish()
    }

    /// Replays the next record.
    pub(super) fn record(&mut self, placed: LocatedRecord) -> Result<(), LogStoreError> {
        let (shard, segment) = (placed.record.shard, placed.segment);
        let change = LogRecord::decode(&placed.record).map_err(|error| error.what);
        let result = change.and_then(|change| self.change(shard, segment, change));
        let place = (segment, placed.offset);
        result.map_err(|what| self.corrupt(shard, place, what))?;
        let log = self.shards.entry(shard).or_default();
        log.place = Some(place);
        Ok(())
    }

    /// Returns the logs after all records have been replayed.
    pub(super) fn finish(
        self,
    ) -> Result<impl Iterator<Item = (ShardId, Tail, Restored)>, LogStoreError> {
        for (shard, log) in &self.shards {
            if log.start > log.tail.base.at.index {
                let place = log.place.unwrap_or((SegmentId(0), 0));
                let what = "the segments before this one are needed, and are missing";
                return Err(self.corrupt(*shard, place, what));
            }
        }
        let logs = self.shards.into_iter();
        Ok(logs.map(|(shard, log)| {
            let restored = Restored {
                hard_state: log.tail.hard_state,
                base: log.tail.base.clone(),
                entries: log.entries,
                applied: log.tail.base.at.index,
                damaged: log.tail.damaged,
            };
            (shard, log.tail, restored)
        }))
    }

    /// Returns the logs after the records before the corruption have been replayed. If the first entries of a
    /// log were removed, and the record of that is lost, only its base is returned.
    pub(super) fn intact(self) -> impl Iterator<Item = (ShardId, LogHead, Vec<Entry>)> {
        let logs = self.shards.into_iter();
        logs.map(|(shard, mut log)| {
            if log.start > log.tail.base.at.index {
                log.entries.clear();
            }
            (shard, log.tail.head(), log.entries)
        })
    }

    fn change(
        &mut self,
        shard: ShardId,
        segment: SegmentId,
        change: LogRecord,
    ) -> Result<(), &'static str> {
        if let LogRecord::Head(head) = &change
            && !self.shards.contains_key(&shard)
        {
            let base = head.base.at;
            let empty = base == head.last;
            let follows = base.index < head.last.index && base.term <= head.last.term;
            if !empty && !follows {
                return Err("a head whose last entry does not follow its base");
            }
            let log = ReplayedLog {
                tail: Tail::from_head(head.clone()),
                start: head.last.index,
                ..ReplayedLog::default()
            };
            self.shards.insert(shard, log);
        }
        let log = self.shards.entry(shard).or_default();
        match change {
            LogRecord::Head(head) if head == log.tail.head() => Ok(()),
            LogRecord::Head(_) => Err("the head of a shard does not continue its log"),
            LogRecord::HardState(hard_state) => {
                log.tail.hard_state = hard_state;
                Ok(())
            }
            LogRecord::Reset(base) => {
                log.reset(base);
                Ok(())
            }
            LogRecord::Entry(entry) => log.put(entry, segment),
            LogRecord::Compact(base) => log.compact(base),
            LogRecord::Healed => {
                log.tail.damaged = false;
                Ok(())
            }
            LogRecord::Lost => {
                log.tail.damaged = true;
                Ok(())
            }
            LogRecord::Apart => Ok(()),
            LogRecord::Begin => Err("a beginning that is none"),
        }
    }

    fn corrupt(
        &self,
        shard: ShardId,
        place: (SegmentId, u64),
        what: &'static str,
    ) -> LogStoreError {
        LogStoreError::Corrupt {
            shard,
            file: format!("{}/{}", self.dir, place.0),
            offset: place.1,
            what,
        }
    }
}

impl ReplayedLog {
    fn reset(&mut self, base: Base) {
        self.start = base.at.index;
        self.entries.clear();
        self.tail.reset(base);
    }

    /// Adds an entry and removes everything after it.
    fn put(&mut self, entry: Entry, segment: SegmentId) -> Result<(), &'static str> {
        self.tail.put(entry.at, segment)?;
        let before = entry.at.index - 1;
        self.entries
            .truncate(before.saturating_sub(self.start) as usize);
        self.start = self.start.min(before);
        let base = Some(self.tail.base.at).filter(|base| base.index == before);
        let previous = self.entries.last().map(|last| last.at).or(base);
        if previous.is_some_and(|previous| previous.term > entry.at.term) {
            return Err("an entry of an older term than the one before");
        }
        self.entries.push(entry);
        Ok(())
    }

    /// Removes the entries up to `base`.
    fn compact(&mut self, base: Base) -> Result<(), &'static str> {
        let at = base.at;
        self.tail.compact(base)?;
        if at.index > self.start {
            let dropped = (at.index - self.start) as usize;
            if self.entries.get(dropped - 1).map(|entry| entry.at) != Some(at) {
                return Err("a compaction to an entry of another term");
            }
            self.entries.drain(..dropped);
            self.start = at.index;
        }
        Ok(())
    }
}
