//! Mixes: a cluster, its greedy clients and perhaps a large deletion. Each is a pure function of a seed and a number.

use std::fmt::{self, Display, Formatter};

use sisyphus_base::rng::Rng;

use crate::wire::Protocol;

/// The most connections of a group, so that three groups fit into 20,000 open files.
const CONNECTIONS_MAX: usize = 6_000;

/// The keys of a list, and the bytes of each value.
const LISTS: [(usize, usize); 5] = [
    (100, 1_000),
    (3_000, 1_000),
    (10_000, 100),
    (300, 30_000),
    (20, 1_000_000),
];

/// The keys of a large deletion, and the bytes of each value. The largest take many seconds to write, so they are rare.
const DELETIONS: [(usize, usize); 8] = [
    (20_000, 100),
    (20_000, 100),
    (50_000, 100),
    (100_000, 10),
    (5_000, 4_000),
    (500, 100_000),
    (28_000, 4_000),
    (500_000, 100),
];

/// One trial's cluster and load.
#[derive(Debug)]
pub struct Mix {
    /// Its position among the mixes of its seed.
    pub number: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of shards.
    pub shards: usize,
    /// True if the cluster requires a login.
    pub has_users: bool,
    /// The greedy clients. The first group makes progress, so that each mix has a capacity.
    pub groups: Vec<Group>,
    /// The deletion that follows the overload.
    pub deletion: Option<Deletion>,
}

/// Greedy clients that behave alike. Each has a connection of its own.
#[derive(Clone, Copy, Debug)]
pub struct Group {
    /// The protocol of the connections.
    pub protocol: Protocol,
    /// The operation that each client repeats without a pause.
    pub operation: Operation,
    /// The number of clients.
    pub clients: usize,
    /// The calls that each has in flight: streams of gRPC, or commands in a pipeline of Redis.
    pub depth: usize,
    /// The number of nodes that the clients are spread over. The calm client uses the first one.
    pub nodes: usize,
    /// True if the clients leave each response unread for seconds.
    pub stalls: bool,
    /// True if the cluster has users, and the clients do not log in.
    pub lacks_login: bool,
}

/// The operation of a greedy client. `bytes` is the size of each value.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    /// Reads one of a few keys.
    Get { bytes: usize },
    /// Writes a key.
    Put { bytes: usize },
    /// Reads the first `limit` keys of a folder, or all if that is 0.
    List {
        keys: usize,
        bytes: usize,
        limit: usize,
    },
    /// Writes a few keys, and deletes their range.
    Delete { bytes: usize },
    /// Watches all keys of the greedy clients, from the first revision on if it `replays`.
    Watch { prev_kv: bool, replays: bool },
    /// Grants a lease with one key, and revokes it or lets it expire.
    Lease { revokes: bool },
}

/// One request that deletes many keys.
#[derive(Clone, Copy, Debug)]
pub struct Deletion {
    /// The kind of request.
    pub cause: Cause,
    /// The number of keys.
    pub keys: usize,
    /// The size of each value.
    pub bytes: usize,
}

/// The request of a large deletion.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cause {
    /// etcd's `DeleteRange`.
    DeleteRange,
    /// The end of a lease that has all the keys.
    LeaseRevoke,
    /// Redis' `FLUSHDB`.
    FlushDb,
}

impl Mix {
    /// Draws a mix. `scale` multiplies its load, and changes nothing else.
    pub fn draw(seed: u64, number: u64, scale: usize) -> Mix {
        let rng = &mut Rng::new(seed).fork(&format!("mix {number}"));
        let mut mix = Mix {
            number,
            nodes: *rng.pick(&[1, 3]),
            shards: *rng.pick(&[1, 1, 4]),
            has_users: rng.chance(0.4),
            groups: Vec::new(),
            deletion: rng.chance(0.3).then(|| Deletion::draw(rng, scale)),
        };
        for _ in 0..rng.between(1, 3) {
            mix.groups.push(Group::draw(rng, &mix, scale));
        }
        mix
    }

    /// Returns true if etcd has all protocols of this mix. It runs it without shards.
    pub fn suits_etcd(&self) -> bool {
        self.groups.iter().all(|group| group.protocol.is_etcds())
            && self.deletion.is_none_or(|it| it.cause != Cause::FlushDb)
    }
}

