//! The unplaced operations in the order of time.

/// The invocations and completions of the unplaced operations as a linked list. Operations are removed and
/// put back in constant time, if they are put back in reverse order, as a search does.
pub(crate) struct Timeline {
    /// The successor of each node. Node `2i` is the invocation of operation `i`, `2i + 1` its completion, and
    /// the last node the list's head.
    next: Vec<u32>,
    before: Vec<u32>,
}

impl Timeline {
    /// Creates the timeline of operations, each with the indexes of its invocation and of its completion.
    pub fn new(spans: impl Iterator<Item = (u32, u32)>) -> Timeline {
        let mut events: Vec<(u32, u32)> = (0..)
            .zip(spans)
            .flat_map(|(at, (invoked, completed))| [(invoked, 2 * at), (completed, 2 * at + 1)])
            .collect();
        events.sort_unstable();
        let head = events.len();
        let mut timeline = Timeline {
            next: vec![head as u32; head + 1],
            before: vec![head as u32; head + 1],
        };
        let mut last = head;
        for (_, node) in events {
            timeline.join(last, node as usize);
            last = node as usize;
        }
        timeline.join(last, head);
        timeline
    }

    fn join(&mut self, before: usize, next: usize) {
        self.next[before] = next as u32;
        self.before[next] = before as u32;
    }

    fn head(&self) -> usize {
        self.next.len() - 1
    }

    /// Returns whether all operations are placed.
    pub fn is_empty(&self) -> bool {
        self.next[self.head()] as usize == self.head()
    }

    /// Returns the operations that were invoked before the first completion, and the one that completes
    /// there. Panics if the timeline is empty.
    pub fn candidates(&self) -> (Vec<usize>, usize) {
        assert!(!self.is_empty(), "nothing is left to place");
        let mut found = Vec::new();
        let mut node = self.next[self.head()] as usize;
        while node.is_multiple_of(2) {
            found.push(node / 2);
            node = self.next[node] as usize;
        }
        (found, node / 2)
    }

    /// Returns the unplaced operation that completes first.
    pub fn first_to_complete(&self) -> Option<usize> {
        let mut node = self.next[self.head()] as usize;
        while node.is_multiple_of(2) && node != self.head() {
            node = self.next[node] as usize;
        }
        (node != self.head()).then_some(node / 2)
    }

    /// Returns the unplaced operations in the order of their invocations.
    pub fn invocations(&self) -> impl Iterator<Item = usize> {
        let head = self.head();
        let nodes = std::iter::successors(Some(self.next[head] as usize), |node| {
            Some(self.next[*node] as usize)
        });
        let nodes = nodes.take_while(move |node| *node != head);
        nodes
            .filter(|node| node.is_multiple_of(2))
            .map(|node| node / 2)
    }

    /// Removes an operation.
    pub fn lift(&mut self, operation: usize) {
        for node in [2 * operation, 2 * operation + 1] {
            self.join(self.before[node] as usize, self.next[node] as usize);
        }
    }

    /// Puts back the operation that was removed last.
    pub fn put_back(&mut self, operation: usize) {
        for node in [2 * operation + 1, 2 * operation] {
            let (before, next) = (self.before[node] as usize, self.next[node] as usize);
            self.join(before, node);
            self.join(node, next);
        }
    }
}
