//! The entries of a system group and of its shards, by hand. The simulation runs the whole protocol.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::{
    Command, KeyRange, Machine, MachineResources, Op, Query, Refusal, Reply, Request, Txn,
    config::Limits,
    env::{
        Disk, MemDisk,
        task::{block_on, oneshot},
    },
    raft::{Entry, Membership, Payload},
    state::State,
    types::{Index, LogPosition, NodeId, RequestId, Revision, ShardId},
};

const SHARDS: u32 = 2;

/// A key of the first shard, and one of the second.
const KEYS: [&str; 2] = ["b", "a"];

async fn apply(machine: &mut Machine, data: Bytes) -> EntryOutcome {
    let index = machine.applied().index + 1;
    let entry = Entry {
        at: LogPosition { term: 1, index },
        payload: Payload::of_command(0, data),
    };
    machine.apply_entry(&entry).await.unwrap()
}

/// Returns the put of a client whose session began at `start`.
fn put(key: &'static str, client: u64, start: Index) -> Command {
    Command {
        id: Some(RequestId {
            client,
            sequence: 1,
        }),
        session_start: start,
        ..Command::anonymous(Request::Txn(Txn::of(Op::put(key.into(), "v".into()))))
    }
}

fn ordered(revision: Revision, after: Revision, body: OrderedBody) -> Bytes {
    let entry = ShardCommand::Ordered {
        revision,
        after,
        body,
    };
    entry.encode()
}

/// Returns a command as the entry at `revision`, allocated by the entry of the system group at `index`.
fn request(revision: Revision, index: Index, command: &Command) -> Bytes {
    let (used, command) = (session_index(index, 0), command.encode());
    ordered(revision, 0, OrderedBody::Request { used, command })
}

/// Returns a system group that was split at revision 2, after a put of client 1, and its first shard.
async fn split() -> (Machine, Machine) {
    let (disk, limits): (Arc<dyn Disk>, _) = (Arc::new(MemDisk::new()), Limits::default());
    let mut system = Machine::open(disk.clone(), "system", &limits)
        .await
        .unwrap();
    system.state.version = crate::VERSION;
    system.state.membership = Membership::of_voters([NodeId(1)]);
    system.publisher.replace(&system.state);
    let prepared = ShardCommand::Prepared {
        shards: SHARDS,
        node: NodeId(1),
        is_impatient: false,
    };
    let split = [ShardCommand::Split(SHARDS).encode(), prepared.encode()];
    for data in [put(KEYS[0], 1, 0).encode()].into_iter().chain(split) {
        apply(&mut system, data).await.unwrap().unwrap();
    }
    let (mut seeds, resources) = (ShardSeeds::new(SHARDS), MachineResources::default());
    let opened = seeds.open(ShardId(1), (disk.clone(), "part"), &limits, &resources);
    opened.await.unwrap();
    let seed = system.snapshot().seed().unwrap();
    seeds.copy(system.snapshot(), |_| {}).await.unwrap();
    seeds.finish(seed).await.unwrap();
    seeds.close().await;
    (system, Machine::open(disk, "part", &limits).await.unwrap())
}

fn revision(outcome: EntryOutcome) -> Revision {
    outcome.unwrap().unwrap().revision
}

#[test]
fn a_shard_refuses_what_is_out_of_order_or_foreign() {
    block_on(async {
        let (mut system, mut part) = split().await;
        let put_own = |client| put(KEYS[0], client, 0);
        assert!(apply(&mut system, put_own(2).encode()).await.is_err());
        assert!(apply(&mut part, put_own(2).encode()).await.is_err());
        assert_eq!(
            revision(apply(&mut part, request(9, 5, &put_own(2))).await),
            9
        );
        let skips = ordered(11, 10, OrderedBody::Close);
        let foreign = request(12, 7, &put(KEYS[1], 3, 0));
        for data in [request(9, 6, &put_own(3)), skips, foreign] {
            assert!(apply(&mut part, data).await.is_err());
        }
        assert_eq!(
            revision(apply(&mut part, request(13, 8, &put_own(3))).await),
            13
        );
    });
}

