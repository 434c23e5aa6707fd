//! Zones: the fast method for histories that write every value once (Gibbons and Korach, 1997).
//!
//! All operations on one value form a *group*: the write and the reads that returned it. They take effect without
//! another write between them. A successful compare-and-set joins two groups, one directly after the other. So the
//! groups form *blocks*, and the question is only in which order the blocks come.
//!
//! ```text
//!   a block's operations   ├──────┤   ├───┤   ├────┤
//!   zone                          ╰───────────╯         from the first completion to the last invocation
//! ```
//!
//! If the first completion comes before the last invocation, the key held the block's values in between. Two such
//! zones must not overlap, and no block whose operations all overlap may lie within such a zone. If neither occurs, the
//! order of the zones is an order of the blocks.
//!
//! Values that are written several times are left out. The result is then less precise, but never wrong: a
//! contradiction is verified by the search, and an order by `proof.rs`.

use super::{
    model::{ModelStep, ValueId},
    proof,
    register::Register,
    search::Placement,
    zone_order,
};

/// The result of the method.
pub(super) enum Zones {
    /// An order that explains all answers.
    Order(Vec<Placement>),
    /// Operations that contradict each other, as indexes in `Register::known`.
    Contradiction(Vec<usize>),
    /// Neither was found.
    Open,
}

/// An event of an operation: its number in the history, from 1, and the operation's index in `Register::known`. Number 0
/// stands for the beginning.
type Moment = (u32, Option<usize>);

/// The operations on one value.
#[derive(Clone, Debug)]
pub(super) struct ValueGroup {
    /// The write; `None` for the initial value, and for one that nobody wrote.
    pub writer: Option<Placement>,
    /// The operations that returned the value.
    pub readers: Vec<usize>,
    /// The value was there: an operation returned or replaced it, or its write has an answer.
    pub happened: bool,
    /// The invocation of the write.
    written: u32,
    first_completion: Moment,
    last_invocation: Moment,
    /// The group that a compare-and-set put in this one's place.
    next: Option<usize>,
    /// A compare-and-set put this group in another one's place.
    is_linked: bool,
}

/// Groups that directly follow each other, with their zone.
#[derive(Clone, Debug)]
pub(super) struct ZoneBlock {
    pub groups: Vec<usize>,
    first_completion: Moment,
    last_invocation: Moment,
}

impl ZoneBlock {
    /// Returns the beginning of the zone, by which the blocks are ordered.
    pub fn begins(&self) -> u32 {
        self.first_completion.0.min(self.last_invocation.0)
    }

    fn holds_between(&self) -> bool {
        self.first_completion.0 < self.last_invocation.0
    }
}

/// Judges a key by its zones.
pub(super) fn judge(register: &Register) -> Zones {
    let mut groups = Groups::new(register);
    let blocks = match groups.link().and_then(|()| groups.blocks()) {
        Ok(blocks) => blocks,
        Err(contradiction) => return Zones::Contradiction(contradiction),
    };
    if let Some(contradiction) = overlap(&groups.all, &blocks) {
        return Zones::Contradiction(contradiction);
    }
    let order = zone_order::order(register, &groups.all, blocks);
    let order = order.filter(|order| proof::holds(register, order));
    order.map_or(Zones::Open, Zones::Order)
}

/// All groups of a key.
struct Groups {
    all: Vec<ValueGroup>,
    /// The group of each value that is written once, by the value's number.
    of_value: Vec<Option<usize>>,
    /// Compare-and-sets: the expected value and the group of the new one.
    links: Vec<(Option<ValueId>, usize)>,
}

fn slot(value: Option<ValueId>) -> usize {
    value.map_or(0, |id| id as usize + 1)
}