impl Group {
    /// Draws the next group of a mix.
    fn draw(rng: &mut Rng, mix: &Mix, scale: usize) -> Group {
        let is_first = mix.groups.is_empty();
        // The events of a large deletion are its greatest cost.
        let watch_chance = if mix.deletion.is_some() { 0.6 } else { 0.3 };
        let operation = if !is_first && rng.chance(watch_chance) {
            Operation::Watch {
                prev_kv: rng.chance(0.6),
                replays: rng.chance(0.3),
            }
        } else {
            Operation::draw_request(rng)
        };
        let protocol = *rng.pick(operation.protocols());
        let (clients, depth) = *rng.pick(match (protocol, operation) {
            (Protocol::Grpc, Operation::Watch { .. }) => {
                &[(10, 1), (500, 1), (20, 25), (10, 3_000)]
            }
            (Protocol::Grpc | Protocol::Redis, _) => &[(500, 1), (1_000, 1), (20, 25), (200, 10)],
            _ => &[(100, 1), (200, 1), (500, 1), (1_000, 1)],
        });
        let nodes = *rng.pick(&[1, mix.nodes]);
        Group {
            protocol,
            operation,
            clients: CONNECTIONS_MAX.min(clients * scale),
            depth,
            // Only the first node has a port for Redis.
            nodes: if protocol == Protocol::Redis {
                1
            } else {
                nodes
            },
            stalls: !is_first && operation.is_read() && rng.chance(0.5),
            lacks_login: !is_first && mix.has_users && rng.chance(0.5),
        }
    }

    /// Returns true if the rate of this group depends on the server's capacity.
    pub fn makes_progress(&self) -> bool {
        !self.stalls && !self.lacks_login && !matches!(self.operation, Operation::Watch { .. })
    }
}

impl Operation {
    /// Draws any operation but a watch.
    fn draw_request(rng: &mut Rng) -> Operation {
        let bytes = *rng.pick(&[100, 4_000, 60_000, 1_000_000]);
        match rng.below(10) {
            0..2 => Operation::Get { bytes },
            2..4 => Operation::Put { bytes },
            4..8 => {
                let (keys, bytes) = *rng.pick(&LISTS);
                let limit = *rng.pick(&[0, 0, 500, 10_000]);
                Operation::List { keys, bytes, limit }
            }
            8 => Operation::Delete {
                bytes: bytes.min(60_000),
            },
            _ => Operation::Lease {
                revokes: rng.chance(0.5),
            },
        }
    }

    /// Returns the protocols that have this operation. gRPC is the most common one, so it is listed twice.
    fn protocols(self) -> &'static [Protocol] {
        use Protocol::{Gateway, Grpc, Http, Redis};
        match self {
            Operation::Watch { .. } => &[Grpc, Grpc, Gateway],
            Operation::Lease { .. } => &[Grpc, Grpc, Gateway, Redis],
            _ => &[Grpc, Grpc, Gateway, Http, Redis],
        }
    }

    fn is_read(self) -> bool {
        matches!(
            self,
            Operation::Get { .. } | Operation::List { .. } | Operation::Watch { .. }
        )
    }
}

impl Deletion {
    fn draw(rng: &mut Rng, scale: usize) -> Deletion {
        use Cause::{DeleteRange, FlushDb, LeaseRevoke};
        let (keys, bytes) = *rng.pick(&DELETIONS);
        Deletion {
            cause: *rng.pick(&[DeleteRange, DeleteRange, LeaseRevoke, FlushDb]),
            keys: keys * scale,
            bytes,
        }
    }
}

impl Display for Mix {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let Mix {
            number,
            nodes,
            shards,
            ..
        } = self;
        let users = if self.has_users { "users" } else { "no users" };
        write!(f, "mix {number}: nodes {nodes}, shards {shards}, {users}")?;
        for (number, group) in (1..).zip(&self.groups) {
            write!(f, "\n  group {number}: {group}")?;
        }
        if let Some(Deletion { cause, keys, bytes }) = self.deletion {
            write!(f, "\n  then {cause:?} of {keys} values of {bytes} bytes")?;
        }
        Ok(())
    }
}

impl Display for Group {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let Group {
            protocol,
            operation,
            clients,
            depth,
            ..
        } = self;
        write!(f, "{clients} x {depth} {protocol:?} {operation:?}")?;
        let traits = [
            (self.nodes > 1, ", at all nodes"),
            (self.stalls, ", stalling"),
            (self.lacks_login, ", without a login"),
        ];
        let mut present = traits.iter().filter(|(is_present, _)| *is_present);
        present.try_for_each(|(_, text)| f.write_str(text))
    }
}