#[test]
fn sessions_pass_the_split_and_are_evicted_by_the_index_of_the_system_group() {
    block_on(async {
        let (_, mut part) = split().await;
        let bounds = crate::Bounds {
            sessions_max: 1,
            ..*part.rules.bounds()
        };
        part.rules = crate::apply::rules::VersionRules::new(bounds, part.version());
        let put_own = |client, start| put(KEYS[0], client, start);
        assert_eq!(
            revision(apply(&mut part, request(5, 10, &put_own(1, 0))).await),
            2
        );
        assert_eq!(
            revision(apply(&mut part, request(6, 20, &put_own(2, 0))).await),
            6
        );
        let expired = apply(&mut part, request(7, 30, &put_own(1, 9))).await;
        assert!(matches!(expired, Ok(Err(Refusal::SessionExpired(_)))));
        assert_eq!(
            revision(apply(&mut part, request(8, 31, &put_own(3, 10))).await),
            8
        );
        assert_eq!(State::decode(part.state.encode()), Ok(part.state.clone()));
    });
}

#[test]
fn the_next_reservation_aborts_the_last_one_for_good() {
    block_on(async {
        let (mut system, _) = split().await;
        let reserve = ShardCommand::Reserve {
            written: vec![ShardSet::all(SHARDS)],
            leases: Vec::new(),
        };
        let first = revision(apply(&mut system, reserve.encode()).await);
        let second = revision(apply(&mut system, reserve.encode()).await);
        let decide = |revision| {
            let reply = Reply {
                revision,
                succeeded: true,
                results: Vec::new(),
            };
            let decision = ShardCommand::Decide {
                revision,
                writes: Decision::default(),
                outcome: crate::encode_outcome(&Ok(reply)).into(),
                header: Command::anonymous(Request::Txn(Txn::default())).encode(),
            };
            decision.encode()
        };
        assert!(apply(&mut system, decide(first)).await.is_err());
        assert_eq!(revision(apply(&mut system, decide(second)).await), second);
        assert!(apply(&mut system, decide(second)).await.is_err());
        assert_eq!(
            State::decode(system.state.encode()),
            Ok(system.state.clone())
        );
    });
}

#[test]
fn reservations_that_write_no_shard_do_not_fill_the_queue() {
    block_on(async {
        let (mut system, _) = split().await;
        hand_over(&mut system).await;
        let reserve = |written| ShardCommand::Reserve {
            written,
            leases: Vec::new(),
        };
        for command in [vec![ShardSet::default(); 9], Vec::new()].map(reserve) {
            apply(&mut system, command.encode()).await.unwrap().unwrap();
        }
        assert_eq!(system.reader().with_order(ShardOrder::queued), Some(0));
    });
}

#[test]
fn a_system_group_without_its_keys_continues_no_earlier_snapshot() {
    block_on(async {
        let (mut system, _) = split().await;
        let mut receiver = Machine::open(Arc::new(MemDisk::new()), "", &Limits::default())
            .await
            .unwrap();
        let (mut snapshot, mut install) = (system.snapshot(), receiver.install().await.unwrap());
        while install.resume_point().is_none() {
            let chunk = snapshot.next_chunk(crate::SNAPSHOT_CHUNK_BYTES_MIN).await;
            (receiver
                .add_chunk(&mut install, chunk.unwrap().unwrap())
                .await)
                .unwrap();
        }
        for shard in ShardSet::all(SHARDS).iter() {
            assert!(system.snapshot().resume(&install.resume_point().unwrap()));
            apply(&mut system, allocation([shard]))
                .await
                .unwrap()
                .unwrap();
        }
        assert!(!system.snapshot().resume(&install.resume_point().unwrap()));
    });
}