impl Groups {
    fn new(register: &Register) -> Groups {
        let mut groups = Groups {
            all: Vec::new(),
            of_value: groups_of_values(register),
            links: Vec::new(),
        };
        let count = groups.of_value.iter().flatten().count();
        groups.all = vec![ValueGroup::default(); count];
        // The initial value was there before everything else.
        if let [beginning] = register.beginnings()[..]
            && let Some(initial) = groups.of_value[slot(beginning.value)]
        {
            groups.all[initial].first_completion = (0, None);
            groups.all[initial].is_initial();
        }
        for (at, known) in register.known.iter().enumerate() {
            groups.add_known(at, known.step, known.invoked + 1, known.completed + 1);
        }
        for (at, maybe) in register.maybe.iter().enumerate() {
            groups.add_write(Placement::Maybe(at), maybe.step, maybe.invoked + 1);
        }
        groups
    }

    fn add_known(&mut self, at: usize, step: ModelStep, invoked: u32, completed: u32) {
        let group = match (step.leaves(), step.needs()) {
            (Some(_), _) => self.add_write(Placement::Known(at), step, invoked),
            (None, Some(value)) => {
                let group = self.of_value[slot(value)];
                if let Some(group) = group {
                    self.all[group].readers.push(at);
                }
                group
            }
            // A failed comparison finds its place later.
            (None, None) => None,
        };
        if let Some(group) = group {
            let group = &mut self.all[group];
            group.happened = true;
            group.first_completion = group.first_completion.min((completed, Some(at)));
            group.last_invocation = group.last_invocation.max((invoked, Some(at)));
        }
    }

    /// Adds a write. Returns its group; `None` if it has an unknown outcome and its value is written several times.
    fn add_write(&mut self, placement: Placement, step: ModelStep, invoked: u32) -> Option<usize> {
        let value = step.leaves()?;
        let group = match (self.of_value[slot(value)], placement) {
            (Some(group), _) => group,
            (None, Placement::Maybe(_)) => return None,
            (None, Placement::Known(_)) => {
                self.all.push(ValueGroup::default());
                self.all.len() - 1
            }
        };
        let written = &mut self.all[group];
        written.writer = Some(placement);
        written.written = invoked;
        written.last_invocation = written.last_invocation.max((invoked, None));
        if let ModelStep::CompareAndSet { expected, .. }
        | ModelStep::MaybeCompareAndSet { expected, .. } = step
        {
            self.links.push((expected, group));
        }
        Some(group)
    }

    /// Joins the groups by the compare-and-sets that took effect.
    fn link(&mut self) -> Result<(), Vec<usize>> {
        // The value that a successful compare-and-set expected was there, which may prove another one successful.
        let mut open: Vec<(usize, usize)> = Vec::new();
        for (expected, to) in std::mem::take(&mut self.links) {
            if let Some(from) = self.of_value[slot(expected)] {
                open.push((from, to));
            }
        }
        loop {
            let count = open.len();
            let (effective, others): (Vec<_>, Vec<_>) =
                open.into_iter().partition(|(_, to)| self.all[*to].happened);
            for (from, to) in effective {
                self.all[from].happened = true;
                if let Some(other) = self.all[from].next.replace(to) {
                    return Err(self.writers(&[from, to, other]));
                }
                self.all[to].is_linked = true;
            }
            open = others;
            if open.len() == count || open.is_empty() {
                return Ok(());
            }
        }
    }

    fn writers(&self, groups: &[usize]) -> Vec<usize> {
        let facts = groups.iter().flat_map(|group| self.all[*group].facts());
        facts.collect()
    }

    /// Returns the blocks, or operations that contradict each other within one.
    fn blocks(&self) -> Result<Vec<ZoneBlock>, Vec<usize>> {
        let mut blocks = Vec::new();
        let mut joined = 0;
        for (at, group) in self.all.iter().enumerate() {
            if group.happened && !group.is_linked {
                let block = self.block(at)?;
                joined += block.groups.len();
                blocks.push(block);
            }
        }
        let happened = self.all.iter().filter(|group| group.happened);
        if happened.clone().count() > joined {
            // Compare-and-sets that follow each other in a circle.
            let circle = happened.filter(|group| group.is_linked);
            return Err(circle.flat_map(ValueGroup::facts).collect());
        }
        Ok(blocks)
    }

