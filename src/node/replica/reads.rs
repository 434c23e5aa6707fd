//! Linearizable reads in progress (thesis §6.4). Reads that arrive together form a group, for which Raft is
//! asked once. Raft returns an index. As soon as that index is applied here, the reads of the group can use this
//! node's state machine.

use std::collections::BTreeMap;

use crate::{
    env::{rare, task::oneshot},
    types::Index,
};

/// Maximum number of reads in progress. Further reads are rejected.
const READS_MAX: usize = 16_384;

/// Notified when the state machine is fresh enough for the read. Dropped if that will not be known.
pub(crate) type ReadWaiter = oneshot::Sender<()>;

/// The reads of one replica.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    next_id: u64,
    ticks: u64,
    /// The reads since the last group was formed.
    arrived: Vec<ReadWaiter>,
    /// The groups without an index, with the tick of their last request.
    asked: BTreeMap<u64, (u64, Vec<ReadWaiter>)>,
    /// The groups that wait until their index is applied.
    confirmed: BTreeMap<Index, Vec<ReadWaiter>>,
    count: usize,
}

impl Reads {
    /// Adds a read. Beyond the limit its waiter is dropped, which tells the caller to retry.
    pub(crate) fn arrive(&mut self, reader: ReadWaiter) {
        if self.count < rare::bound("waiting reads", READS_MAX, 2)
            && !rare::buggify("turn a read away")
        {
            self.count += 1;
            self.arrived.push(reader);
        }
    }

    /// Forms a group of the new reads and returns its id. `None` if there are none.
    pub(crate) fn group(&mut self) -> Option<u64> {
        if self.arrived.is_empty() {
            return None;
        }
        self.next_id += 1;
        self.asked.insert(
            self.next_id,
            (self.ticks, std::mem::take(&mut self.arrived)),
        );
        Some(self.next_id)
    }

    /// Sets the index of a group. Repeated calls have no effect.
    pub(crate) fn confirmed(&mut self, id: u64, index: Index, applied: Index) {
        if let Some((_, readers)) = self.asked.remove(&id) {
            self.confirmed.entry(index).or_default().extend(readers);
            self.applied(applied);
        }
    }

    /// Notifies the reads that waited for an index up to `index`.
    pub(crate) fn applied(&mut self, index: Index) {
        while let Some(entry) = self.confirmed.first_entry() {
            if *entry.key() > index {
                return;
            }
            for reader in entry.remove() {
                self.count -= 1;
                // A read that timed out has dropped its receiver.
                let _ = reader.send(());
            }
        }
    }

    /// Returns true if the group has no index yet.
    pub(crate) fn waits(&self, id: u64) -> bool {
        self.asked.contains_key(&id)
    }

    /// Returns all groups without an index. They must ask again after a change of leader.
    pub(crate) fn waiting(&mut self) -> Vec<u64> {
        let now = self.ticks;
        self.asked.values_mut().for_each(|(asked, _)| *asked = now);
        self.asked.keys().copied().collect()
    }

    /// Counts a tick. Returns the groups without an index after `patience` ticks, whose request or reply was
    /// probably lost. Removes reads whose callers have stopped waiting.
    pub(crate) fn tick(&mut self, patience: u32) -> Vec<u64> {
        self.ticks += 1;
        for (_, readers) in self.asked.values_mut() {
            let before = readers.len();
            readers.retain(|reader| !reader.is_closed());
            self.count -= before - readers.len();
        }
        self.asked.retain(|_, (_, readers)| !readers.is_empty());
        let now = self.ticks;
        let late = |asked: u64| now - asked >= u64::from(patience);
        let again = self.asked.iter_mut().filter(|(_, (asked, _))| late(*asked));
        again
            .map(|(id, (asked, _))| (*asked = now, *id).1)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(reads: &mut Reads) -> oneshot::Receiver<()> {
        let (reader, answer) = oneshot::channel();
        reads.arrive(reader);
        answer
    }

    #[test]
    fn a_group_goes_on_when_its_index_is_applied_and_not_before() {
        let mut reads = Reads::default();
        let mut first = read(&mut reads);
        let id = reads.group().unwrap();
        let mut later = read(&mut reads);
        reads.confirmed(id, 7, 6);
        assert!(first.try_recv().is_err());
        reads.applied(7);
        assert!(first.try_recv().is_ok());
        assert!(
            later.try_recv().is_err(),
            "it arrived after the question and needs its own"
        );
    }

    #[test]
    fn a_lost_question_is_asked_again_and_an_abandoned_one_is_forgotten() {
        let mut reads = Reads::default();
        let answer = read(&mut reads);
        let id = reads.group().unwrap();
        assert!(reads.tick(2).is_empty());
        assert_eq!(reads.tick(2), [id]);
        drop(answer);
        assert!(reads.tick(1).is_empty());
        assert!(!reads.waits(id));
        assert_eq!(reads.count, 0);
    }
}
