//! The derivation of an order for a queue.
//!
//! Elements pass one after another, each as early as possible. The next one is that which can leave first among those that no other
//! must precede. A dequeue that found nothing is placed as soon as the queue can be empty. An element that nobody took leaves through
//! a dequeue with an unknown outcome, if it is in the way.

use std::{cmp::Reverse, collections::BinaryHeap};

use super::passages::{Passage, Passages};

/// Passages by the completion of one of their operations, the earliest last.
struct Deadlines(Vec<(u32, usize)>);

impl Deadlines {
    fn of(passages: &Passages<'_>, operation: fn(&Passage) -> Option<usize>) -> Deadlines {
        let all = passages.all.iter().enumerate();
        let all =
            all.filter_map(|(at, one)| Some((passages.partition.completed(operation(one)?), at)));
        let mut all: Vec<(u32, usize)> = all.collect();
        all.sort_unstable_by_key(|deadline| Reverse(*deadline));
        Deadlines(all)
    }

    /// Returns the earliest deadline that is still open, with its passage.
    fn first(&mut self, is_placed: &[bool]) -> Option<(u32, usize)> {
        while self.0.pop_if(|(_, at)| is_placed[*at]).is_some() {}
        self.0.last().copied()
    }
}

/// The passages that may come next.
struct ReadyPassages<'a> {
    passages: &'a Passages<'a>,
    /// The number of conditions that each passage waits for: its turn by time, and the step before it in its drain.
    waits: Vec<u8>,
    /// The empty dequeues and the elements, by the invocation of their last operation.
    heaps: [BinaryHeap<Reverse<(u32, usize)>>; 2],
}

impl ReadyPassages<'_> {
    fn release(&mut self, at: usize) {
        self.waits[at] -= 1;
        let one = self.passages.all[at];
        if let (0, Some(dequeue)) = (self.waits[at], one.dequeue) {
            let time = self.passages.partition.invoked(dequeue.max(one.first()));
            self.heaps[usize::from(one.enqueue.is_some())].push(Reverse((time, at)));
        }
    }

    fn first(&self, is_element: bool) -> Option<(u32, usize)> {
        let first = self.heaps[usize::from(is_element)].peek();
        first.map(|Reverse(first)| *first)
    }
}

/// Returns an order, or `None` if it finds none.
pub(super) fn derive(passages: &Passages<'_>) -> Option<Vec<usize>> {
    let (partition, all) = (passages.partition, &passages.all);
    let mut ready = ReadyPassages {
        passages,
        waits: vec![1; all.len()],
        heaps: Default::default(),
    };
    // For each step of a drain, the passage of the next one.
    let mut next_step = vec![None; partition.operations.len()];
    for (at, one) in all.iter().enumerate() {
        let is_later_step =
            |step: &usize| *step > 0 && partition.origins[step - 1] == partition.origins[*step];
        if let Some(step) = one.dequeue.filter(is_later_step) {
            next_step[step - 1] = Some(at);
            ready.waits[at] += 1;
        }
    }
    let mut enqueues = Deadlines::of(passages, |one| one.enqueue);
    let mut dequeues = Deadlines::of(passages, |one| one.dequeue);
    let mut lost_dequeues = passages.lost_dequeues.iter().copied().peekable();
    let mut lost_drain = passages.lost_drain.map(|drain| (drain, false));
    let last_follower = passages
        .followers()
        .map(|(first, _)| partition.invoked(first))
        .max();
    let (mut is_placed, mut begun) = (vec![false; all.len()], 0..all.len());
    // The operations with their moments, and the moments of the last enqueue and dequeue.
    let (mut placed, mut enqueued, mut dequeued) = (Vec::new(), 0, 0);
    while let Some((dequeue_deadline, _)) = dequeues.first(&is_placed) {
        let oldest = enqueues.first(&is_placed);
        let enqueue_deadline = oldest.map_or(u32::MAX, |(deadline, _)| deadline);
        while let Some(one) = all.get(begun.start)
            && (!passages.is_ordered || partition.invoked(one.first()) < enqueue_deadline)
        {
            ready.release(begun.next()?);
        }
        let empty = ready.first(false);
        let empty =
            empty.filter(|(time, _)| dequeued.max(*time) < enqueue_deadline.min(dequeue_deadline));
        let element = ready.first(true);
        // An element that nobody took, and that is in the way.
        let taker = lost_dequeues.peek().copied().into_iter();
        let taker = taker.chain(lost_drain.map(|(drain, _)| drain)).min();
        let is_in_the_way = Some(enqueue_deadline) < last_follower || element.is_none();
        let missing = oldest.filter(|(_, at)| all[*at].dequeue.is_none() && is_in_the_way);
        let missing = missing.zip(taker);
        let missing =
            missing.map(|((_, at), taker)| (partition.invoked(taker.max(all[at].first())), at));
        let (time, at) = empty.or(element.into_iter().chain(missing).min())?;
        let one = all[at];
        is_placed[at] = true;
        dequeued = dequeued.max(time);
        if dequeued > dequeue_deadline {
            return None;
        }
        match one.enqueue {
            Some(enqueue) => {
                let moment = enqueued.max(partition.invoked(enqueue));
                placed.push((moment, enqueue));
                enqueued = if passages.is_ordered {
                    moment
                } else {
                    enqueued
                };
            }
            None => enqueued = dequeued,
        }
        match (one.dequeue, &mut lost_drain) {
            (Some(dequeue), _) => {
                ready.heaps[usize::from(one.enqueue.is_some())].pop();
                next_step[dequeue]
                    .into_iter()
                    .for_each(|next| ready.release(next));
                placed.push((dequeued, dequeue));
            }
            // A drain takes any number of elements.
            (None, Some((drain, is_placed))) if taker == Some(*drain) => {
                placed.extend((!std::mem::replace(is_placed, true)).then_some((dequeued, *drain)));
            }
            (None, _) => placed.push((dequeued, lost_dequeues.next()?)),
        }
    }
    let staying = all
        .iter()
        .zip(is_placed)
        .filter(|(_, is_placed)| !is_placed);
    placed.extend(
        staying.map(|(one, _)| (enqueued.max(partition.invoked(one.first())), one.first())),
    );
    placed.sort_by_key(|(moment, _)| *moment);
    Some(placed.into_iter().map(|(_, at)| at).collect())
}