    fn block(&self, first: usize) -> Result<ZoneBlock, Vec<usize>> {
        let mut block = ZoneBlock {
            groups: Vec::new(),
            first_completion: (u32::MAX, None),
            last_invocation: (0, None),
        };
        let groups = std::iter::successors(Some(first), |group| self.all[*group].next);
        for at in groups {
            let group = &self.all[at];
            let is_early = group.first_completion.0 < group.written;
            if is_early || group.first_completion.0 < block.last_invocation.0 {
                let before = block.last_invocation.1;
                return Err(group.facts().chain(before).collect());
            }
            block.groups.push(at);
            block.first_completion = block.first_completion.min(group.first_completion);
            block.last_invocation = block.last_invocation.max(group.last_invocation);
        }
        Ok(block)
    }
}

/// Numbers the groups of the values that are written once, the initial value included.
fn groups_of_values(register: &Register) -> Vec<Option<usize>> {
    let mut writes = vec![0_u32; register.values + 1];
    if let [beginning] = register.beginnings()[..] {
        writes[slot(beginning.value)] += 1;
    }
    let known = register.known.iter().map(|known| known.step);
    let maybe = register.maybe.iter().map(|maybe| maybe.step);
    for value in known.chain(maybe).filter_map(ModelStep::leaves) {
        writes[slot(value)] += 1;
    }
    // Values that nobody reads share a number.
    writes[slot(Some(0))] = u32::MAX;
    let mut count = 0..;
    let numbers = writes
        .iter()
        .map(|writes| (*writes <= 1).then(|| count.next()));
    numbers.map(Option::flatten).collect()
}

impl Default for ValueGroup {
    fn default() -> ValueGroup {
        ValueGroup {
            writer: None,
            readers: Vec::new(),
            happened: false,
            // Later than everything, until the write is found.
            written: u32::MAX,
            first_completion: (u32::MAX, None),
            last_invocation: (0, None),
            next: None,
            is_linked: false,
        }
    }
}

impl ValueGroup {
    fn is_initial(&mut self) {
        self.written = 0;
        self.happened = true;
    }

    /// Returns the operations that determine the group's zone.
    fn facts(&self) -> impl Iterator<Item = usize> {
        let writer = match self.writer {
            Some(Placement::Known(at)) => Some(at),
            _ => None,
        };
        [writer, self.first_completion.1, self.last_invocation.1]
            .into_iter()
            .flatten()
    }
}

/// Returns operations of two blocks of which neither can come first.
fn overlap(groups: &[ValueGroup], blocks: &[ZoneBlock]) -> Option<Vec<usize>> {
    let facts = |one: &ZoneBlock, other: &ZoneBlock| {
        let events = [one, other].map(|block| [block.first_completion.1, block.last_invocation.1]);
        let ends = [one, other].map(|block| [block.groups.first(), block.groups.last()]);
        let of_groups = ends.into_iter().flatten().flatten();
        let of_groups = of_groups.flat_map(|group| groups[*group].facts());
        events
            .into_iter()
            .flatten()
            .flatten()
            .chain(of_groups)
            .collect()
    };
    let mut held: Vec<&ZoneBlock> = blocks
        .iter()
        .filter(|block| block.holds_between())
        .collect();
    held.sort_unstable_by_key(|block| block.first_completion);
    for pair in held.windows(2) {
        if pair[1].first_completion.0 < pair[0].last_invocation.0 {
            return Some(facts(pair[0], pair[1]));
        }
    }
    for block in blocks.iter().filter(|block| !block.holds_between()) {
        let before = held.partition_point(|held| held.first_completion.0 < block.last_invocation.0);
        let around = before.checked_sub(1).map(|at| held[at]);
        if let Some(around) = around
            && around.last_invocation.0 > block.first_completion.0
        {
            return Some(facts(around, block));
        }
    }
    None
}
