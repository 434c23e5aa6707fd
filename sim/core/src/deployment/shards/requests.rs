//! The keys and transactions of the clients. Few keys and tags make them meet.

use bytes::Bytes;
use sisyphus::{
    machine::{Compare, KeyRange, Op, Query, RangeEnd, Relation, Target, Txn},
    rng::Rng,
    types::Revision,
};

/// The keys, ascending. Those with the same tag have one slot.
const KEYS: [&str; 9] = ["a", "b", "c{x}", "d", "e{x}", "f", "g{y}", "h{y}", "i"];

/// Draws the requests of one client.
pub(super) struct RequestSource {
    pub rng: Rng,
    /// The beginning of its values, which no other client has.
    name: u64,
    values: u64,
}

fn key(place: usize) -> Bytes {
    Bytes::from_static(KEYS[place].as_bytes())
}

impl RequestSource {
    pub fn new(rng: Rng, name: u64) -> Self {
        RequestSource {
            rng,
            name,
            values: 0,
        }
    }

    fn place(&mut self) -> usize {
        self.rng.below(KEYS.len() as u64) as usize
    }

    /// Returns one key or several.
    pub fn keys(&mut self) -> KeyRange {
        let (a, b) = (self.place(), self.place());
        let end = match self.rng.below(4) {
            0 => RangeEnd::Unbounded,
            1 if a != b => RangeEnd::Before(key(a.max(b))),
            _ => return KeyRange::single(key(a)),
        };
        KeyRange {
            start: key(a.min(b)),
            end,
        }
    }

    /// Returns a query, sometimes of a revision shortly before `shown`.
    pub fn query(&mut self, shown: Revision) -> Query {
        Query {
            revision: match self.rng.chance(0.2) {
                true => shown.saturating_sub(self.rng.below(12)),
                false => 0,
            },
            limit: *self.rng.pick(&[0, 0, 1, 3]),
            count_only: self.rng.chance(0.1),
            ..Query::of(self.keys())
        }
    }

    /// Returns a transaction that may write, and may use one of these leases.
    pub fn txn(&mut self, shown: Revision, leases: &[i64]) -> Txn {
        let mut places: Vec<usize> = match self.rng.below(6) {
            0..3 => vec![self.place()],
            3 => self.rng.pick(&[[2, 4], [6, 7]]).to_vec(),
            _ => (0..KEYS.len()).collect(),
        };
        self.rng.shuffle(&mut places);
        places.truncate(self.rng.between(2, 3) as usize);
        let compared = key(*self.rng.pick(&places));
        let mut success: Vec<Op> = places.iter().map(|it| self.write(*it, leases)).collect();
        match self.rng.below(10) {
            0 => success = vec![Op::delete(self.keys())],
            1 => success.push(Op::Range(self.query(shown))),
            2 if success.len() > 1 => {
                let inner = Txn::of(success.remove(0));
                success.push(Op::Txn(inner));
            }
            3 if success.len() > 1 => success[0] = Op::Range(self.query(shown)),
            _ => {}
        }
        let recent = Target::ModRevision(shown.saturating_sub(self.rng.below(8)));
        Txn {
            compares: match self.rng.chance(0.4) {
                true => vec![Compare::of(compared.clone(), Relation::Less, recent)],
                false => Vec::new(),
            },
            success,
            failure: vec![Op::Range(Query::of(KeyRange::single(compared)))],
        }
    }

    fn write(&mut self, place: usize, leases: &[i64]) -> Op {
        if self.rng.chance(0.15) {
            return Op::delete(KeyRange::single(key(place)));
        }
        self.values += 1;
        let padding = ".".repeat(*self.rng.pick(&[0, 0, 0, 200]));
        Op::PutLeased {
            key: key(place),
            value: Some(format!("{}-{}{padding}", self.name, self.values).into()),
            lease: Some(match leases.is_empty() || self.rng.chance(0.6) {
                true => 0,
                false => *self.rng.pick(leases),
            }),
            want_previous: self.rng.chance(0.3),
        }
    }
}