/// Returns the command by which these shards ask for a revision each, and report the directive of the split.
fn allocation(shards: impl IntoIterator<Item = ShardId>) -> Bytes {
    let request = |shard| RevisionRequest {
        shard,
        count: 1,
        applied: 3,
    };
    ShardCommand::Allocate(shards.into_iter().map(request).collect()).encode()
}

/// Has both shards report the directive of the split, which ends it.
async fn hand_over(system: &mut Machine) {
    for shard in ShardSet::all(SHARDS).iter() {
        apply(system, allocation([shard])).await.unwrap().unwrap();
    }
}

#[test]
fn shards_share_an_allocation_and_only_writes_mark_them() {
    block_on(async {
        let (mut system, _) = split().await;
        let shards = [ShardId(2), ShardId(1)];
        let last = revision(apply(&mut system, allocation(shards)).await);
        let marks = |system: &Machine| {
            let order = system.state.role.order().unwrap();
            shards.map(|shard| (order.last(shard), order.written(shard)))
        };
        assert_eq!(marks(&system), [(last - 1, last - 1), (last, last)]);
        let later = revision(apply(&mut system, ShardCommand::Reconcile.encode()).await);
        assert_eq!(marks(&system), [(later, last - 1), (later, last)]);
        let decoded = State::decode(system.state.encode()).unwrap();
        assert_eq!(decoded.role.order(), system.state.role.order());
        let unknown = allocation([ShardId(1), ShardId(3)]);
        assert!(apply(&mut system, unknown).await.is_err());
    });
}

#[test]
fn a_shard_that_is_ahead_refuses_a_directive_and_continues_after_a_reconciliation() {
    block_on(async {
        let (mut system, mut part) = split().await;
        let reconcile = ShardCommand::Reconcile.encode();
        assert!(apply(&mut system, reconcile.clone()).await.is_err());
        hand_over(&mut system).await;

        // The system group has lost an allocation and a grant, and repeats both.
        for (revision, client) in [(48, 2), (49, 3)] {
            let entry = request(revision, 5, &put(KEYS[0], client, 0));
            apply(&mut part, entry).await.unwrap().unwrap();
        }
        let grant = Command::anonymous(Request::LeaseGrant { id: 7, ttl_s: 60 }).encode();
        let grant = OrderedBody::Directive(DirectiveBody::Command(grant));
        let granted = apply(&mut part, ordered(50, 0, grant.clone())).await;
        granted.unwrap().unwrap();
        assert!(apply(&mut part, ordered(51, 50, grant)).await.is_err());
        assert_eq!(part.revision(), 50);

        let report = ShardReport {
            index: part.applied().index,
            revision: part.revision(),
            membership: part.membership().clone(),
        };
        let report = ShardCommand::Report(ShardId(1), report).encode();
        apply(&mut system, report).await.unwrap().unwrap();
        assert!(system.state.role.order().unwrap().is_behind(ShardId(1)));
        assert_eq!(revision(apply(&mut system, reconcile).await), 1_000_000_051);
        let entry = directive_after(&system, 50);
        apply(&mut part, entry).await.unwrap().unwrap();
        assert_eq!(part.state.leases, system.state.leases);
        for machine in [system, part] {
            assert_eq!(machine.revision(), 1_000_000_051);
            assert_eq!(machine.reader().compacted(), 1_000_000_051);
            assert!(machine.publisher.shows(&machine.state));
            let decoded = State::decode(machine.state.encode());
            assert_eq!(decoded, Ok(machine.state.clone()));
        }
    });
}

/// The entry by which the first of two shards is reconciled while both are split again.
const RECONCILED_SPLIT: &[u8] = include_bytes!("../../../tests/data/reconciled-split.entry");

/// Returns the next directive for the first shard after a revision.
fn directive_after(system: &Machine, revision: Revision) -> Bytes {
    let order = system.state.role.order().unwrap();
    let (at, body) = order.directive_after(ShardId(1), revision).unwrap();
    let after = order.directive_before(ShardId(1), at);
    ordered(at, after, OrderedBody::Directive(body.unwrap()))
}

