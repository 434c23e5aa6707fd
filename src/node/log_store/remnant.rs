//! The intact records of a corrupt log, on both sides of the damage.
//!
//! A replay checks that each record continues the log. Here any record may be missing, so the entries are only collected by
//! their indexes. The result tells who votes, and lets an operator continue without the entries that are lost.

use std::{collections::BTreeMap, ops::RangeInclusive, slice};

use super::{LogStoreError, change::LogRecord};
use crate::{
    cluster::{Member, Members},
    env::Disk,
    machine::{Command, Request, version_of_command},
    node::{membership::last_members, shard::SYSTEM},
    raft::{Base, Entry, Membership, Payload, Restored},
    types::{Index, LogPosition, NodeId, ShardId},
    wal::intact_records,
};

/// The intact records of all shards.
#[derive(Default)]
pub(crate) struct Remnants {
    shards: BTreeMap<ShardId, Remnant>,
}

/// The intact records of one shard.
#[derive(Default)]
struct Remnant {
    /// The base in the last record that has one.
    base: Base,
    /// The entries by index, with gaps.
    entries: BTreeMap<Index, Entry>,
    /// The last index that a record names.
    last: Index,
    /// True if the log was marked as incomplete before this damage.
    is_marked: bool,
}

/// The entries that continue a shortened log to its former end.
#[derive(Debug, Default)]
pub(crate) struct Continuation {
    /// Consecutive entries. One that changes no key stands for each that is lost.
    pub entries: Vec<Entry>,
    /// The indexes of the lost entries, ascending.
    pub lost: Vec<RangeInclusive<Index>>,
}

impl Remnants {
    /// Adds the records in `dir`, which were written after those that were read before.
    pub(crate) async fn read(&mut self, disk: &dyn Disk, dir: &str) -> Result<(), LogStoreError> {
        for placed in intact_records(disk, dir).await? {
            let record = LogRecord::decode(&placed.record)
                .map_err(|error| LogStoreError::corrupt(dir, &placed, error.what))?;
            let shard = placed.record.shard;
            self.shards.entry(shard).or_default().add(record);
        }
        Ok(())
    }

    /// Returns a shard in which no other node than `node` votes. A log that is marked as incomplete does not count: it may be
    /// that of a removed replica, or end before the change that added other voters.
    pub(super) fn shard_with_only_voter(&self, node: NodeId) -> Option<ShardId> {
        let is_alone = |log: &Remnant| !log.is_marked && log.membership().electors().eq([node]);
        let found = self.shards.iter().find(|(_, log)| is_alone(log));
        found.map(|(shard, _)| *shard)
    }

    /// Returns true if there are records of other shards than the system group.
    pub(super) fn has_data_shards(&self) -> bool {
        self.shards.keys().any(|shard| *shard != SYSTEM)
    }

    /// Returns the entries of a shard after the end of `log`. Also restores the membership at its base, whose record may be lost.
    pub(crate) fn continuation(mut self, shard: ShardId, log: &mut Restored) -> Continuation {
        let mut remnant = self.shards.remove(&shard).unwrap_or_default();
        if log.base.membership.is_empty() && log.base.at == remnant.base.at {
            log.base = remnant.base.clone();
        }
        let end = log.entries.last().map_or(log.base.at, |entry| entry.at);
        let mut continuation = Continuation::default();
        let mut term = end.term.max(1);
        for index in end.index + 1..=remnant.last {
            match remnant.entries.remove(&index) {
                // An entry of an older term had been replaced by one that is lost.
                Some(entry) if entry.at.term >= term => {
                    term = entry.at.term;
                    continuation.entries.push(entry);
                }
                _ => continuation.skip(LogPosition { term, index }),
            }
        }
        continuation.restore_versions();
        continuation
    }
}

