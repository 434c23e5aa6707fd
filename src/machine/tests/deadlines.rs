//! Deadlines and sequences.

use super::*;
use crate::env::task::block_on;

async fn with_deadlines() -> Bench {
    let mut bench = Bench::new(tiny()).await;
    bench.machine.state.version = since::DEADLINES;
    bench.request(Request::EnableDeadlines).await.unwrap();
    bench
}

fn expiring(key: &'static str, ms: u64) -> Op {
    leases::leased(key, Some("1"), Some(Expiry::After(ms).lease()))
}

#[test]
fn a_key_is_deleted_only_after_its_deadline() {
    block_on(async {
        let mut bench = with_deadlines().await;
        bench.ops(vec![expiring("a", 1_000)]).await;
        let lease = bench.get("a", 0).await.unwrap().lease;
        let deadline_ms = log_time_ms(2) + 1_000;
        assert_eq!(Expiry::of(lease), Some(Expiry::At(deadline_ms)));
        bench.move_by_snapshot(200).await;
        let reader = bench.machine.reader();
        assert_eq!(reader.overdue_keys(deadline_ms, 9).await.unwrap(), []);
        let overdue = reader.overdue_keys(deadline_ms + 1, 9).await.unwrap();
        assert_eq!(overdue, [(bytes("a"), lease)]);
        while reader.log_time_ms() <= deadline_ms {
            assert!(bench.get("a", 0).await.is_some());
            bench.txn(expiry_of(&bytes("a"), lease)).await.unwrap();
        }
        assert_eq!(bench.get("a", 0).await, None);
    });
}

#[test]
fn no_lease_has_the_id_of_a_deadline() {
    block_on(async {
        let id = Expiry::At(5).lease();
        let exists = Err(Refusal::LeaseExists(id));
        assert_eq!(with_deadlines().await.grant(id).await, exists);
        let mut bench = Bench::new(tiny()).await;
        bench.machine.state.version = since::DEADLINES;
        bench.grant(id).await.unwrap();
        assert_eq!(bench.request(Request::EnableDeadlines).await, exists);
    });
}

#[test]
fn each_step_of_a_sequence_has_a_revision_unless_a_condition_fails() {
    block_on(async {
        let mut bench = with_deadlines().await;
        let sequence = Request::Sequence(Txn {
            compares: vec![Compare::of(
                bytes("a"),
                Relation::Equal,
                Target::ModRevision(0),
            )],
            ..always(vec![put("a", "1"), delete(single("absent")), put("a", "2")])
        });
        let before = bench.machine.revision();
        for succeeded in [true, false] {
            let reply = bench.request(sequence.clone()).await.unwrap();
            assert_eq!((reply.succeeded, reply.revision), (succeeded, before + 2));
        }
        assert_eq!(bench.get("a", before + 1).await.unwrap().value, "1");
        assert_eq!(bench.get("a", 0).await.unwrap().version, 2);
    });
}

#[test]
fn only_a_lease_whose_id_repeats_its_duration_is_imported_as_a_deadline() {
    let lease = |id, ttl_s, remaining_s| (id, GrantedLease { ttl_s, remaining_s });
    let first = exported_lease_id(60, 0, |_| false);
    let second = exported_lease_id(60, 0, |id| id == first);
    // An etcd whose member id ends like the prefix.
    let foreign = lease(0x7ead_8c3b_51f2_7704, 60, 0);
    let exported = [lease(first, 60, 0), foreign, lease(second, 60, 20)];
    let mut leases = exported.to_vec();
    let deadlines = ExportedLeases::take_from(&mut leases);
    assert_eq!(leases, [foreign]);
    for (id, exact_ms, expected) in [
        (first, None, Expiry::At(60_000).lease()),
        (first, Some(59_100), Expiry::At(59_100).lease()),
        (second, Some(59_100), Expiry::At(20_000).lease()),
        (foreign.0, Some(5), foreign.0),
    ] {
        assert_eq!(deadlines.imported(id, exact_ms), expected);
    }
    let mut leases = vec![exported[0], lease(Expiry::At(5).lease(), 60, 0)];
    assert!(ExportedLeases::take_from(&mut leases).is_empty());
}

#[test]
fn a_sequence_keeps_the_stored_value_or_that_of_an_earlier_step() {
    block_on(async {
        let mut bench = with_deadlines().await;
        let renew = |key| leases::leased(key, None, Some(Expiry::After(9).lease()));
        let sequence = |steps| Request::Sequence(always(steps));
        bench.ops(vec![put("a", "1")]).await;
        let too_early = Refusal::VersionTooLow {
            needed: 5,
            version: 4,
        };
        assert_eq!(
            bench.request(sequence(vec![renew("a")])).await,
            Err(too_early)
        );
        bench.machine.state.version = since::REPEATED_VALUES;
        let before = bench.machine.revision();
        let refused = bench
            .request(sequence(vec![delete(single("a")), renew("a")]))
            .await;
        assert_eq!(refused, Err(Refusal::KeyNotFound(bytes("a"))));
        let steps = vec![renew("a"), put("a", "2"), renew("a")];
        bench.request(sequence(steps)).await.unwrap();
        for (step, value) in [(1, "1"), (3, "2")] {
            let kv = bench.get("a", before + step).await.unwrap();
            assert_eq!((kv.value, kv.lease < 0), (bytes(value), true));
        }
    });
}
