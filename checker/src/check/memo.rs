//! The memory of the search: positions that were tried in vain.
//!
//! All positions with the same *frontier*, the first completion among the unplaced operations, differ only in the
//! operations that are in progress there. So a position is one bit for each of them. Two positions need not be equal to
//! make the second one pointless. It is enough that the first one had more freedom: it had placed the same reads
//! or more, and had the same puts left or more, if the others could be hidden before the last put.

use rustc_hash::FxHashMap;

use super::{
    fingerprint::Fingerprints,
    model::ModelStep,
    register::{CompletedOperation, Register},
    search::{Position, SearchState},
};

/// The memory for one position, with the free space of the table.
const POSITION_BYTES: usize = 200;

/// The number of operations in progress that have a bit.
const BITS: usize = u128::BITS as usize;

/// The positions that were tried.
pub(super) struct Memo {
    /// The bit of each operation in `Register::known`. Operations that overlap have different ones.
    bits: Vec<usize>,
    fingerprints: Fingerprints,
    tried: FxHashMap<Place, Vec<Freedom>>,
    count: usize,
}

/// The part of a position in which two of them must be equal.
#[derive(PartialEq, Eq, Hash)]
struct Place {
    frontier: usize,
    state: SearchState,
    /// The fingerprint of the unplaced compare-and-sets, and of everything else that has no bit.
    others: u128,
}

/// The part of a position in which more is better.
#[derive(Clone, Copy)]
struct Freedom {
    /// The unplaced reads. Fewer are better.
    reads: u128,
    /// The unplaced puts.
    puts: u128,
    /// Those of them that can be hidden.
    hideable: u128,
    /// The limit for hiding puts that begin later.
    hides_until: u32,
}

impl Freedom {
    /// Returns whether every order that is possible from `other` is possible from here as well.
    fn includes(&self, other: &Freedom) -> bool {
        let more_puts = self.puts & !other.puts;
        self.reads & !other.reads == 0
            && other.puts & !self.puts == 0
            && more_puts & !self.hideable == 0
            && other.hideable & !self.hideable == 0
            && other.hides_until <= self.hides_until
    }
}

impl Memo {
    /// Creates an empty memory for the operations of `register`.
    pub fn new(register: &Register) -> Memo {
        Memo {
            bits: bits(&register.known),
            fingerprints: Fingerprints::new(register.known.len(), 0),
            tried: FxHashMap::default(),
            count: 0,
        }
    }

    /// Returns the approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.count * POSITION_BYTES
    }

    /// Adds a position. `unplaced` are the operations in progress at the frontier, and `maybes` is the fingerprint of the
    /// placed writes with unknown outcomes. Returns `false` if the position is pointless.
    pub fn add(
        &mut self,
        register: &Register,
        position: &Position,
        (unplaced, frontier): (&[usize], usize),
        maybes: u128,
    ) -> bool {
        let mut others = maybes;
        let end = register.known[frontier].completed;
        let mut freedom = Freedom {
            reads: 0,
            puts: 0,
            hideable: 0,
            // A smaller limit concerns operations in progress alone, and they have bits.
            hides_until: if position.hides_until > end {
                position.hides_until
            } else {
                0
            },
        };
        for at in unplaced {
            let known = &register.known[*at];
            let bit = 1_u128.checked_shl(self.bits[*at] as u32).unwrap_or(0);
            match known.step {
                _ if bit == 0 => others ^= self.fingerprints.of(*at),
                step if step.is_read() => freedom.reads |= bit,
                ModelStep::Put { revision: None, .. } => {
                    freedom.puts |= bit;
                    if known.invoked < position.hides_until {
                        freedom.hideable |= bit;
                    }
                }
                _ => others ^= self.fingerprints.of(*at),
            }
        }
        let place = Place {
            frontier,
            state: position.search,
            others,
        };
        let tried = self.tried.entry(place).or_default();
        if tried.iter().any(|other| other.includes(&freedom)) {
            return false;
        }
        self.count -= tried.len();
        tried.retain(|other| !freedom.includes(other));
        tried.push(freedom);
        self.count += tried.len();
        true
    }
}

/// Assigns a bit to each operation: the smallest one that no operation in progress has. Operations without one get
/// `BITS`.
fn bits(known: &[CompletedOperation]) -> Vec<usize> {
    let mut events: Vec<(u32, bool, usize)> = known
        .iter()
        .enumerate()
        .flat_map(|(at, known)| [(known.invoked, true, at), (known.completed, false, at)])
        .collect();
    events.sort_unstable();
    let mut free: Vec<usize> = (0..BITS).rev().collect();
    let mut bits = vec![BITS; known.len()];
    for (_, begins, at) in events {
        if begins {
            bits[at] = free.pop().unwrap_or(BITS);
        } else if bits[at] < BITS {
            free.push(bits[at]);
        }
    }
    bits
}