impl Remnant {
    fn add(&mut self, record: LogRecord) {
        match record {
            LogRecord::Head(head) => {
                self.base = head.base;
                self.last = self.last.max(head.last.index);
                self.is_marked = head.damaged;
            }
            LogRecord::Reset(base) | LogRecord::Compact(base) => self.base = base,
            LogRecord::Entry(entry) => self.put(entry),
            LogRecord::Healed => self.is_marked = false,
            LogRecord::Lost => self.is_marked = true,
            LogRecord::HardState(_) | LogRecord::Begin | LogRecord::Apart => {}
        }
    }

    /// Adds an entry. Later ones are removed only if it replaces one of another term, because a salvage repeats entries.
    fn put(&mut self, entry: Entry) {
        let index = entry.at.index;
        let earlier = self.entries.get(&index);
        if earlier.is_some_and(|earlier| earlier.at != entry.at) {
            self.entries.split_off(&index);
            self.last = index;
        }
        self.last = self.last.max(index);
        self.entries.insert(index, entry);
    }

    /// Returns the newest membership.
    fn membership(&self) -> &Membership {
        let entries = self.entries.range(self.base.at.index + 1..);
        let mut changes = entries.filter_map(|(_, entry)| entry.payload.membership());
        changes.next_back().unwrap_or(&self.base.membership)
    }
}

impl Continuation {
    /// Raises the cluster version at the end of each gap to the one that the next entries need. A lost entry may have raised it,
    /// and all later writes would be refused without that. If the version is that high already, nothing happens.
    fn restore_versions(&mut self) {
        let mut needed = 1;
        let mut gaps = self.lost.iter().rev().peekable();
        for entry in self.entries.iter_mut().rev() {
            if gaps.next_if(|gap| *gap.end() == entry.at.index).is_some() {
                if needed > 1 {
                    let raise = Command::anonymous(Request::ClusterVersion(needed));
                    entry.payload = Payload::of_command(0, raise.encode());
                }
                needed = 1;
            } else if raised_version(entry).is_some() {
                needed = 1;
            } else if entry.payload.membership().is_none() {
                needed = needed.max(version_of_command(entry.payload.data()).unwrap_or(1));
            }
        }
    }

    /// Lets the members announce each version to which an entry raises the cluster, in the place of a lost entry before it. Their own
    /// announcement may be lost, and the version would not rise without it. `members` is the list before the first entry.
    pub(crate) fn restore_announcements(&mut self, mut members: Members) {
        // The last lost entry after the last list.
        let mut free = None;
        for place in 0..self.entries.len() {
            let entry = &self.entries[place];
            let is_lost = || self.lost.iter().any(|gap| gap.contains(&entry.at.index));
            if let Some((_, list)) = last_members(slice::from_ref(entry)) {
                members = list;
                free = None;
            } else if entry.payload == Payload::Noop && is_lost() {
                free = Some(place);
            } else if let Some(version) = raised_version(entry)
                && members.supported_version() < version
                && let Some(free) = free.take()
            {
                for member in Vec::from_iter(members.iter().cloned()) {
                    let announced = Member {
                        supported_version: member.supported_version.max(version),
                        ..member
                    };
                    members.put(announced).expect("its name and URL stay");
                }
                let list = Command::anonymous(Request::Members(members.clone()));
                self.entries[free].payload = Payload::of_command(0, list.encode());
            }
        }
    }

    /// Adds a no-op in the place of a lost entry.
    fn skip(&mut self, at: LogPosition) {
        let payload = Payload::Noop;
        self.entries.push(Entry { at, payload });
        match self.lost.last_mut() {
            Some(range) if range.end() + 1 == at.index => *range = *range.start()..=at.index,
            _ => self.lost.push(at.index..=at.index),
        }
    }
}

/// Returns the version to which an entry raises the cluster; `None` for any other entry.
fn raised_version(entry: &Entry) -> Option<u32> {
    let Payload::Command { data, .. } = &entry.payload else {
        return None;
    };
    match Command::decode(data.clone()).ok()?.request {
        Request::ClusterVersion(version) => Some(version),
        _ => None,
    }
}
