//! The last answers to other nodes. An answer can be lost with its connection. The other node then repeats its request,
//! and receives the same answer again, or learns that it is not kept any more.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{env::rare, types::NodeId};

/// The number of answers that are kept.
const ANSWERS_MAX: usize = 4_096;

/// Their size in bytes.
const ANSWERS_BYTES_MAX: usize = 4 << 20;

/// The number of replicas of which it is known that answers to them were dropped.
const ORIGINS_MAX: usize = 4_096;

/// A request of another node: the node, the incarnation of its process, and the number of the request.
pub(super) type RequestKey = (NodeId, u64, u64);

/// The last answers of a node's replicas as encoded frames. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentAnswers(Arc<Mutex<Answers>>);

#[derive(Debug, Default)]
struct Answers {
    frames: VecDeque<(RequestKey, Bytes)>,
    bytes: usize,
    /// The highest number with a dropped answer, for each process of each node.
    dropped: BTreeMap<(NodeId, u64), u64>,
}

impl SentAnswers {
    /// Keeps an answer, and drops the oldest ones beyond the limits.
    pub(super) fn add(&self, request: RequestKey, frame: Bytes) {
        let mut answers = self.0.lock();
        answers.bytes += frame.len();
        answers.frames.push_back((request, frame));
        while answers.frames.len() > rare::bound("kept answers", ANSWERS_MAX, 1)
            || answers.bytes > rare::bound("the size of kept answers", ANSWERS_BYTES_MAX, 64)
        {
            let Some(((node, origin, number), oldest)) = answers.frames.pop_front() else {
                return;
            };
            answers.bytes -= oldest.len();
            let highest = answers.dropped.entry((node, origin)).or_default();
            *highest = number.max(*highest);
            if answers.dropped.len() > rare::bound("the origins of dropped answers", ORIGINS_MAX, 1)
            {
                answers.dropped.clear();
            }
        }
    }

    /// Returns true if the answer to a request, or to a later one of its process, was dropped.
    pub(super) fn may_have_dropped(&self, (node, origin, number): RequestKey) -> bool {
        let highest = self.0.lock().dropped.get(&(node, origin)).copied();
        highest >= Some(number)
    }

    /// Returns the answer to a request, if it was sent not long ago.
    pub(super) fn get(&self, request: RequestKey) -> Option<Bytes> {
        let answers = self.0.lock();
        let mut newest_first = answers.frames.iter().rev();
        let found = newest_first.find(|(key, _)| *key == request);
        found.map(|(_, frame)| frame.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_answers_are_kept() {
        let answers = SentAnswers::default();
        let key = |number| (NodeId(1), 7, number);
        for number in 0..=ANSWERS_MAX as u64 {
            answers.add(key(number), Bytes::from(number.to_string()));
        }
        assert_eq!(answers.get(key(0)), None);
        assert_eq!(answers.get(key(1)), Some("1".into()));
        assert!(answers.may_have_dropped(key(0)) && !answers.may_have_dropped(key(1)));
        answers.add(key(9), vec![0; ANSWERS_BYTES_MAX + 1].into());
        assert_eq!(answers.get(key(1)), None, "a large one displaces all");
        assert_eq!(answers.0.lock().bytes, 0);
    }
}