#[test]
fn a_reconciliation_leaves_a_parent_with_the_map_and_the_seed_of_its_children() {
    for has_map in [false, true] {
        block_on(async {
            let (mut system, mut parent) = split().await;
            apply(&mut parent, directive_after(&system, 0))
                .await
                .unwrap()
                .unwrap();
            hand_over(&mut system).await;
            let prepared = ShardCommand::Prepared {
                shards: 4,
                node: NodeId(1),
                is_impatient: false,
            };
            for command in [ShardCommand::Split(4), prepared] {
                apply(&mut system, command.encode()).await.unwrap().unwrap();
            }
            let (reader, key) = (parent.reader(), Bytes::from(KEYS[0]));
            let cached = reader.version(&reader.steady().await, &key, 2).await;
            assert!(cached.unwrap().is_some() && reader.has_version(&key, 2));
            if has_map {
                let map = directive_after(&system, parent.revision());
                apply(&mut parent, map).await.unwrap().unwrap();
            }
            let split_at = parent.revision();
            let at = revision(apply(&mut system, ShardCommand::Reconcile.encode()).await);
            let entry = directive_after(&system, at - 1);
            assert_eq!(entry, RECONCILED_SPLIT);
            apply(&mut parent, entry).await.unwrap().unwrap();
            let seed = State::decode(parent.snapshot().seed().unwrap()).unwrap();
            assert_eq!(seed.revision, if has_map { split_at } else { at - 1 });
            assert_eq!(seed.role.slot_map(), system.state.role.slot_map());
            assert_eq!(parent.state.role.slot_map(), system.state.role.slot_map());
            assert_eq!(parent.revision(), at);
            assert!(!reader.has_version(&key, 2), "a child may have the key");
        });
    }
}

/// Replicas without keys on another node. They count their queries.
#[derive(Default)]
struct EmptyReplicas(AtomicUsize);

impl RemoteReplicas for EmptyReplicas {
    fn ask(&self, _: ShardId, query: ShardQuery) -> SentQuery {
        self.0.fetch_add(1, Ordering::Relaxed);
        let ((sender, answer), mut page) = (oneshot::channel(), remote::EnginePage::default());
        if let ShardQuery::Read { read, .. } = query
            && let remote::EngineRead::Keys(_, keys) = read
        {
            page.versions = vec![(Bytes::new(), 0, None); keys.len()];
        }
        sender.send((NodeId(1), ShardAnswer::Read(page))).unwrap();
        SentQuery::new(answer, ())
    }

    fn is_overdue(&self, _: ShardId) -> bool {
        false
    }

    fn unique_id(&self) -> u64 {
        1
    }
}

#[test]
fn the_keys_of_a_transaction_take_one_query_for_each_shard() {
    block_on(async {
        let (system, _) = split().await;
        let (reader, replicas) = (system.reader(), Arc::<EmptyReplicas>::default());
        reader.connect_shards(NodeId(2), Arc::<EmptyReplicas>::downgrade(&replicas));
        let get = |number| Op::Range(Query::of(KeyRange::single(format!("k{number}").into())));
        let txn = Txn {
            success: (0..1_000).map(get).collect(),
            ..Txn::default()
        };
        assert_eq!(reader.transaction(&txn).await.unwrap().results.len(), 1_000);
        assert_eq!(replicas.0.load(Ordering::Relaxed), SHARDS as usize);
    });
}

proptest! {
    #[test]
    fn any_bytes_are_refused_or_are_the_encoding_of_a_command(kind in 0..13_u8, rest in vec(0..5_u8, 0..12)) {
        let data = Bytes::from([&[SHARD_COMMAND, kind], &rest[..]].concat());
        if let Ok(command) = ShardCommand::decode(data.clone()) {
            prop_assert_eq!(command.encode(), data);
        }
    }
}
